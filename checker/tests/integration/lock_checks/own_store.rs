//! Tests the checks of a worker's own store, which has no log and no final read.

use super::script::{Script, script};

/// Client 0 holds the lock with token 1.
fn held() -> Script {
    script().own_store().grant(0, "a", 1)
}

/// The lease of client 0 has ended, and client 1 has token 2.
fn taken_over() -> Script {
    held().t(1100).grant(1, "b", 2)
}

pub fn rejected_write(s: Script) -> Script {
    s.wr(0, "a", 1, "old", "null").fail(0, "stale-fence")
}

#[test]
fn current_holder_must_be_accepted() {
    held().writes(0, 1, "v").holds("holder-rejected");
    rejected_write(held()).violates("holder-rejected");
}

#[test]
fn old_holder_may_be_rejected() {
    rejected_write(taken_over()).unknown("holder-rejected");

    // A store may check the lease itself.
    rejected_write(held().t(1100)).unknown("holder-rejected");
}

#[test]
fn rejected_write_must_have_no_effect() {
    let s = || rejected_write(taken_over());
    s().reads(1, 2, "null").holds("rejected-write");
    s().reads(1, 2, "old").violates("rejected-write");

    let read_first = taken_over().wr(0, "a", 1, "old", "null").reads(1, 2, "old");
    read_first.fail(0, "stale-fence").violates("rejected-write");
}

#[test]
fn read_must_show_the_acknowledged_write() {
    let s = || held().writes(0, 1, "v").t(1100).grant(1, "b", 2);
    s().reads(1, 2, "v").holds("lost-update");
    s().reads(1, 2, "null").violates("lost-update");
}

#[test]
fn old_holder_may_read() {
    let s = taken_over().writes(1, 2, "new");
    s.reads(0, 1, "new").unknown("stale-fence-accepted");
}

#[test]
fn blind_writes_may_replace_each_other() {
    let s = || {
        let s = taken_over().wr(0, "a", 1, "old", "null").ok(0);
        s.wr(1, "b", 2, "new", "null").ok(1).reads(1, 2, "new")
    };
    s().violates("lost-update");

    let mut blind = s();
    blind.facts.store.own.as_mut().unwrap().blind_writes = true;
    blind.holds("lost-update");
}
