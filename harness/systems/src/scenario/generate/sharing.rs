//! Writes the situations in which clients share a lock or pass it on
//! (docs/reference/situations.md).

use fencepost_nemesis::schedule::Span;

use super::script::{KILLED, LONG_LEASE, PAUSED, RIVALS, Rounds};
use crate::scenario::situation::{Feature, Step};

/// The permits of a situation's semaphore.
pub(super) const PERMITS: u32 = 2;
/// How many clients of each of the two workers race for the last permit.
const RACERS: usize = 3;
const HANDOFFS: usize = 12;

/// Adds to the current round the situations that faults on other workers cannot disturb.
pub(super) fn add_to_round(rounds: &mut Rounds) {
    readers(rounds);
    last_permit(rounds);
    reentry(rounds);
}

/// Adds a round with the situations that `freed-in-time` decides. A partition would restart the
/// deadlines of that check.
pub(super) fn add_quiet_round(rounds: &mut Rounds, can_kill: bool) {
    rounds.begin();
    handoff(rounds);
    if can_kill {
        dead_reader(rounds);
    }
}

/// Exposes a waiter that misses a release between its first attempt and its subscription.
fn handoff(rounds: &mut Rounds) {
    let about = "A holder releases its lock just as another client begins to wait for it.";
    let mut script = rounds.script("handoff", about);

    let mut clients = [script.client(PAUSED), script.client(RIVALS)];
    for number in 0..HANDOFFS {
        let [holder, waiter] = clients;
        let lock = script.lock(&number.to_string());
        script.acquire_as(holder, &lock);

        // The wait outlasts the two leases for which `freed-in-time` lets a lock stay taken.
        let time = Span::Ttl(2.4);
        script.push([
            Step::StartWait {
                client: waiter,
                lock,
                time,
            },
            Step::StartRelease { client: holder },
            Step::AwaitResponse { client: waiter },
        ]);
        clients.reverse();
    }

    script.finish(false);
}

/// Exposes a reader whose short lease shortens that of another.
fn readers(rounds: &mut Rounds) {
    let about = "A reader with a short lease joins one with a long lease, and leaves. A writer then tries the lock.";
    let mut script = rounds.script("readers", about);

    let lock = script.lock("shared");
    script.read_lock(KILLED, &lock, LONG_LEASE, true);
    let brief = script.read_lock(RIVALS, &lock, 1.0, false);
    script.push([Step::Release { client: brief }]);
    script.contend(RIVALS, &[lock]);
    script.wait(Span::Ttl(1.3));

    script.finish_for(Feature::Shared);
}

/// Exposes a reader whose renewals keep the lease of another alive.
fn dead_reader(rounds: &mut Rounds) {
    let about = "One of two readers dies, and the other holds on for two leases. A writer then tries the lock.";
    let mut script = rounds.script("dead-reader", about);

    let lock = script.lock("shared");
    script.read_lock(KILLED, &lock, 1.0, false);
    let survivor = script.read_lock(RIVALS, &lock, 1.0, false);
    script.inject_on_worker("kill", KILLED);

    // `freed-in-time` lets the lock of a dead holder stay taken for two leases.
    script.wait(Span::Ttl(2.1));
    script.push([Step::Release { client: survivor }]);
    script.acquire(RIVALS, lock, None);

    script.finish_for(Feature::Shared);
}

/// Exposes a semaphore that counts its holders and takes a permit in two steps.
fn last_permit(rounds: &mut Rounds) {
    let about = "Several clients race for the last permit of a semaphore.";
    let mut script = rounds.script("last-permit", about);

    let lock = script.lock("semaphore");
    for _ in 1..PERMITS {
        script.acquire(KILLED, lock.clone(), None);
    }
    for worker in [KILLED, RIVALS].repeat(RACERS) {
        script.rival(worker, vec![lock.clone()], 0.01, 0.01);
    }
    script.wait(Span::Ttl(0.5));

    script.finish_for(Feature::Semaphore);
}

/// Exposes an inner hold that shortens the outer one, or whose release ends both.
fn reentry(rounds: &mut Rounds) {
    let about = "A holder with a long lease acquires its lock again with a short one, and releases it once.";
    let mut script = rounds.script("reentry", about);

    let (client, lock) = (script.client(KILLED), script.lock("held"));
    script.push([
        Step::Acquire {
            client,
            lock: lock.clone(),
            ttl: Some(Span::Ttl(LONG_LEASE)),
            unattended: true,
            shared: false,
        },
        Step::Reenter { client },
        Step::Release { client },
    ]);
    script.contend(RIVALS, &[lock]);
    script.wait(Span::Ttl(1.3));

    script.finish_for(Feature::Reentrant);
}
