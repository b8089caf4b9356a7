#![allow(clippy::unwrap_used)]
use std::time::Duration;

use fencepost_workloads::protocol::Acquire;

use super::*;
use crate::core::tests::{kind, settings};

fn clients(kinds: Vec<Kind>) -> Clients {
    let mut all = Clients::new(Arc::new(Settings {
        kinds,
        ..settings(1)
    }));
    all.unpark(0, u32::MAX);
    all
}

/// The first acquire of each of `n` cycles, and the locks that it acquires afterwards.
fn cycles(kinds: Vec<Kind>, n: usize) -> Vec<(Acquire, Vec<Arc<str>>)> {
    let mut all = clients(kinds);
    let locks: Vec<Arc<str>> = (0..4).map(lock_name).collect();
    let one = |n| {
        let arrival = Arrival {
            at: 0,
            lock: n as u32 % 4,
        };
        let Op::Acquire(asked) = all.cycle(0, arrival, &locks) else {
            panic!("a cycle begins with an acquire");
        };
        let mut more = all[0].more.clone();
        more.reverse();
        (asked, more)
    };
    (0..n).map(one).collect()
}

#[test]
fn cycles_are_of_each_kind_as_often_as_its_share_says() {
    let readers = Kind {
        share: 3.0,
        mode: Mode::Shared,
        ttl_ms: 200,
        wait: Duration::from_millis(7),
        ..kind()
    };
    let all = cycles(vec![readers.clone(), kind()], 1000);
    let shared = all.iter().filter(|(a, _)| a.mode == Mode::Shared);
    let leases = shared.clone().map(|(a, _)| (a.ttl_ms, a.wait_ms));
    assert!(leases.clone().all(|lease| lease == (Some(200), 7)));
    assert!((690..810).contains(&leases.count()));
    let first = |all: &[(Acquire, _)]| all.iter().map(|(a, _)| a.clone()).collect::<Vec<_>>();
    assert_eq!(first(&all), first(&cycles(vec![readers, kind()], 1000)));
}

#[test]
fn locks_that_are_held_together_are_different_and_in_order_where_it_is_kept() {
    let two = |ordered| Kind {
        holds: 2,
        takes: 2,
        ordered,
        ..kind()
    };
    let falls = |ordered| {
        let all = cycles(vec![two(ordered)], 100);
        let falls = all.iter().filter(|(first, more)| {
            let [again, second, last] = &more[..] else {
                panic!("two locks, each taken twice: {more:?}");
            };
            assert!(*again == first.key && second == last && *second != first.key);
            *second < first.key
        });
        falls.count()
    };
    assert_eq!(falls(true), 0);
    assert!(falls(false) > 20);
}

#[test]
fn a_keeper_stays_with_its_lock_and_a_prober_tries_the_others() {
    let mut all = Clients::new(Arc::new(Settings {
        held: true,
        ..settings(3)
    }));
    let slots = all.unpark(0, u32::MAX);
    let [.., keeper, prober] = slots[..] else {
        panic!("{slots:?}");
    };
    let granted = Answer::Granted(fencepost_workloads::protocol::Granted {
        owner: "a".into(),
        fence: None,
        negative_fence: None,
        ttl_ms: None,
        after: None,
    });
    all.story_cycle(keeper, 0).unwrap();
    assert_eq!(&*all[keeper].key, "held-0");
    assert_eq!(all.answered(keeper, &granted), Next::Work);
    assert_eq!(all.worked(keeper, all[keeper].process), Some(Next::Work));
    let mut probed = [0, 1].map(|_| {
        all.story_cycle(prober, 0).unwrap();
        all.answered(prober, &Answer::Fail("busy".into()));
        all[prober].key.to_string()
    });
    probed.sort();
    assert_eq!(probed, ["held-1", "held-2"]);
    all.end_terms(|_| true);
    let next = all.worked(keeper, all[keeper].process);
    assert!(matches!(next, Some(Next::Ask(Op::Release(_)))));
}
