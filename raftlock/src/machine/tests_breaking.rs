//! Tests locks that an administrator revokes.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use super::tests::{Rig, token};
use super::*;

fn break_lock(rig: &mut Rig, name: &str, token: Option<Token>) -> Reply {
    rig.run(Op::BreakLock(Break {
        name: Name::from(name),
        token,
        by: Arc::from("ann"),
    }))
}

#[test]
fn a_broken_lock_goes_to_the_next_under_a_higher_token() {
    let mut rig = Rig::new(&[1, 2]);
    let ask = Acquire {
        owner: Some(Arc::from("job 7")),
        ..rig.ask(1, "a", Mode::Exclusive, 0)
    };
    let again = Acquire {
        request: ask.request + 500,
        ..ask.clone()
    };
    let held = token(rig.run(Op::Acquire(ask.clone())));
    assert_eq!(token(rig.run(Op::Acquire(again.clone()))), held);
    let other = token(rig.take(1, "b", Mode::Exclusive, 0));
    rig.take(2, "a", Mode::Exclusive, 9000);
    rig.effects.clear();
    assert_eq!(
        break_lock(&mut rig, "a", Some(held + 100)),
        Reply::Broken { grants: 0 }
    );
    assert_eq!(break_lock(&mut rig, "a", None), Reply::Broken { grants: 1 });
    let told = &rig.effects[0];
    let expected = Effect::Broken {
        session: 1,
        name: Name::from("a"),
        token: held,
        who: Who {
            client: Arc::from("t"),
            owner: Some(Arc::from("job 7")),
        },
        by: Arc::from("ann"),
    };
    assert_eq!(*told, expected);
    let next = rig.woken();
    assert!(next[0].0 == 2 && next[0].1 > held, "{next:?}");
    assert!(!rig.machine.token_is_current("a", held));
    assert!(
        rig.machine.token_is_current("b", other),
        "the session lives on with its other lock"
    );
    // Neither a retried acquire nor a release has any effect on the revoked grant.
    for ask in [ask, again] {
        assert_eq!(rig.run(Op::Acquire(ask)), Reply::Refused(Refusal::Broken));
    }
    assert_eq!(rig.give(1, "a", held), Reply::Refused(Refusal::NotHeld));
    assert!(rig.machine.token_is_current("a", next[0].1));
    assert_eq!(rig.machine.counts().held, 2);
    let image = Machine::from_bytes(&rig.machine.to_bytes().unwrap()).unwrap();
    assert_eq!(image.session(1), rig.machine.session(1));
}

#[test]
fn a_grant_that_is_not_remembered_any_more_is_refused_too() {
    let mut rig = Rig::new(&[1]);
    let ask = rig.ask(1, "a", Mode::Exclusive, 0);
    let held = token(rig.run(Op::Acquire(ask.clone())));
    for _ in 0..200 {
        let other = token(rig.take(1, "b", Mode::Exclusive, 0));
        rig.give(1, "b", other);
    }
    break_lock(&mut rig, "a", Some(held));
    assert_eq!(rig.run(Op::Acquire(ask)), Reply::Refused(Refusal::Broken));
}

#[test]
fn one_reader_may_be_taken_from_among_them() {
    let mut rig = Rig::new(&[1, 2]);
    let one = token(rig.take(1, "a", Mode::Shared, 0));
    let two = token(rig.take(2, "a", Mode::Shared, 0));
    break_lock(&mut rig, "a", Some(one));
    assert!(!rig.machine.token_is_current("a", one) && rig.machine.token_is_current("a", two));
    break_lock(&mut rig, "a", None);
    assert!(rig.machine.lock("a").is_none());
    assert_eq!(break_lock(&mut rig, "a", None), Reply::Broken { grants: 0 });
}

#[test]
fn the_lock_delay_keeps_a_broken_lock_back() {
    for whole_session in [false, true] {
        let mut rig = Rig::new(&[1, 2]);
        let ask = Acquire {
            delay_ms: 500,
            ..rig.ask(1, "a", Mode::Exclusive, 0)
        };
        let held = token(rig.run(Op::Acquire(ask)));
        if whole_session {
            let by = Arc::from("ann");
            let ended = rig.run(Op::BreakSession { session: 1, by });
            assert_eq!(ended, Reply::Ended { released: 1 });
            assert!(rig.machine.session(1).is_none());
        } else {
            break_lock(&mut rig, "a", None);
        }
        let delayed = Reply::Refused(Refusal::Delayed);
        assert_eq!(rig.take(2, "a", Mode::Exclusive, 0), delayed);
        rig.run(Op::EndDelay { token: held });
        assert!(token(rig.take(2, "a", Mode::Exclusive, 0)) > held);
    }
}
