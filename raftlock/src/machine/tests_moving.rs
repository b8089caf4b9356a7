#![allow(clippy::unwrap_used)]

use super::tests::Rig;
use super::*;
use crate::buckets::{BUCKETS, Bucket};
use crate::format::FORMAT;

/// A move of all buckets. The group numbers matter only to the map.
fn all(number: u64) -> Move {
    let buckets = (0..BUCKETS as Bucket).collect();
    Move {
        number,
        from: 0,
        to: 1,
        buckets,
    }
}

/// Applies the step twice, then restarts the replica from its snapshot.
fn step(rig: &mut Rig, step: Step) {
    rig.run(Op::Format(FORMAT));
    for _ in 0..2 {
        rig.run(Op::Move(Box::new(step.clone())));
    }
    let again = Machine::from_bytes(&rig.machine.to_bytes().unwrap()).unwrap();
    assert_eq!(again.counts(), rig.machine.counts());
    rig.machine = again;
}

fn carry(number: u64, from: &mut Rig, to: &mut Rig) {
    step(from, Step::Freeze(all(number)));
    while !to.machine.has_done(number) {
        let part = from.machine.part(&all(number), to.machine.unpacked());
        step(to, Step::Copy(part.unwrap()));
    }
}

fn token(reply: Reply) -> Token {
    match reply {
        Reply::Granted { token, .. } => token,
        other => panic!("{other:?}"),
    }
}

/// Takes a lock with a lock-delay and an owner.
fn hold(rig: &mut Rig, session: SessionId, name: &str) -> (Acquire, Token) {
    let ask = Acquire {
        request: 1,
        delay_ms: 50,
        owner: Some("me".into()),
        ..rig.ask(session, name, Mode::Exclusive, 0)
    };
    (ask.clone(), token(rig.run(Op::Acquire(ask))))
}

#[test]
fn a_grant_goes_along_and_a_waiter_is_told() {
    let (mut from, mut to) = (Rig::new(&[1, 2]), Rig::new(&[3]));
    from.index = 900;
    let (ask, held) = hold(&mut from, 1, "a");
    from.take(2, "a", Mode::Exclusive, 100);
    carry(1, &mut from, &mut to);
    assert!(matches!(
        from.effects.last(),
        Some(Effect::WaitMoved { session: 2, .. })
    ));
    assert_eq!(
        from.take(2, "b", Mode::Exclusive, 0),
        Reply::Refused(Refusal::Moving)
    );
    assert_eq!(
        to.take(3, "a", Mode::Exclusive, 0),
        Reply::Refused(Refusal::Busy)
    );
    assert_eq!(
        to.take(1, "b", Mode::Exclusive, 0),
        Reply::Refused(Refusal::Guest)
    );
    assert!(
        to.machine.sessions().all(|(id, _)| id == 3),
        "a guest has no timer"
    );
    let granted = |count| Reply::Granted { token: held, count };
    assert_eq!(to.run(Op::Acquire(ask.clone())), granted(1), "sent again");
    let again = Acquire {
        request: 2,
        epoch: Some(77),
        ..ask.clone()
    };
    assert_eq!(to.run(Op::Acquire(again)), granted(2));
    for remaining in [1, 0] {
        assert_eq!(to.give(1, "a", held), Reply::Released { remaining });
    }
    assert!(token(to.take(3, "a", Mode::Exclusive, 0)) > held);
    carry(2, &mut to, &mut from);
    step(&mut from, Step::Freeze(all(1)));
    assert_eq!(from.run(Op::Acquire(ask)), Reply::Refused(Refusal::NotHeld));
}

#[test]
fn many_grants_go_in_parts_through_a_third_group_and_home_again() {
    let (mut home, mut second, mut third) = (Rig::new(&[1]), Rig::new(&[]), Rig::new(&[]));
    for _ in 0..=2 * moving::PART {
        token(home.take(1, "a", Mode::Shared, 0));
    }
    let before = home.machine.clone();
    carry(1, &mut home, &mut second);
    carry(2, &mut second, &mut third);
    assert!(third.machine.guests().eq([(1, 1)]));
    carry(3, &mut third, &mut home);
    assert_eq!(home.machine.session(1), before.session(1));
    assert_eq!(home.machine.lock("a"), before.lock("a"));
}

#[test]
fn a_guest_ends_only_after_its_session() {
    let (mut home, mut other) = (Rig::new(&[1]), Rig::new(&[]));
    hold(&mut home, 1, "a");
    carry(1, &mut home, &mut other);
    assert!(!Machine::new().has_ended(1, 1), "a replica that is behind");
    step(&mut home, Step::Dismiss(vec![1]));
    assert!(!home.machine.has_ended(1, 1));
    home.run(Op::Close { session: 1 });
    assert!(home.machine.has_ended(1, 1));
    carry(2, &mut other, &mut home);
    assert!(home.machine.has_ended(1, 1), "its grant does not revive it");
    step(&mut home, Step::Dismiss(vec![1]));
    assert_eq!(home.machine.counts(), Counts::default());
}

#[test]
fn lock_delays_of_equal_tokens_both_move_and_end() {
    let (mut one, mut other) = (Rig::new(&[1]), Rig::new(&[2]));
    assert_eq!(hold(&mut one, 1, "a").1, hold(&mut other, 2, "b").1);
    carry(1, &mut one, &mut other);
    other.run(Op::Expire {
        session: 2,
        epoch: 0,
    });
    step(&mut other, Step::Dismiss(vec![1]));
    carry(2, &mut other, &mut one);
    for name in ["a", "b"] {
        assert_eq!(
            one.take(1, name, Mode::Exclusive, 0),
            Reply::Refused(Refusal::Delayed)
        );
    }
    for effect in std::mem::take(&mut one.effects) {
        if let Effect::Delayed { token, .. } = effect {
            one.run(Op::EndDelay { token });
        }
    }
    assert_eq!(one.machine.locks().count(), 0);
}

#[test]
fn a_backup_from_the_middle_of_a_move_has_each_lock_where_its_map_says() {
    let (mut from, mut to) = (Rig::new(&[1]), Rig::new(&[]));
    let (_, held) = hold(&mut from, 1, "a");
    let (unfrozen, empty) = (from.machine.clone(), to.machine.clone());
    carry(1, &mut from, &mut to);
    let (frozen, copied) = (from.machine, to.machine);
    for (giver, taker, keeper) in [
        (&frozen, &empty, 0),
        (&frozen, &copied, 0),
        (&unfrozen, &copied, 0),
        (&frozen, &copied, 1),
        (&unfrozen, &copied, 1),
    ] {
        let map = BucketMap {
            version: 1,
            groups: vec![keeper; BUCKETS],
        };
        for (group, mut machine) in [(0, giver.clone()), (1, taker.clone())] {
            machine.settle_moves(&map, group);
            assert!(machine.serves("a") && !machine.has_done(1));
            assert_eq!(machine.token_is_current("a", held), group == keeper);
        }
    }
}

#[test]
fn a_plan_is_carried_out_move_by_move_and_a_later_wish_counts() {
    let mut rig = Rig::new(&[]);
    let map = StoredMap::V1(Arc::new(BucketMap::even(1)));
    rig.run(Op::SetMap { expected: 0, map });
    step(
        &mut rig,
        Step::Plan((0..100).map(|bucket| (bucket, 1)).collect()),
    );
    step(&mut rig, Step::Plan([(0, 0)].into()));
    assert_eq!(rig.machine.buckets_to_move(), 100);
    let mut made = Vec::new();
    while let Some(now) = rig.machine.current_move().cloned() {
        made.push((now.from, now.to, now.buckets.len()));
        step(&mut rig, Step::HandOver(now.number));
    }
    assert_eq!(made, [(0, 1, 64), (1, 0, 1), (0, 1, 36)]);
    let map = rig.machine.map().unwrap();
    assert_eq!((map.version, map.kept_by(1)), (4, 99));
}
