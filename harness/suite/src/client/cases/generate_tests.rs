#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::time::Duration;

use fencepost_systems::system::Facts;
use rand::SeedableRng;
use rand::rngs::StdRng;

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

fn lock_with_everything() -> Lock {
    lock(|f| (f.shared, f.semaphore, f.reentrant) = (true, true, true))
}

fn names(lists: &[List]) -> BTreeSet<String> {
    lists.iter().map(List::to_string).collect()
}

#[track_caller]
fn assert_has(lists: &[List], wanted: &[&str]) {
    let names = names(lists);
    for name in wanted {
        assert!(names.contains(*name), "{name} is not in {names:#?}");
    }
}

#[test]
fn lists_follow_from_the_promises() {
    let reentries = ["A.acquire.long+A.acquire", "A.acquire+A.acquire.long"];
    let dead_reader = "A.acquire.shared+B.acquire.shared+A.kill";

    let plain = lists(&lock(|_| {}), LENGTH);
    assert_has(
        &plain,
        &["A.acquire+A2.wait+A.kill", "B.acquire.long+A.wait"],
    );
    assert!(!names(&plain).contains(reentries[0]) && !names(&plain).contains(dead_reader));

    assert_has(&lists(&lock(|f| f.reentrant = true), LENGTH), &reentries);
    assert_has(&lists(&lock(|f| f.shared = true), LENGTH), &[dead_reader]);

    let cancelled = "B.acquire+A.cancel";
    assert!(!names(&plain).contains(cancelled));
    assert_has(
        &lists(&lock(|f| f.cancellable = true), LENGTH),
        &[cancelled],
    );
}

#[test]
fn no_list_repeats_another_with_its_clients_swapped() {
    let plain = names(&lists(&lock(|_| {}), LENGTH));

    assert!(plain.contains("B.acquire+A.timeout") && !plain.contains("A.acquire+B.timeout"));
    assert!(plain.contains("A.acquire+A.kill") && !plain.contains("B.acquire+B.kill"));
}

#[test]
fn each_event_is_followed_by_the_calls_that_can_show_it() {
    assert_has(
        &sequels(&lock(|_| {})),
        &[
            "A.outage+A.acquire",
            "A.acquire+A.outage+A2.acquire",
            "A.acquire+A.restart+A.acquire",
            "A.acquire+B.takeover+A.try.unreleased",
            "A.acquire+A.pause+A2.acquire+A.release",
            "A.acquire+A.release+B.acquire+B.kill",
            "A.acquire+B.takeover+B.kill",
        ],
    );
}

#[test]
fn every_history_leaves_the_lock_free() {
    let histories = histories(&lock(|_| {}));

    assert_has(&histories, &["A.acquire+A.release", "B.acquire+B.release"]);
    assert!((histories.iter()).all(|list| list.can_precede(crate::lock::Operation::Acquire)));
}

#[test]
fn every_generated_name_spells_a_valid_list() {
    let all = lock_with_everything();
    let mut generated = lists(&all, LENGTH + 1);
    assert_eq!(names(&generated).len(), generated.len());

    generated.extend(sequels(&all));
    for list in generated {
        assert_eq!(list.to_string().parse(), Ok(list.clone()));
        assert_eq!(list.validate(Some(&all)), Ok(()));
        assert!(list.actions(&all).len() >= list.0.len());
    }
}

#[test]
fn random_lists_are_valid_and_follow_their_seed() {
    let all = lock_with_everything();
    let of_seed = |seed| {
        let mut rng = StdRng::seed_from_u64(seed);
        Vec::from_iter((0..50).map(|_| random(&all, &mut rng)))
    };

    assert_eq!(of_seed(1), of_seed(1));
    assert_ne!(of_seed(1), of_seed(2));
    for list in of_seed(3) {
        assert_eq!(list.validate(Some(&all)), Ok(()));
        for shorter in shortened(&list, &all) {
            assert!(!shorter.actions(&all).is_empty());
        }
    }
}

#[test]
fn no_rival_is_given_a_free_lock_between_two_moves() {
    let all = lock_with_everything();
    let probes = |text: &str| {
        let actions = text.parse::<List>().unwrap().actions(&all);
        actions.contains(&crate::lock::Action::Probe)
    };

    assert!(probes("A.acquire+A.acquire.other+A.release.other"));
    assert!(!probes("A.acquire.other+A.release.other+A.acquire"));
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
        ("B.acquire+B.kill+B.acquire", "B has been killed"),
        ("B.acquire+A.try.unreleased", "A has lost no grant"),
        ("A.acquire+A.takeover", "only B can take"),
        ("A.renew", "A has no grant to renew"),
        ("A.acquire+A.acquire", "does not promise `reentrant`"),
        ("A.acquire+B.wait+B.release", "B is still waiting"),
        (
            "A.acquire+D.try",
            "action 2 (D.try) cannot happen: it must begin with",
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
    let all = lock_with_everything();
    let moves = [lock_moves(), client_moves()].concat();
    let mut random = StdRng::seed_from_u64(73);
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
