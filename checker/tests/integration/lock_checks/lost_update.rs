//! Tests the `lost-update` check, which finds an acknowledged update that was lost, as when two
//! clients read the same value and both write over it. The tests cover which runs it applies to,
//! and which writes the final value may derive from. For example, a write of unknown outcome may
//! have taken effect, but a rejected one must not have.

use super::findings::{answer, tells, told_live};
use super::script::{Script, script, with};

const CHECK: &str = "lost-update";

/// The first and the last of five updates overwrite the same value.
fn forked(s: Script) -> Script {
    let updates = [
        ("1", "null"),
        ("2", "1"),
        ("3", "2"),
        ("4", "3"),
        ("5", "null"),
    ];
    let write = |s: Script, (v, prev)| s.wr(0, "a", 7, v, prev).ok(0);
    updates.into_iter().fold(s.grant(0, "a", 7), write)
}

fn updated() -> Script {
    script().grant(0, "a", 7).wr(0, "a", 7, "1", "null").ok(0)
}

#[test]
fn two_updates_from_one_value_are_told_with_their_fences() {
    let r = answer(&forked(script()), CHECK);
    assert!(tells(&r, "worker 0 has read null and writes with token 7"));
    assert_eq!((r.count, r.evidence), (1, vec![2, 3, 10, 11]));
}

#[test]
fn updates_are_demanded_of_one_holder_and_a_sound_store_during_the_run_as_after() {
    for (run, demanded) in [
        ("{}", true),
        (r#"{"mode":"semaphore","permits":1}"#, true),
        (r#"{"mode":"semaphore","permits":2}"#, false),
        (r#"{"store":{"faulted":true}}"#, false),
    ] {
        let s = forked(with(run));
        assert_eq!(answer(&s, CHECK).count, u64::from(demanded), "{run}");
        assert_eq!(told_live(&s, CHECK).is_some(), demanded, "{run}");
    }
}

#[test]
fn a_write_of_unknown_outcome_may_be_in_the_final_chain_and_a_refused_one_not() {
    let second = || updated().wr(0, "a", 7, "2", "1");
    let end = r#"{"value":"2","set":[]}"#;
    second().info(0).last(end).holds(CHECK);
    second().fail(0, "stale-fence").last(end).violates(CHECK);
}

#[test]
fn the_final_read_may_be_an_event_of_the_controller() {
    let end = |v: &str| updated().named("controller", "read", v);
    end(r#"{"final":true,"value":"1"}"#).holds(CHECK);
    end(r#"{"final":true,"value":null}"#).violates(CHECK);
}

#[test]
fn an_update_that_is_overwritten_and_missing_at_the_end_counts_once() {
    let s = script().grant(0, "a", 1).wr(0, "a", 1, "v1", "v0").ok(0);
    let s = s.wr(0, "a", 1, "v2", "v0").ok(0).last(r#"{"value":"v2"}"#);
    assert_eq!(answer(&s, CHECK).count, 1);
}
