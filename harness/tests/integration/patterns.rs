//! Tests the scenarios for designs that rely on a lock, such as a job queue or a log with one
//! writer (docs/reference/scenario.md). Each run must get its expected verdict, and the test then
//! confirms the result from the reference store's log.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::common::*;

struct Ran {
    history: Vec<Value>,
    store: Vec<Value>,
}

fn as_expected(line: &str) -> Ran {
    let dir = tempfile::tempdir().unwrap();
    let out = fencepost(dir.path(), &format!("run {line} --seed 1 --out run"));
    assert_eq!(code(&out), 0, "{line}: {}", told(&out));
    let run = dir.path().join("run");
    nothing_left(&run);
    let log = std::fs::read_to_string(run.join("store.jsonl")).unwrap();
    Ran {
        history: history(&run),
        store: log
            .lines()
            .map(|l| serde_json::from_str(l).unwrap())
            .collect(),
    }
}

impl Ran {
    /// The tokens of the writes to `key` that the store accepted or rejected, in the store's order.
    fn writes(&self, key: &str, accepted: bool) -> Vec<u64> {
        let such = |l: &&Value| l["op"] == "write" && l["key"] == key && l["accepted"] == accepted;
        self.store
            .iter()
            .filter(such)
            .map(|l| l["fence"].as_u64().unwrap())
            .collect()
    }

    /// The key and the token of the write at which the first fault caught its worker.
    fn caught(&self) -> (&str, u64) {
        let at = self.history.iter().position(|e| e["f"] == "point").unwrap();
        let process = &self.history[at]["value"]["process"];
        let write = self.history[..at]
            .iter()
            .rfind(|e| e["process"] == *process)
            .unwrap();
        (
            write["key"].as_str().unwrap(),
            write["value"]["fence"].as_u64().unwrap(),
        )
    }

    /// The most results that any job has.
    fn most_results(&self) -> usize {
        let jobs: BTreeSet<&str> = self
            .store
            .iter()
            .filter_map(|l| l["key"].as_str())
            .collect();
        jobs.iter()
            .map(|job| self.writes(job, true).len())
            .max()
            .unwrap()
    }

    fn another_did_the_job_and_none_was_done_twice(&self) {
        let (job, fence) = self.caught();
        let results = self.writes(job, true);
        assert!(matches!(results[..], [by] if by > fence), "{results:?}");
        assert_eq!(self.most_results(), 1);
    }
}

/// Debian keeps the server off the PATH, but not its own command for clusters.
const QUEUE: &[&str] = &["python3", "pg_ctlcluster", "iptables"];

#[test]
#[ignore = "needs python3, PostgreSQL and iptables"]
fn a_dead_workers_job_is_done_again_unless_its_claim_outlives_it() {
    require(QUEUE);
    as_expected("skip-locked-dead-worker").another_did_the_job_and_none_was_done_twice();
    let twin = as_expected("skip-locked-flag");
    assert!(twin.writes(twin.caught().0, true).is_empty());
}

#[test]
#[ignore = "needs python3, PostgreSQL and iptables"]
fn after_a_lost_connection_only_the_fence_keeps_a_job_from_being_done_twice() {
    require(QUEUE);
    as_expected("skip-locked-connection-lost").another_did_the_job_and_none_was_done_twice();
    assert_eq!(as_expected("skip-locked-unfenced").most_results(), 2);
}

#[test]
#[ignore = "needs nft"]
fn generations_of_a_log_go_back_only_where_it_does_not_check_them() {
    require(&["nft"]);
    let ran = as_expected("single-writer-log");
    let log = ran.writes("log", true);
    assert!(log.is_sorted() && log.first() < log.last(), "{log:?}");
    assert_eq!(ran.writes("log", false).first(), log.first(), "the zombie");
    let log = as_expected("single-writer-log-unfenced").writes("log", true);
    assert!(!log.is_sorted(), "{log:?}");
}

#[test]
fn a_sequencer_is_refused_where_a_comparison_of_fences_would_accept_it() {
    let dir = tempfile::tempdir().unwrap();
    let scenario = dir.path().join("sequencer.toml");
    std::fs::write(&scenario, patient::built_in("sequencer")).unwrap();
    let ran = as_expected(scenario.to_str().unwrap());
    let highest = |l: &Value| l["accepted"] == false && l["fence"] == l["highest"];
    assert!(ran.store.iter().any(highest));
    assert!(ran.writes("story", true).is_sorted());
}

#[test]
#[ignore = "needs nft"]
fn a_holder_is_silent_in_jeopardy_and_writes_on_under_the_new_leader() {
    require(&["nft"]);
    let ran = as_expected("grace-period");
    let fence = ran.writes("story", true)[0];
    let its = |l: &&Value| l["key"] == "story" && l["fence"] == fence;
    let times: Vec<u64> = ran
        .store
        .iter()
        .filter(its)
        .map(|l| l["time"].as_u64().unwrap())
        .collect();
    assert_eq!(times.len(), 1 + 40, "its read, and all of its writes");
    // Nobody leads for at least 1.5 s longer than its lease.
    assert!(times.windows(2).any(|t| t[1] - t[0] > 1_000_000_000));
}
