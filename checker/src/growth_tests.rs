//! Each test checks one shape of history at two sizes, and compares the work.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use fencepost_history::RunFile;
use serde_json::{Value, json};

use crate::checks::Lineup;
use crate::tried::Count;
use crate::verdict::{CheckResult, Verdict};
use crate::work::STEPS;

const SMALL: usize = 100;

/// A history of a correct service, in which no lease expires. Each fault takes a second.
#[derive(Default)]
struct History {
    lines: Vec<String>,
    /// The nanoseconds that the faults so far have taken.
    fault_time: usize,
}

struct Hold {
    client: usize,
    key: String,
    name: Value,
}

impl History {
    fn push(&mut self, process: Value, kind: &str, f: &str, key: Option<&str>, value: Value) {
        let index = self.lines.len();
        let event = json!({
            "index": index, "time": index * 1000 + self.fault_time, "process": process,
            "type": kind, "f": f, "key": key, "value": value,
        });
        self.lines.push(event.to_string());
    }

    fn request(&mut self, client: usize, lock: usize, mode: &str) -> Hold {
        let key = format!("L{lock}");
        let call = json!({"worker": 0, "mode": mode, "ttl_ms": 3_600_000, "wait_ms": 60_000});
        self.push(json!(client), "invoke", "acquire", Some(&key), call);

        let queued = json!({"process": client});
        self.push(json!("w0"), "info", "queued", Some(&key), queued);
        let name = Value::Null;
        Hold { client, key, name }
    }

    fn grant(&mut self, hold: Hold) -> Hold {
        let token = self.lines.len();
        let name = json!({"owner": format!("o{token}"), "fence": token, "worker": 0});
        let (client, key) = (json!(hold.client), Some(hold.key.as_str()));
        self.push(client, "ok", "acquire", key, name.clone());
        Hold { name, ..hold }
    }

    fn acquire(&mut self, client: usize, lock: usize, mode: &str) -> Hold {
        let request = self.request(client, lock, mode);
        self.grant(request)
    }

    fn release(&mut self, hold: Hold) {
        let (client, key) = (json!(hold.client), Some(hold.key.as_str()));
        self.push(client.clone(), "invoke", "release", key, hold.name);
        self.push(client, "ok", "release", key, json!({"held": true}));
    }

    fn fault(&mut self, kind: &str, target: &str) {
        let id = format!("f{}", self.lines.len());
        for (action, status) in [
            ("install", "started"),
            ("install", "installed"),
            ("heal", "started"),
            ("heal", "healed"),
        ] {
            let told = json!({
                "id": id, "fault": kind, "kind": kind, "action": action, "status": status,
                "targets": [target], "affects": [target],
            });
            self.push(json!("nemesis"), "info", "fault", None, told);
            self.fault_time += 250_000_000;
        }
    }
}

/// Checks a history whose semaphores have this many permits.
fn check(history: &History, permits: usize) -> BTreeMap<String, CheckResult> {
    let recorded = fencepost_history::read_bytes(history.lines.join("\n")).unwrap();
    let mut run = RunFile {
        permits: Some(permits as u64),
        ..RunFile::default()
    };
    (run.system.lease, run.system.fence, run.system.fifo) = (true, true, true);

    let (mut lineup, mut situations) = (Lineup::new(&run), Count::default());
    for event in &recorded.events {
        let seen = lineup.event(event);
        assert_eq!(seen.odd, None);
        situations.event(&seen, lineup.fold());
    }
    lineup.finish()
}

fn work(size: usize, write: &impl Fn(&mut History, usize)) -> u64 {
    let mut history = History::default();
    write(&mut history, size);

    STEPS.set(0);
    let results = check(&history, size);
    for check in ["double-holder", "deadlock", "fair", "owner-only"] {
        assert_ne!(results[check].verdict, Verdict::Violated, "{check}");
    }
    STEPS.get()
}

#[track_caller]
fn assert_linear(write: impl Fn(&mut History, usize)) {
    let (small, large) = (work(SMALL, &write), work(8 * SMALL, &write));
    assert!(small > 0 && large <= 10 * small, "{small}, then {large}");
}

#[test]
fn waiters_for_one_lock() {
    assert_linear(|history, size| {
        let requests = (0..size).map(|client| history.request(client, 0, "exclusive"));
        for request in Vec::from_iter(requests) {
            let hold = history.grant(request);
            history.release(hold);
        }
    });
}

#[test]
fn holders_of_one_lock() {
    for mode in ["shared", "semaphore"] {
        assert_linear(|history, size| {
            let holds = (0..size).map(|client| history.acquire(client, 0, mode));
            for hold in Vec::from_iter(holds) {
                let client = hold.client;
                history.release(hold);
                history.acquire(client, 0, mode);
            }
        });
    }
}

#[test]
fn locks_of_one_client() {
    assert_linear(|history, size| {
        let holds = (0..size).map(|lock| history.acquire(0, lock, "exclusive"));
        for hold in Vec::from_iter(holds) {
            history.release(hold);
        }
    });
}

#[test]
fn clients_that_wait_in_order() {
    assert_linear(|history, size| {
        let mode = |lock: usize| ["exclusive", "shared"][lock % 2];
        let holders = |lock: usize| std::iter::repeat_n(lock, [1, 4][lock % 2]);
        let clients = Vec::from_iter((0..size).rev().flat_map(holders).enumerate());
        for (client, lock) in &clients {
            history.acquire(*client, *lock, mode(*lock));
        }
        for (client, lock) in &clients {
            history.request(*client, lock + 1, mode(*lock));
        }
    });
}

#[test]
fn faults_and_locks() {
    for (kind, target) in [("kill", "worker:1"), ("cut", "node:0")] {
        assert_linear(|history, size| {
            for lock in 0..size {
                let hold = history.acquire(0, lock, "exclusive");
                history.release(hold);
                history.fault(kind, target);
            }
        });
    }
}

/// A crowded lock is indexed in another way than one with few holders.
#[test]
fn one_holder_too_many_is_found_in_a_crowd() {
    for (crowd, last) in [("semaphore", "semaphore"), ("shared", "exclusive")] {
        let mut history = History::default();
        for client in 0..199 {
            history.acquire(client, 0, crowd);
        }
        assert_ne!(
            check(&history, 199)["double-holder"].verdict,
            Verdict::Violated
        );

        history.acquire(199, 0, last);

        assert_eq!(
            check(&history, 199)["double-holder"].verdict,
            Verdict::Violated,
            "{crowd}"
        );
    }
}
