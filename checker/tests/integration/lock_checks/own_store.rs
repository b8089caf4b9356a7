//! Tests the checks of a worker's own store, which has no log and no final read.

use fencepost_checker::verdict::Verdict;

use super::findings::answer;
use super::script::{Script, script};
use super::simulation::Rng;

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
fn write_that_is_said_to_have_no_effect_must_have_none() {
    let sent = || held().wr(0, "a", 1, "v", "null");

    sent()
        .fail(0, "connection reset")
        .reads(0, 1, "v")
        .violates("rejected-write");
    sent()
        .fail(0, "connection reset")
        .reads(0, 1, "null")
        .unknown("rejected-write");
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

/// Clients 0 and 1 have both read an empty store, and the write of client 0 was acknowledged.
fn updated_by_old_holder() -> Script {
    taken_over().wr(0, "a", 1, "old", "null").ok(0)
}

#[test]
fn unanswered_write_may_not_replace_an_update() {
    let read_after_timeout = |prev, read| {
        let s = updated_by_old_holder().wr(1, "b", 2, "new", prev).info(1);
        s.t(2200).grant(2, "c", 3).reads(2, 3, read)
    };
    read_after_timeout("null", "new").violates("lost-update");
    read_after_timeout("null", "old").holds("lost-update");
    read_after_timeout("old", "new").holds("lost-update");

    let mut blind = read_after_timeout("null", "new");
    blind.facts.store.own.as_mut().unwrap().blind_writes = true;
    blind.holds("lost-update");
}

#[test]
fn update_may_not_derive_from_a_replaced_write() {
    let s = taken_over().wr(1, "b", 2, "new", "null").info(1);
    let s = s.t(2200).grant(2, "c", 3).reads(2, 3, "new");
    let s = s.wr(0, "a", 1, "old", "null").ok(0);

    // So far, only a write that was never acknowledged may be lost.
    let s = s.holds("lost-update");
    s.wr(2, "c", 3, "next", "new").ok(2).violates("lost-update");
}

/// A value of the model's register, with the clients whose updates it contains.
#[derive(Clone)]
struct Version {
    value: String,
    updates: Vec<u64>,
}

/// Runs five updates in a random interleaving on a register that accepts every write. A write may
/// time out, and take effect later or never. Returns the history, which ends with a read, and
/// whether any read lacked an update that had been acknowledged.
fn random_updates(rng: &mut Rng) -> (Script, bool) {
    const CLIENTS: u64 = 5;
    let mut s = script().own_store();
    let mut stored = Version {
        value: "null".into(),
        updates: Vec::new(),
    };
    let mut in_flight: Vec<Version> = Vec::new();
    let (mut started, mut waiting, mut acknowledged) = (0, Vec::new(), Vec::<u64>::new());
    let mut is_lost = false;

    while started < CLIENTS || !waiting.is_empty() {
        match rng.up_to(6) {
            0 if started < CLIENTS => {
                let (client, token) = (started, started + 1);
                let owner = char::from(b'a' + client as u8).to_string();
                let value = format!("v{client}");
                s = s.t(1100 * client as i64).grant(client, &owner, token);
                s = s.reads(client, token, &stored.value);
                is_lost |= acknowledged.iter().any(|c| !stored.updates.contains(c));
                s = s.wr(client, &owner, token, &value, &stored.value);

                let updates = [&stored.updates[..], &[client]].concat();
                in_flight.push(Version { value, updates });
                waiting.push(client);
                started += 1;
            }
            1..=3 if !in_flight.is_empty() => {
                stored = in_flight.remove(rng.up_to(in_flight.len() as i64) as usize);
            }
            4 if !waiting.is_empty() => {
                let client = waiting.remove(rng.up_to(waiting.len() as i64) as usize);
                let is_in_flight = in_flight.iter().any(|v| v.updates.last() == Some(&client));
                if is_in_flight || rng.one_in(3) {
                    s = s.info(client);
                } else {
                    s = s.ok(client);
                    acknowledged.push(client);
                }
            }
            _ => {}
        }
    }

    s = s.t(9000).grant(CLIENTS, "f", 9);
    is_lost |= acknowledged.iter().any(|c| !stored.updates.contains(c));
    (s.reads(CLIENTS, 9, &stored.value), is_lost)
}

#[test]
fn lost_update_agrees_with_a_model_register() {
    let mut rng = Rng(0x5eed_1051);
    let (cases, mut losses) = (fencepost_testkit::cases(400), 0);

    for case in 0..cases {
        let (s, is_lost) = random_updates(&mut rng);
        let is_violated = answer(&s, "lost-update").verdict == Verdict::Violated;

        assert_eq!(is_violated, is_lost, "case {case}");
        losses += u64::from(is_lost);
    }
    assert!(losses > cases / 20 && losses < cases * 19 / 20, "{losses}");
}
