//! Generates test cases by enumerating every valid list of moves up to a maximum length, as
//! CrashMonkey does for file systems. A move is one step of one client, such as `A.acquire`.
//!
//! A list is skipped if it equals another list with clients A and B swapped, or if its moves cannot
//! affect each other.

use fencepost_history::Mode;

use super::action::Name;
use super::actor::Actor::{A, A2, B};
use super::list::{List, Move, PLAYERS, Verb};
use super::lock::Lock;
use super::model::Model;

/// The maximum number of moves in a generated list. `--thorough` allows one more.
pub(super) const LENGTH: usize = 3;

/// The lists of at most `length` moves that this lock can run, shortest first.
pub(super) fn lists(lock: &Lock, length: usize) -> Vec<List> {
    let (moves, mut found) = (all_moves(), Vec::new());
    let mut level = vec![(List::default(), Model::default())];
    for _ in 0..length {
        let mut longer = Vec::new();
        for (list, model) in &level {
            for next in moves.iter().filter(|next| can_matter(list, model, next)) {
                let mut needs = model.needs(next).into_iter();
                let mut after = model.clone();
                if needs.all(|need| lock.lacks(need).is_none()) && after.apply(*next, lock).is_ok()
                {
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

fn all_moves() -> Vec<Move> {
    let mut moves = Vec::new();
    for who in PLAYERS {
        // An operator's move has a named case, whose ending already shows what follows from it.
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
            // A request for a held second lock would only repeat the same move on the first lock.
            if matches!(verb, Verb::Acquire | Verb::Release) && who != B {
                let name = Name::Other;
                moves.push(Move { name, ..plain });
            }
        }
    }
    moves
}

/// Whether the state that `list` leaves can affect the move `next`.
fn can_matter(list: &List, model: &Model, next: &Move) -> bool {
    let is_refusal = |step: &Move| matches!(step.verb, Verb::Try | Verb::Timeout);
    let Some(last) = list.0.last() else {
        return next.name == Name::Lock && next.who != A2;
    };
    if last.verb.is_interruption() {
        return shows_interruption(list, last, next);
    }
    if next.verb.is_interruption() {
        return list.0.len() == 1 && last.verb == Verb::Acquire && !last.is_long;
    }
    // One call shows what an outage has done to a client that held nothing.
    if list.0[0].verb == Verb::Outage {
        return false;
    }
    // Every case's ending already tests a lock that has become free.
    if model.is_idle() {
        return false;
    }
    // A and A2 are interchangeable until one of them has moved.
    let is_mirror = next.who == A2 && !list.has(|step| step.who == A);
    // A second lock can only expose state that a client keeps for the locks that it holds.
    let has_other = list.has(|step| step.name == Name::Other);
    let is_unrelated = if next.name == Name::Other && next.verb == Verb::Acquire {
        let follows_grant = last.verb == Verb::Acquire && model.holds(A, Name::Lock);
        has_other || !follows_grant || list.mode() != Mode::Exclusive
    } else {
        has_other && next.verb.requests_lock()
    };
    // State left by a refusal shows in a release, or in the same process's next request.
    let is_futile = is_refusal(last)
        && match next.verb {
            Verb::Release => false,
            Verb::Acquire | Verb::Wait => next.who.worker() != last.who.worker(),
            _ => true,
        };
    // Behind a waiter, only a wait enters the queue.
    let skips_queue = last.verb == Verb::Wait && next.verb == Verb::Try;
    !(is_mirror || is_unrelated || is_futile || skips_queue)
}

/// Whether the move `next` can reveal what the outage or restart `last` has done to A's process.
fn shows_interruption(list: &List, last: &Move, next: &Move) -> bool {
    let is_plain = next.name == Name::Lock && !next.is_long;
    // A second caller shares the state of the process, unless that is new or has held nothing.
    let has_shared_state = last.verb == Verb::Outage && list.0[0] != *last && list.0[0].who == A;
    let is_affected = next.who == A || (next.who == A2 && has_shared_state);
    let is_brief = match next.verb {
        Verb::Acquire | Verb::Try => next.mode == list.mode(),
        verb => verb == Verb::Release,
    };
    is_plain && is_affected && is_brief
}

/// Whether the list tests something that no other case does.
fn is_distinct(list: &List) -> bool {
    let [.., _, last] = list.0[..] else {
        return false;
    };
    // A and B differ only in that the ending uses A again.
    let singles_out_a = |m: &Move| m.who == A2 || m.name == Name::Other || m.verb.is_fault();
    let is_mirror = last.who == B && !list.has(singles_out_a);
    // Every ending begins with a rival's try.
    let is_probe = last.who == B && last.verb == Verb::Try && last.mode == Mode::Exclusive;
    // Without a later move, the request cases have the same faults.
    let is_unfinished = last.verb.is_interruption();
    let has_idle_lease = list.has(|step| step.is_long) && !has_unequal_leases(list);
    !(is_mirror || is_probe || is_unfinished || has_idle_lease)
}

/// Whether the list combines a long lease with a short one on the same lock. Only then does a long
/// lease matter: the short expiry can replace it, or a waiter may apply its own lease to the
/// holder.
fn has_unequal_leases(list: &List) -> bool {
    let [first, second, rest @ ..] = &list.0[..] else {
        return false;
    };
    if first.is_long && second.verb == Verb::Wait {
        return rest.is_empty();
    }
    let follows = first.is_long != second.is_long && second.verb == Verb::Acquire;
    follows && second.name == Name::Lock && rest.iter().all(|step| step.verb == Verb::Release)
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
