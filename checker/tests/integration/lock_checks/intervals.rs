//! Tests that the checks find two overlapping grants even if the history does not show when they
//! overlapped. For example, B waits for longer than a lease while A holds and renews the lock. B's
//! grant then conflicts with A's, at whichever instant of the wait it was made.

use fencepost_history::EventType;

use super::script::{script, with};

const SERVICE: &str = "double-holder.service";
const CLIENT: &str = "double-holder.client";

/// A holds and renews the lock, while B waits for longer than its TTL.
fn waited() -> super::script::Script {
    script()
        .grant(0, "a", 1)
        .acq(1)
        .t(900)
        .renewed(0, "a", 1, "true", 900)
        .t(1250)
}

#[test]
fn a_thief_that_waited_past_its_lease_is_sure_and_is_the_services() {
    let s = waited().got(1, "b", 2).violates(SERVICE);
    s.violates("linearizable").unknown(CLIENT);
}

#[test]
fn nobody_is_called_past_a_lease_before_its_own_answer() {
    // B claims its 60 ms old grant. Counted from its request, that lease would have expired.
    waited()
        .got(1, "b", 2)
        .t(1310)
        .claims(1, "b", 2, 1310)
        .violates(SERVICE)
        .unknown(CLIENT);
    // A write by B is not an overrun either.
    waited()
        .got(1, "b", 2)
        .t(1310)
        .wr(1, "b", 2, "x", "null")
        .ok(1)
        .unknown("lease-overrun");
}

#[test]
fn who_waited_may_have_been_granted_before_the_other() {
    // A's grant is more than a TTL after B's request, so B's lease may have expired before it.
    script()
        .acq(1)
        .t(1100)
        .grant(0, "a", 1)
        .t(1250)
        .got(1, "b", 2)
        .clean();
    // Within a TTL of the request, B's lease overlaps A's wherever it began.
    script()
        .acq(1)
        .t(900)
        .grant(0, "a", 1)
        .t(1250)
        .got(1, "b", 2)
        .violates(SERVICE);
}

#[test]
fn the_try_that_was_granted_may_be_told() {
    // B's request began long before A's, but its successful attempt was sent during A's hold.
    let s = || script().acq(1).t(1100).grant(0, "a", 1).t(1250);
    let told = |index: u64, ms: u64| {
        format!(
            r#"{{"owner":"b","fence":2,"ttl_ms":1000,"after":{{"index":{index},"time":{}}}}}"#,
            ms * 1_000_000
        )
    };
    let ok = |ms| s().done(1, EventType::Ok, &told(2, ms), None);
    ok(1240).violates(SERVICE);
    // B provably holds the lock from that attempt on, so a grant during its lease is a violation.
    let after = |ms| {
        script()
            .acq(1)
            .t(1250)
            .done(1, EventType::Ok, &told(0, ms), None)
            .t(1900)
            .grant(0, "a", 3)
    };
    after(1240).violates(SERVICE);
    after(10).clean();
}

#[test]
fn a_fence_that_was_drawn_before_the_wait_is_found_and_nothing_else() {
    // B began to wait first, but its successful attempt was sent after A's release.
    let s = script().acq(1).t(100).grant(0, "a", 2).t(200);
    let s = s.rel(0, "a", 2).held(0, true).t(300);
    let told = r#"{"owner":"b","fence":1,"ttl_ms":1000,"after":{"index":4,"time":250000000}}"#;
    let s = s.done(1, EventType::Ok, told, None).t(400).rel(1, "b", 1);
    let s = s.held(1, true).violates("fence-monotonic");
    s.unknown("owner-only").unknown("lease-overrun");
}

#[test]
fn who_hears_late_of_its_turn_in_a_semaphore_has_an_older_number() {
    // B queues with token 5. C joins and is granted. B then renews its session and sees its grant.
    let run = r#"{"system":{"lease":true,"fence":true},"mode":"semaphore","permits":2}"#;
    let s = with(run).acq_mode(1, "semaphore").t(20);
    let s = s.acq_mode(2, "semaphore").got(2, "c", 6);
    let s = s.t(200).rel(2, "c", 6).held(2, true).t(300);
    let told = r#"{"owner":"b","fence":5,"ttl_ms":1000,"after":{"index":3,"time":250000000}}"#;
    s.done(1, EventType::Ok, told, None).clean();
}

#[test]
fn a_lease_that_is_a_sessions_counts_from_its_last_keepalive() {
    // The session is renewed at 100 ms and the lock acquired at 500 ms. The worker then goes
    // silent.
    let taken = |after: &str| {
        let granted = format!(r#"{{"owner":"a","fence":1,"ttl_ms":1000{after}}}"#);
        let s = script().named("w0", "claims", r#"{"grants":[]}"#).t(500);
        let s = s.acq(0).done(0, EventType::Ok, &granted, None);
        s.t(1200).grant(1, "b", 2)
    };
    taken(r#","after":{"index":0,"time":100000000}"#).clean();
    taken("").violates(SERVICE);
}

#[test]
fn what_was_given_back_or_lost_in_between_overlaps_nothing() {
    waited().rel(0, "a", 1).held(0, true).got(1, "b", 2).clean();
    waited()
        .got(1, "b", 2)
        .t(1300)
        .lost(0, "a", 1, 1000)
        .clean();
    waited()
        .got(1, "b", 2)
        .t(1300)
        .lost(0, "a", 1, 1260)
        .violates(SERVICE);
}

#[test]
fn shared_holders_and_permits_count_by_the_same_rule() {
    let shared = || {
        with(r#"{"system":{"lease":true,"fence":true,"shared":true},"mode":"shared"}"#)
            .acq_mode(0, "shared")
            .got(0, "a", 1)
    };
    let then = |mode| {
        shared()
            .acq_mode(1, mode)
            .t(900)
            .renewed(0, "a", 1, "true", 900)
            .t(1250)
            .got(1, "b", 2)
    };
    then("shared").clean();
    then("exclusive").violates(SERVICE);
    let permits = |n| {
        with(&format!(
            r#"{{"system":{{"lease":true,"fence":true}},"mode":"semaphore","permits":{n}}}"#
        ))
        .acq_mode(0, "semaphore")
        .got(0, "a", 1)
        .acq_mode(1, "semaphore")
        .t(900)
        .renewed(0, "a", 1, "true", 900)
        .t(1250)
        .got(1, "b", 2)
    };
    permits(2).clean();
    permits(1).violates(SERVICE);
}

#[test]
fn null_is_no_lease() {
    let v = r#"{"owner":"a","fence":1,"ttl_ms":null}"#;
    let s = || script().acq(0).done(0, EventType::Ok, v, None).t(5000);
    // Without a lease, the lock is held until its release, so a second grant is the service's bug.
    s().grant(1, "b", 2)
        .claims(0, "a", 1, 5010)
        .violates(SERVICE)
        .unknown(CLIENT);
    s().rel(0, "a", 1).held(0, true).grant(1, "b", 2).clean();
}
