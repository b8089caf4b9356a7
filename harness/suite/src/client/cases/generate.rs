//! Generates test cases by enumerating every valid list of moves up to a maximum length, as
//! CrashMonkey does for file systems. A move is one step of one client, such as `A.acquire`.
//!
//! A is the client under test, A2 is a second caller in A's process, and B is a rival in another
//! process. Most lists would show nothing new, so two sets of rules drop them:
//!
//! - `can_matter` drops a list whose moves cannot affect each other, together with every longer
//!   list that begins with it.
//! - `is_distinct` drops a list that only repeats another case. Longer lists may still begin with
//!   it.
//!
//! Several rules rely on the ending, which is the actions that are appended to every case. In the
//! ending, a rival tries for the lock, all clients release it, and it is acquired again.

use fencepost_history::Mode;

use crate::lock::Actor::{A, A2, B};
use crate::lock::{List, Lock, Model, Move, Name, PLAYERS, Verb};

/// The maximum number of moves in a generated list. `--thorough` allows one more.
pub(super) const LENGTH: usize = 3;

/// The lists of at most `length` moves that this lock can run, shortest first.
pub(super) fn lists(lock: &Lock, length: usize) -> Vec<List> {
    let moves = all_moves();
    let mut found = Vec::new();

    // `level` holds the lists of one length. Each comes with its model, which simulates who holds
    // the lock and who waits for it after the list.
    let mut level = vec![(List::default(), Model::default())];
    for _ in 0..length {
        let mut longer = Vec::new();
        for (list, model) in &level {
            for next in moves.iter().filter(|next| can_matter(list, model, next)) {
                let mut needs = model.needs(next).into_iter();
                let is_supported = needs.all(|need| lock.lacks(need).is_none());
                let mut after = model.clone();
                if is_supported && after.apply(*next, lock).is_ok() {
                    longer.push((List([&list.0[..], &[*next]].concat()), after));
                }
            }
        }
        level = longer;
        found.extend(level.iter().map(|(list, _)| list.clone()));
    }

    found.retain(is_distinct);
    found
}

/// Every move that a generated list may contain, whether or not it is possible in a given state.
fn all_moves() -> Vec<Move> {
    let mut moves = Vec::new();
    for who in PLAYERS {
        // An operator's moves, `delete` and `revoke`, are left out. Each has a hand-written case,
        // whose ending already shows what follows from it.
        for verb in Verb::ALL.iter().filter(|v| v.intervention().is_none()) {
            let plain = Move::plain(who, *verb);
            let modes = if verb.requests_lock() {
                Mode::ALL
            } else {
                &[Mode::Exclusive]
            };
            for &mode in modes {
                moves.push(Move { mode, ..plain });
                if *verb == Verb::Acquire {
                    let is_long = true;
                    moves.push(Move {
                        mode,
                        is_long,
                        ..plain
                    });
                }
            }

            // Only A's process uses the second lock, and only to acquire and release it. A request
            // for a held second lock would only repeat the same move on the first lock.
            if matches!(verb, Verb::Acquire | Verb::Release) && who != B {
                let name = Name::Other;
                moves.push(Move { name, ..plain });
            }
        }
    }
    moves
}

/// Whether the state that `list` leaves can affect the move `next`. `model` simulates that state.
fn can_matter(list: &List, model: &Model, next: &Move) -> bool {
    let Some(last) = list.0.last() else {
        return can_begin_list(next);
    };

    // An interruption is an outage or a restart of A. It has rules of its own.
    if last.verb.is_interruption() {
        return shows_interruption(list, last, next);
    }
    if next.verb.is_interruption() {
        return can_be_interrupted(list, last);
    }

    let is_dropped = has_shown_initial_outage(list)
        || has_freed_every_lock(model)
        || uses_a2_before_a(list, next)
        || is_unrelated_to_second_lock(list, model, next)
        || ignores_refusal(last, next)
        || tries_behind_waiter(last, next);
    !is_dropped
}

/// A list begins on the main lock, and not with A2. For example, `A2.acquire` is dropped, because
/// it is the same as `A.acquire`.
fn can_begin_list(first: &Move) -> bool {
    first.name == Name::Lock && first.who != A2
}

/// An interruption that is not the first move must follow a single acquire with the usual lease.
/// For example, `A.acquire+B.wait+A.outage` is dropped.
fn can_be_interrupted(list: &List, last: &Move) -> bool {
    list.0.len() == 1 && last.verb == Verb::Acquire && !last.is_long
}

/// Whether the move `next` can reveal what the outage or restart `last` has done to A's process. It
/// must be an acquire, a try or a release of the main lock by that process, with the usual lease.
/// For example, `A.acquire+A.outage+B.acquire` is dropped.
fn shows_interruption(list: &List, last: &Move, next: &Move) -> bool {
    let is_plain = next.name == Name::Lock && !next.is_long;

    // A2 may make the move only after an outage during A's hold, because it shares the state of
    // that process. A process that has restarted or has held nothing has no such state, so
    // `A.acquire+A.restart+A2.acquire` and `A.outage+A2.acquire` are dropped.
    let first = list.0[0];
    let has_shared_state = last.verb == Verb::Outage && first != *last && first.who == A;
    let is_affected = next.who == A || (next.who == A2 && has_shared_state);

    let is_brief = match next.verb {
        Verb::Acquire | Verb::Try => next.mode == list.mode(),
        verb => verb == Verb::Release,
    };
    is_plain && is_affected && is_brief
}

/// A list that starts with an outage ends after one more move, because one call shows what the
/// outage has done to a client that held nothing. For example, `A.outage+A.acquire+A.release` is
/// dropped. `can_matter` applies this rule only to lists that already have that one move.
fn has_shown_initial_outage(list: &List) -> bool {
    list.0[0].verb == Verb::Outage
}

/// A list ends once no client holds a lock, waits for one or has a lost one to release, because
/// every case's ending already tests a lock that has become free. For example,
/// `A.acquire+A.release+B.acquire` is dropped.
fn has_freed_every_lock(model: &Model) -> bool {
    model.is_idle()
}

/// A2 moves only after A has moved, because the two are interchangeable until then. For example,
/// `B.acquire+A2.try` is dropped, because it is the same as `B.acquire+A.try`.
fn uses_a2_before_a(list: &List, next: &Move) -> bool {
    next.who == A2 && !list.has(|step| step.who == A)
}

/// A second lock can only expose state that a client keeps for the locks that it holds. It is
/// therefore acquired at most once, directly after an acquire, and while A holds the main lock in a
/// list that uses only exclusive mode. For example, `B.acquire+A.acquire.other` is dropped.
///
/// After that, no client requests a lock, so `A.acquire+A.acquire.other+B.wait` is dropped too.
fn is_unrelated_to_second_lock(list: &List, model: &Model, next: &Move) -> bool {
    let has_second_lock = list.has(|step| step.name == Name::Other);
    if next.name == Name::Other && next.verb == Verb::Acquire {
        let follows_acquire = list.0.last().is_some_and(|last| last.verb == Verb::Acquire);
        let follows_grant = follows_acquire && model.holds(A, Name::Lock);
        has_second_lock || !follows_grant || list.mode() != Mode::Exclusive
    } else {
        has_second_lock && next.verb.requests_lock()
    }
}

/// A refusal must be followed by a release, or by an acquire or a wait of the refused process,
/// because only those show the state that it has left. For example, `A.acquire+B.try+A2.wait` is
/// dropped.
fn ignores_refusal(last: &Move, next: &Move) -> bool {
    let was_refused = matches!(last.verb, Verb::Try | Verb::Timeout);
    let shows_refusal = match next.verb {
        Verb::Release => true,
        Verb::Acquire | Verb::Wait => next.who.worker() == last.who.worker(),
        _ => false,
    };
    was_refused && !shows_refusal
}

/// A try never directly follows a wait, because a try does not enter the queue behind the waiter.
/// For example, `A.acquire+B.wait+A2.try` is dropped.
fn tries_behind_waiter(last: &Move, next: &Move) -> bool {
    last.verb == Verb::Wait && next.verb == Verb::Try
}

/// Whether the list tests something that no other case does. A list of one move never does.
fn is_distinct(list: &List) -> bool {
    let [.., _, last] = list.0[..] else {
        return false;
    };

    // Unless a list has a move that B could not make, A and B differ only in that the ending uses A
    // again. Of two lists with A and B swapped, the one that ends with A is kept. For example,
    // `A.acquire+B.timeout` is dropped in favour of `B.acquire+A.timeout`.
    let singles_out_a = |m: &Move| m.who == A2 || m.name == Name::Other || m.verb.is_fault();
    let equals_swapped_list = last.who == B && !list.has(singles_out_a);

    // A list does not end with an exclusive `B.try`, because every ending begins with a rival's
    // try.
    let repeats_ending = last.who == B && last.verb == Verb::Try && last.mode == Mode::Exclusive;

    // A list does not end with an interruption, as `A.acquire+A.outage` does. Without a later move,
    // it only repeats a fault of the cases that disturb a single request.
    let is_unfinished = last.verb.is_interruption();

    // A long lease must meet a short one. For example, `A.acquire.long+A.release` is dropped.
    let wastes_long_lease = list.has(|step| step.is_long) && !has_unequal_leases(list);

    !(equals_swapped_list || repeats_ending || is_unfinished || wastes_long_lease)
}

/// Whether the list combines a long lease with a short one on the same lock. Only then does a long
/// lease matter: the short expiry can replace it, or a waiter may apply its own lease to the
/// holder.
fn has_unequal_leases(list: &List) -> bool {
    let [first, second, rest @ ..] = &list.0[..] else {
        return false;
    };

    // A waiter with a short lease meets a holder with a long one, as in `B.acquire.long+A.wait`.
    if first.is_long && second.verb == Verb::Wait {
        return rest.is_empty();
    }

    // Two holds have different leases, as in `A.acquire.long+A.acquire`. Only releases may follow.
    let changes_lease = first.is_long != second.is_long && second.verb == Verb::Acquire;
    changes_lease && second.name == Name::Lock && rest.iter().all(|step| step.verb == Verb::Release)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::collections::BTreeSet;
    use std::time::Duration;

    use fencepost_systems::system::Facts;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn lock(promise: fn(&mut Facts)) -> Lock {
        let mut facts = Facts::leased("test");
        (facts.shared, facts.semaphore, facts.reentrant) = (false, false, false);
        promise(&mut facts);
        let mut lock = Lock::of_service(facts, 1, None);
        (lock.clients, lock.renews, lock.takes_any_lease) = (2, true, true);
        lock.refusal = Some(Duration::from_millis(1));
        lock
    }

    fn names(lock: &Lock, length: usize) -> BTreeSet<String> {
        lists(lock, length).iter().map(List::to_string).collect()
    }

    #[test]
    fn the_lists_follow_from_the_promises() {
        let plain = names(&lock(|_| {}), LENGTH);
        assert!(plain.contains("A.acquire+A2.wait+A.kill"));
        assert!(plain.contains("B.acquire+A.timeout") && !plain.contains("A.acquire+B.timeout"));
        for name in [
            "A.outage+A.acquire",
            "A.acquire+A.outage+A2.acquire",
            "A.acquire+A.restart+A.acquire",
            "B.acquire.long+A.wait",
        ] {
            assert!(plain.contains(name), "{name}");
        }
        assert!(!plain.contains("A.acquire+A.outage"));
        let (reentry, dead_reader) = (
            "A.acquire.long+A.acquire",
            "A.acquire.shared+B.acquire.shared+A.kill",
        );
        assert!(!plain.contains(reentry) && !plain.contains(dead_reader));
        let reentrant = names(&lock(|f| f.reentrant = true), LENGTH);
        assert!(reentrant.contains(reentry) && reentrant.contains("A.acquire+A.acquire.long"));
        assert!(names(&lock(|f| f.shared = true), LENGTH).contains(dead_reader));
    }

    #[test]
    fn every_generated_name_spells_a_valid_list() {
        let all = lock(|f| (f.shared, f.semaphore, f.reentrant) = (true, true, true));
        let generated = lists(&all, LENGTH + 1);
        assert_eq!(names(&all, LENGTH + 1).len(), generated.len());
        for list in generated {
            assert_eq!(list.to_string().parse(), Ok(list.clone()));
            assert_eq!(list.validate(Some(&all)), Ok(()));
            assert!(list.actions(&all).len() >= list.0.len());
        }
    }

    #[test]
    fn an_invalid_list_names_its_first_impossible_move() {
        let plain = lock(|_| {});
        for (text, expected) in [
            (
                "A.release",
                "action 1 (A.release) cannot happen: A has no grant",
            ),
            (
                "A.acquire+B.acquire+B.kill",
                "action 2 (B.acquire) cannot happen: A holds",
            ),
            (
                "A.acquire+A.kill+A2.acquire",
                "action 3 (A2.acquire) cannot happen: A's process",
            ),
            ("A.acquire+A.acquire", "does not promise `reentrant`"),
            ("A.acquire+B.wait+B.release", "B is still waiting"),
            (
                "A.acquire+C.try",
                "action 2 (C.try) cannot happen: it must begin with",
            ),
            ("A.acquire.lnog", "does not take the option \"lnog\""),
            ("A.acquire+", "action 2 ()"),
        ] {
            let checked = text.parse().and_then(|l: List| l.validate(Some(&plain)));
            let error = checked.unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn any_list_is_either_refused_or_has_actions() {
        let all = lock(|f| (f.shared, f.semaphore, f.reentrant) = (true, true, true));
        let (moves, mut random) = (all_moves(), rand::rngs::StdRng::seed_from_u64(73));
        for _ in 0..200 {
            let mut list = List::default();
            for _ in 0..random.random_range(1..80) {
                list.0.push(*moves.choose(&mut random).unwrap());
                match list.validate(Some(&all)) {
                    Ok(()) => assert!(!list.actions(&all).is_empty()),
                    Err(invalid) => {
                        assert_eq!(invalid.number, list.0.len());
                        list.0.pop();
                    }
                }
            }
        }
    }
}
