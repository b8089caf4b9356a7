#![allow(clippy::unwrap_used)]
use fencepost_checker::exit;
use fencepost_history::FaultName;
use serde_json::{Value, json};

use super::of_folder;
use crate::known::KnownFindings;
use crate::{Failure, Results};

/// A history with leases of 3 s. Times are in seconds.
#[derive(Clone, Default)]
struct History {
    events: Vec<Value>,
    expect: Value,
}

impl History {
    fn add(&mut self, time: f64, process: Value, kind: &str, f: &str, key: Value, value: Value) {
        let time = (time * 1e9) as i64;
        self.events.push(
            json!({"time": time, "process": process, "type": kind, "f": f, "key": key, "value": value}),
        );
    }

    fn call(mut self, time: f64, client: u32, f: &str, lock: &str, values: [Value; 2]) -> History {
        let [mut request, response] = values;
        request["worker"] = client.into();
        self.add(time, client.into(), "invoke", f, lock.into(), request);
        self.add(time + 0.01, client.into(), "ok", f, lock.into(), response);
        self
    }

    fn grant(self, time: f64, client: u32, lock: &str, fence: u64) -> History {
        let granted = json!({"owner": client.to_string(), "fence": fence, "ttl_ms": 3000});
        self.call(
            time,
            client,
            "acquire",
            lock,
            [json!({"ttl_ms": 3000}), granted],
        )
    }

    fn refusal(self, time: f64, client: u32, lock: &str) -> History {
        let mut history = self.grant(time, client, lock, 0);
        let response = history.events.last_mut().unwrap();
        (response["type"], response["error"]) = ("fail".into(), "busy".into());
        history
    }

    fn leader(mut self, time: f64, node: &str) -> History {
        let leader = json!({"node": node});
        self.add(
            time,
            "controller".into(),
            "info",
            "leader",
            Value::Null,
            leader,
        );
        self
    }

    /// A pause of the leader, during which another server takes over.
    fn deposed_leader(self, time: f64) -> History {
        let history = self.leader(time - 0.5, "node:0").fault(time, "pause");
        history.leader(time + 0.3, "node:1")
    }

    /// One served acquire in each half second from `start` until `end`, each of a new lock.
    fn working(self, start: u32, end: u32) -> History {
        (2 * start..2 * end).fold(self, |history, step| {
            history.grant(f64::from(step) / 2.0, 9, &format!("other-{step}"), 1)
        })
    }

    fn two_holders(self, time: f64, lock: &str) -> History {
        self.grant(time, 0, lock, 1).grant(time + 1.0, 1, lock, 2)
    }

    fn write(self, time: f64, client: u32, lock: &str, fence: u64) -> History {
        let update =
            json!({"owner": client.to_string(), "fence": fence, "value": client, "prev": null});
        self.call(time, client, "write", lock, [update, Value::Null])
    }

    /// A fault on a server that lasts for half a second.
    fn fault(self, time: f64, name: &str) -> History {
        self.fault_on("node:0", time, name)
    }

    fn fault_on(mut self, target: &str, time: f64, name: &str) -> History {
        let kind = if name == "partition" { "cut" } else { name };
        let id = format!("f{}", self.events.len());
        for (delay, action, status) in [
            (0.0, "install", "started"),
            (0.1, "install", "installed"),
            (0.4, "heal", "started"),
            (0.5, "heal", "healed"),
        ] {
            let value = json!({"id": id, "fault": name, "kind": kind, "action": action, "status": status,
                               "targets": [target], "affects": [target]});
            self.add(
                time + delay,
                "nemesis".into(),
                "info",
                "fault",
                Value::Null,
                value,
            );
        }
        self
    }

    fn gap(mut self, name: &str) -> History {
        let value = json!({"name": name, "state": "gap", "reason": "why"});
        self.add(
            0.0,
            "controller".into(),
            "info",
            "situation",
            Value::Null,
            value,
        );
        self
    }

    /// Marks the time from `start` to `end` as a situation.
    fn situation(mut self, start: f64, end: f64) -> History {
        for (time, state) in [(start, "began"), (end, "reached")] {
            let value = json!({"name": "scripted", "state": state});
            let process = "controller".into();
            self.add(time, process, "info", "situation", Value::Null, value);
        }
        self
    }

    fn results(&self) -> Results {
        let mut events = self.events.clone();
        events.sort_by_key(|event| event["time"].as_i64());
        let mut history = String::new();
        for (index, mut event) in events.into_iter().enumerate() {
            event["index"] = index.into();
            history += &format!("{event}\n");
        }

        let mut run = fencepost_history::RunFile::default();
        run.system = fencepost_history::run::Facts::leased("redis");
        (run.system.fence, run.lease.ttl_ms) = (true, Some(3000));
        run.fence_declared = true;
        (run.status, run.allow.min_grants) = (fencepost_history::Status::Complete, 1);
        run.expect = serde_json::from_value(self.expect.clone()).unwrap_or_default();

        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("history.jsonl"), history).unwrap();
        std::fs::write(dir.path().join("run.json"), json!(run).to_string()).unwrap();
        of_folder(dir.path()).unwrap()
    }

    /// The exit code, if the findings of `accepted` are known.
    fn exit_code_after(&self, accepted: &History) -> u8 {
        let mut results = self.results();
        KnownFindings::of_test(&accepted.results()).apply(&mut results);
        results.exit_code()
    }
}

fn leads(results: &Results) -> Vec<&Failure> {
    let findings = results.findings().into_iter();
    findings.flat_map(|cases| &cases[0].failure).collect()
}

fn after(fault: &str) -> History {
    History::default().two_holders(1.0, "a").fault(1.2, fault)
}

#[test]
fn an_incident_names_the_faults_long_before_it() {
    let history = History::default()
        .fault(1.0, "pause")
        .two_holders(60.0, "a");
    let results = history.fault(90.0, "kill").results();

    let failure = results.cases[0].failure.as_ref().unwrap();
    let incident = failure.incident.as_ref().unwrap();
    assert_eq!(incident.earlier_kinds, [FaultName::Pause].into());
}

#[test]
fn a_repeated_token_leads_its_lost_update() {
    let first = History::default()
        .grant(1.0, 0, "a", 7)
        .write(1.5, 0, "a", 7);
    let mut history = first.grant(5.0, 1, "a", 7).write(5.5, 1, "a", 7);

    for expect in [
        json!({}),
        json!({"fence-monotonic": "any", "linearizable": "any"}),
    ] {
        history.expect = expect;
        let results = history.results();

        let [lead] = leads(&results)[..] else {
            panic!("{results:#?}");
        };
        assert_eq!(lead.check, "fence-monotonic");
        assert!(lead.consequences.contains(&"lost-update".into()));
    }
}

#[test]
fn the_occurrence_with_one_fault_names_the_cause() {
    let mixed = after("clock").fault(1.3, "pause").working(3, 6);
    let results = mixed.two_holders(20.0, "b").fault(20.2, "pause").results();

    let [lead] = leads(&results)[..] else {
        panic!("{results:#?}");
    };
    assert_eq!(lead.lock.as_deref(), Some("b"));
    assert_eq!(KnownFindings::of_test(&results).entries.len(), 1);
    assert_eq!(lead.faults(), [FaultName::Pause]);
}

/// Two holders after `first` at 1 s, and on another lock after `second` at 20 s.
fn after_each(first: &str, second: &str) -> History {
    let recovered = after(first).working(3, 6);
    recovered.two_holders(20.0, "b").fault(20.2, second)
}

/// The fault of each finding, in alphabetical order.
fn faults_of_findings(history: &History) -> Vec<String> {
    let results = history.results();
    let faults = leads(&results).into_iter().flat_map(|lead| &lead.fault);
    let mut faults = Vec::from_iter(faults.map(ToString::to_string));
    faults.sort();
    faults
}

#[test]
fn situations_tell_two_bugs_apart() {
    let history = after_each("kill", "clock");
    assert_eq!(faults_of_findings(&history).len(), 1);

    let scripted = history.situation(0.5, 22.0);
    assert_eq!(faults_of_findings(&scripted), ["clock", "kill"]);
}

#[test]
fn mixed_faults_neither_join_nor_add_findings() {
    let scripted = after_each("kill", "clock").situation(0.5, 22.0);
    let both = scripted.working(23, 26).two_holders(40.0, "c");
    let both = both
        .fault(40.2, "kill")
        .fault(40.3, "clock")
        .working(42, 45);
    let history = both.two_holders(60.0, "d").fault(60.2, "partition");

    assert_eq!(faults_of_findings(&history), ["clock", "kill"]);
}

#[test]
fn one_bug_in_several_situations_is_one_finding() {
    let interrupted = after_each("failover", "partition").situation(0.5, 22.0);
    assert_eq!(faults_of_findings(&interrupted).len(), 1);

    let scripted = after_each("kill", "clock").situation(0.5, 22.0);
    let without_fault = scripted.working(23, 26).two_holders(40.0, "c");
    assert_eq!(faults_of_findings(&without_fault), ["none"]);
}

#[test]
fn a_restart_hides_no_stale_release() {
    let release = [json!({"owner": "0", "fence": 1}), Value::Null];
    let history = after("kill")
        .working(3, 6)
        .grant(11.0, 0, "b", 1)
        .grant(15.0, 1, "b", 2)
        .call(15.5, 0, "release", "b", release)
        .grant(15.8, 2, "b", 3);

    let scripted = history.situation(0.5, 17.0);

    assert_eq!(faults_of_findings(&scripted), ["kill", "none"]);
}

#[test]
fn entries_of_one_merged_finding_cover_both_findings() {
    let merged = after_each("kill", "clock");
    let apart = merged.clone().situation(0.5, 22.0);

    assert_eq!(apart.exit_code_after(&merged), exit::OK);
    assert_eq!(apart.exit_code_after(&after("kill")), exit::VIOLATED);
}

#[test]
fn a_paused_leader_is_blamed_while_it_may_still_catch_up() {
    let mut held = History::default().grant(1.0, 0, "a", 1).deposed_leader(1.2);
    for time in [3.0, 5.0] {
        let renewal = [
            json!({"owner": "0", "fence": 1}),
            json!({"held": true, "ttl_ms": 3000}),
        ];
        held = held.call(time, 0, "renew", "a", renewal);
    }

    let results = held.fault(6.0, "clock").grant(6.2, 1, "a", 2).results();

    assert_eq!(
        leads(&results)[0].faults(),
        [FaultName::Clock, FaultName::Pause]
    );
}

#[test]
fn a_fault_is_a_suspect_until_the_service_works_again() {
    let paused = History::default().leader(0.5, "node:0").fault(1.0, "pause");
    let code_after = |history: History| {
        let failover = history.two_holders(9.0, "a").fault(9.2, "failover");
        failover.exit_code_after(&after("pause"))
    };

    assert_eq!(code_after(paused.clone()), exit::OK);
    assert_eq!(code_after(paused.working(2, 5)), exit::VIOLATED);
}

#[test]
fn a_renewal_clears_no_suspect_of_a_stuck_lock() {
    let grant = json!({"owner": "0", "fence": 1});
    let mut history = History::default().grant(0.5, 0, "a", 1).fault(1.0, "clock");
    for second in 2..8 {
        let renewal = [grant.clone(), json!({"ttl_ms": 3000})];
        history = history.call(second.into(), 0, "renew", "a", renewal);
    }
    let mut history = history.call(8.0, 0, "release", "a", [grant, json!({"held": true})]);
    for second in 9..20 {
        history = history.refusal(second.into(), 1, "a");
    }

    let results = history.results();

    assert_eq!(leads(&results)[0].faults(), [FaultName::Clock]);
}

#[test]
fn an_unclear_cause_is_accepted_only_with_all_its_faults() {
    let both = after("pause").fault(1.3, "clock");

    let entries = KnownFindings::of_test(&both.results()).entries;

    assert_eq!(entries[0].fault, Some("clock+pause".parse().unwrap()));
    assert!(entries[0].coverage().contains("only if clock and pause"));
    assert_eq!(both.exit_code_after(&both), exit::OK);
    assert_eq!(after("pause").exit_code_after(&both), exit::VIOLATED);
    assert_eq!(after("clock").exit_code_after(&both), exit::VIOLATED);
}

#[test]
fn a_paused_leader_stays_a_suspect_of_a_later_grant() {
    let history = History::default().deposed_leader(1.0).working(2, 5);
    let later = |time| history.clone().two_holders(time, "a");

    assert_eq!(later(6.0).exit_code_after(&after("pause")), exit::OK);
    assert_eq!(later(30.0).exit_code_after(&after("pause")), exit::VIOLATED);
}

#[test]
fn later_outages_delay_a_paused_leaders_catching_up() {
    // Eight faults of half a second each fall in the 12.5 s between the pause and the violation.
    let delayed_by = |target: &str, name: &str| {
        let mut history = History::default().deposed_leader(1.0).working(2, 5);
        for second in 2..10 {
            history = history.fault_on(target, second.into(), name);
        }
        history.two_holders(13.0, "a")
    };
    let code_after = |target, name| delayed_by(target, name).exit_code_after(&after("pause"));

    // A report names a fault as the cause only if it is near.
    let results = delayed_by("node:1", "partition").results();
    let suspects = &leads(&results)[0].incident.as_ref().unwrap().suspects;
    assert!(
        suspects
            .iter()
            .any(|s| s.kind == FaultName::Pause && s.is_near)
    );

    assert_eq!(code_after("node:1", "partition"), exit::OK);
    assert_eq!(code_after("node:1", "kill"), exit::OK);
    assert_eq!(code_after("node:1", "clock"), exit::VIOLATED);
    assert_eq!(code_after("worker:2", "kill"), exit::VIOLATED);
}

#[test]
fn an_entry_covers_only_what_its_fault_could_cause() {
    let accepted = after("pause");
    let code = |history: History| history.exit_code_after(&accepted);

    assert_eq!(
        code(after("pause").fault(1.3, "clock").grant(9.0, 0, "b", 1)),
        exit::OK
    );
    assert_eq!(code(after("partition")), exit::VIOLATED);
    assert_eq!(
        code(History::default().two_holders(1.0, "a")),
        exit::VIOLATED
    );
}

#[test]
fn a_known_violation_hides_no_other_of_its_check() {
    for lock in ["a", "b"] {
        let again = after("pause")
            .working(3, 6)
            .grant(20.0, 2, lock, 3)
            .grant(21.0, 3, lock, 4);
        assert_eq!(again.exit_code_after(&after("pause")), exit::VIOLATED);
    }
}

#[test]
fn a_known_missing_token_hides_no_token_that_goes_back() {
    let tokenless = [
        json!({"ttl_ms": 3000}),
        json!({"owner": "0", "ttl_ms": 3000}),
    ];
    let missing = History::default().call(1.0, 0, "acquire", "a", tokenless);
    let falling = History::default()
        .grant(1.0, 0, "a", 7)
        .grant(5.0, 1, "a", 6);

    assert_eq!(missing.exit_code_after(&missing), exit::OK);
    assert_eq!(falling.exit_code_after(&missing), exit::VIOLATED);
}

#[test]
fn a_bug_that_needs_no_fault_is_known_under_every_fault() {
    let accepted = History::default().two_holders(1.0, "a");
    assert_eq!(after("partition").exit_code_after(&accepted), exit::OK);
}

#[test]
fn a_paused_acquire_is_not_hidden_by_a_bug_that_needs_no_fault() {
    let mut paused = History::default().fault_on("worker:1", 1.1, "pause");
    let request = json!({"worker": 1, "ttl_ms": 3000});
    paused.add(1.0, 1.into(), "invoke", "acquire", "a".into(), request);
    let grant = json!({"owner": "1", "fence": 2, "ttl_ms": 3000});
    paused.add(1.7, 1.into(), "ok", "acquire", "a".into(), grant);

    let accepted = History::default().two_holders(1.0, "a");
    let code = paused.grant(1.3, 0, "a", 1).exit_code_after(&accepted);

    assert_eq!(code, exit::VIOLATED);
}

#[test]
fn a_paused_acquire_is_one_finding_whichever_grant_returns_first() {
    // Worker 1 counts its lease from the response, so its expired grant still seems to be valid.
    let with_rival_at = |time: f64| {
        let mut history = History::default().fault_on("worker:1", 3.7, "pause");
        let request = json!({"worker": 1, "ttl_ms": 3000});
        history.add(1.0, 1.into(), "invoke", "acquire", "a".into(), request);
        let after = json!({"index": 2, "time": 3_800_000_000_i64});
        let grant = json!({"owner": "1", "ttl_ms": 3000, "after": after});
        history.add(4.3, 1.into(), "ok", "acquire", "a".into(), grant);
        history.grant(time, 0, "a", 1)
    };
    let (rival_first, rival_last) = (with_rival_at(4.0), with_rival_at(4.4));

    assert_eq!(rival_last.results().exit_code(), exit::VIOLATED);
    assert_eq!(rival_last.exit_code_after(&rival_first), exit::OK);
}

#[test]
fn the_grants_that_follow_a_stale_release_are_its_effects() {
    let release = |history: History, time, client: u32, fence: u64| {
        let request = json!({"owner": client.to_string(), "fence": fence});
        history.call(time, client, "release", "a", [request, Value::Null])
    };
    let successor = History::default()
        .grant(1.0, 0, "a", 1)
        .grant(5.0, 1, "a", 2);
    let third = release(successor, 5.5, 0, 1).grant(5.8, 2, "a", 3);
    let results = release(third, 6.5, 1, 2).grant(7.0, 3, "a", 4).results();

    let entries = KnownFindings::of_test(&results).entries;

    assert_eq!(entries.len(), 1, "{entries:#?}");
}

#[test]
fn a_known_stale_release_hides_no_stale_renewal() {
    let request = || json!({"owner": "0", "fence": 1});
    let held = || json!({"held": true, "ttl_ms": 3000});
    let accepted = History::default()
        .grant(1.0, 0, "a", 1)
        .grant(5.0, 1, "a", 2)
        .call(5.5, 0, "release", "a", [request(), held()])
        .grant(5.8, 2, "a", 3);

    let mut lapsed = accepted.clone();
    let loss = json!({"owner": "0", "fence": 1, "reason": "deadline"});
    lapsed.add(5.2, "w0".into(), "info", "lost", "a".into(), loss);
    let renewed = lapsed.call(5.3, 0, "renew", "a", [request(), held()]);

    assert_eq!(accepted.exit_code_after(&accepted), exit::OK);
    assert_eq!(renewed.exit_code_after(&accepted), exit::VIOLATED);
}

#[test]
fn the_release_of_a_revived_lock_is_an_effect_of_its_renewal() {
    let request = |client: u32, fence: u64| json!({"owner": client.to_string(), "fence": fence});
    let held = || json!({"held": true, "ttl_ms": 3000});
    let successor = History::default()
        .grant(1.0, 0, "a", 1)
        .grant(5.0, 1, "a", 2);
    let free = successor.call(5.2, 1, "release", "a", [request(1, 2), held()]);
    let revived = free.call(5.5, 0, "renew", "a", [request(0, 1), held()]);
    let results = revived
        .call(5.7, 0, "release", "a", [request(0, 1), held()])
        .results();

    let entries = KnownFindings::of_test(&results).entries;

    assert_eq!(entries.len(), 1, "{entries:#?}");
}

#[test]
fn a_stale_claim_under_a_partition_is_known_under_a_paused_server() {
    let claim_after = |target, fault| {
        let mut history = History::default().grant(1.0, 0, "a", 1);
        history = history.fault_on(target, 2.0, fault).grant(5.0, 1, "a", 2);
        let value = json!({"grants": [{"key": "a", "owner": "0", "fence": 1}],
                           "after": {"index": 7, "time": 5_010_000_000_i64}});
        history.add(5.5, "w0".into(), "info", "claims", Value::Null, value);
        history.expect = json!({});
        history
    };
    let accepted = claim_after("worker:0", "partition");
    assert_eq!(leads(&accepted.results())[0].check, "double-holder.client");

    let code = |fault| claim_after("node:0", fault).exit_code_after(&accepted);

    assert_eq!((code("pause"), code("clock")), (exit::OK, exit::VIOLATED));
}

#[test]
fn each_gap_is_accepted_by_itself() {
    let file = "[[finding]]\nsymptom = 'not-reached'\ncases = ['run/situation/one']";
    let known: KnownFindings = toml::from_str(file).unwrap();
    let one = History::default().grant(1.0, 0, "a", 1).gap("one");

    for (history, code) in [(one.clone(), exit::OK), (one.gap("two"), exit::UNKNOWN)] {
        let mut results = history.results();
        assert_eq!(results.exit_code(), exit::UNKNOWN);
        known.apply(&mut results);
        assert_eq!(results.exit_code(), code);
    }
}

#[test]
fn an_entry_is_stale_only_if_its_fault_was_injected() {
    let buggy = after("pause").results();
    let known = KnownFindings::of_test(&buggy);
    let fixed = |fault| {
        History::default()
            .fault(1.0, fault)
            .grant(2.0, 0, "a", 1)
            .results()
    };

    assert_eq!(known.stale_in(&[&fixed("pause")], &[]).len(), 1);
    assert!(known.stale_in(&[&fixed("clock")], &[]).is_empty());
    let partial = History::default().fault(1.0, "pause").grant(2.0, 0, "a", 1);
    assert!(
        known
            .stale_in(&[&partial.gap("one").results()], &[])
            .is_empty()
    );
    assert!(known.stale_in(&[&fixed("pause")], &[&buggy]).is_empty());
}

#[test]
fn checking_again_keeps_what_was_known() {
    let history = after("pause");
    let mut saved = history.results();
    KnownFindings::of_test(&saved).apply(&mut saved);

    let mut again = history.results();
    again.keep_known_of(&saved);

    assert_eq!(again.exit_code(), exit::OK);
}
