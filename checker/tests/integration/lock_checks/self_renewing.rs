//! Tests the checks on locks whose library renews the lease without reporting it.

use fencepost_checker::checks::{
    DOUBLE_HOLDER_CLIENT as CLIENT, DOUBLE_HOLDER_LIMIT as LIMIT, DOUBLE_HOLDER_SERVICE as SERVICE,
    LEASE_OVERRUN, LOST_EARLY,
};
use fencepost_history::EventType;

use super::script::{Script, with};

fn self_renewing() -> Script {
    with(r#"{"system":{"lease":true,"fence":true,"self_renewing":true},"lease":{"ttl_ms":1000}}"#)
}

fn claims_at(s: Script, ms: i64) -> Script {
    s.t(ms + 1).claims(0, "a", 1, ms)
}

/// Worker 0 has led for five leases.
fn leader() -> Script {
    let granted = self_renewing().grant(0, "a", 1);
    (1..=10).fold(granted, |s, n| claims_at(s, n * 500))
}

#[test]
fn a_hold_of_many_leases_violates_nothing_and_is_no_takeover() {
    let s = leader().t(5100).acq(1).t(5110).fail(1, "busy");
    let s = s.t(5200).wr(0, "a", 1, "v", "null").ok(0);
    let s = s.t(5300).rel(0, "a", 1).held(0, true);
    let s = s.t(5400).grant(1, "b", 2).clean().holds(SERVICE);
    let s = s.holds(LOST_EARLY).unknown(CLIENT).unknown(LEASE_OVERRUN);
    let reason = s.judge().get(LEASE_OVERRUN).unwrap().reason.clone();
    assert!(!reason.contains("beyond a lease"), "{reason}");
}

#[test]
fn a_leader_must_stop_before_its_successor_is_elected() {
    let elected = || leader().t(5500).grant(1, "b", 2);
    claims_at(elected(), 5600).violates(CLIENT).holds(SERVICE);
    let written = elected().t(5600).wr(0, "a", 1, "v", "null").ok(0);
    written.violates(CLIENT).violates(LEASE_OVERRUN);
    // The claim was made before the election, and only recorded after it.
    elected().t(5600).claims(0, "a", 1, 5400).clean();
    let stopped = leader().t(5400).lost(0, "a", 1, 5300);
    stopped.t(5500).grant(1, "b", 2).clean().holds(CLIENT);
}

#[test]
fn the_successor_may_have_waited_for_many_leases() {
    let waited = leader().t(5010).waits(1, 9000);
    claims_at(waited.t(8000).got(1, "b", 2), 8100).violates(CLIENT);
}

#[test]
fn without_tokens_a_fault_may_have_delayed_an_older_grant() {
    let got = |s: Script, p, owner: &str| {
        let grant = format!(r#"{{"owner":"{owner}","ttl_ms":1000}}"#);
        s.done(p, EventType::Ok, &grant, None)
    };
    let both = || got(self_renewing().waits(1, 9000).t(10).acq(0).t(12), 0, "a");
    let claim = r#"{"grants":[{"key":"L0","owner":"a"}]}"#;
    let end = |s: Script| {
        let s = got(s.t(3000), 1, "b").t(3100).named("w0", "claims", claim);
        s.t(3200).named("w0", "claims", claim)
    };
    end(both()).violates(CLIENT);
    // Worker 1 may have been granted the lock at once, and lost it during its pause.
    let paused = self_renewing()
        .waits(1, 9000)
        .t(5)
        .fault_on("pause", "worker:1");
    let paused = got(paused.t(1500).acq(0).t(1502), 0, "a");
    end(paused.t(2990).fault_off("pause", "worker:1")).clean();
    // No lease of worker 1 can have run out before the grant at 12 ms, whatever happened later.
    for (fault, target) in [("pause", "worker:1"), ("cut", "worker:0")] {
        let later = both().t(20).fault_on(fault, target);
        end(later.t(2990).fault_off(fault, target)).violates(CLIENT);
    }
}

#[test]
fn a_pause_excuses_claims_for_one_lease() {
    let paused = leader().t(5100).fault_on("pause", "worker:0");
    let resumed = paused.t(6200).grant(1, "b", 2);
    let resumed = resumed.t(6300).fault_off("pause", "worker:0");
    let s = claims_at(resumed, 6400).violates(LIMIT).holds(CLIENT);
    claims_at(s, 7400).violates(CLIENT);
}

#[test]
fn a_pause_that_the_lease_survived_excuses_nothing() {
    let paused = self_renewing().grant(0, "a", 1);
    let paused = paused.t(900).fault_on("pause", "worker:0");
    let resumed = paused.t(1100).fault_off("pause", "worker:0");
    let elected = claims_at(resumed, 5000).t(5500).grant(1, "b", 2);
    claims_at(elected, 5600).violates(CLIENT).holds(LIMIT);
}

#[test]
fn a_partition_does_not_stop_the_clock_of_the_library() {
    let cut = self_renewing().grant(0, "a", 1);
    let cut = cut.t(100).fault_on("cut", "worker:0");
    claims_at(cut.t(1200).grant(1, "b", 2), 1300).violates(CLIENT);
}

#[test]
fn a_server_fault_may_have_dropped_a_renewed_lease() {
    let killed = leader().t(5100).fault_on("kill", "node:0");
    let s = claims_at(killed.t(5300).grant(1, "b", 2), 5400);
    s.violates(SERVICE).holds(CLIENT).holds(LIMIT);
}

#[test]
fn the_service_must_keep_the_first_lease() {
    let twice = || self_renewing().grant(0, "a", 1).t(500).grant(1, "b", 2);
    claims_at(twice(), 600).violates(SERVICE);
    // The library may have resigned before its worker found out.
    let resigned = twice().t(520).lost(0, "a", 1, 480).output_empty(510);
    resigned.holds(SERVICE);
}

#[test]
fn the_session_of_a_stopped_holder_may_be_older_than_its_grant() {
    for fault in ["kill", "pause", "cut"] {
        let regranted = |s: Script, granted: i64, after: i64| {
            let s = s.t(granted).grant(0, "a", 1);
            let s = s.t(granted + 10).fault_on(fault, "worker:0");
            s.t(granted + after).grant(1, "b", 2)
        };
        regranted(self_renewing(), 5000, 600).clean();
        // No library lets its session get this close to its end, unless a fault delays it.
        regranted(self_renewing(), 5000, 100).violates(SERVICE);
        let outage = self_renewing().t(4200).fault_on("pause", "node:0");
        regranted(outage.t(4900).fault_off("pause", "node:0"), 5000, 100).clean();
        // The worker has just started, and so has its session.
        regranted(self_renewing(), 100, 600).violates(SERVICE);
        let own_lease = with(r#"{"system":{"lease":true,"fence":true},"lease":{"ttl_ms":1000}}"#);
        regranted(own_lease, 5000, 600).violates(SERVICE);
    }
}

#[test]
fn a_running_holder_keeps_its_whole_first_lease() {
    let granted = self_renewing().t(5000).grant(0, "a", 1);
    let others_fail = granted.t(5010).fault_on("kill", "worker:2");
    others_fail.t(5900).grant(1, "b", 2).violates(SERVICE);
}

#[test]
fn a_write_that_began_before_a_timely_loss_report_is_not_the_clients_bug() {
    let held = || self_renewing().grant(0, "a", 1).t(100);
    let write = |s: Script| s.wr(0, "a", 1, "1", "null").point(0, "reached");
    let lose = |s: Script| s.t(1500).lost(0, "a", 1, 100);
    let counts = |s: Script| {
        let results = s
            .t(2000)
            .grant(1, "b", 2)
            .t(2100)
            .point(0, "go")
            .ok(0)
            .judge();
        ["double-holder.client", "double-holder.limit"].map(|class| results[class].count)
    };
    assert_eq!(counts(lose(write(held()))), [0, 1]);
    assert_eq!(counts(write(lose(held()))), [1, 0]);
}
