//! Tests the step that pairs invocations with completions before a linearizability check. The
//! report must count unknown outcomes and skipped events, and an index that is out of range is an
//! error.

use fencepost_checker::{Engine, Options, check_events};
use fencepost_history::Process;

use super::notation::{events, report};

#[test]
fn unknown_outcomes_are_all_counted_and_kept_where_they_can_matter() {
    let r = report(
        Engine::Auto,
        "register",
        "0-1 write value=1, 2- write value=2, 3- read",
    );
    assert_eq!((r.answered, r.unknown, r.operations), (1, 2, 2));
}

#[test]
fn keys_at_which_everything_failed_are_counted_in_a_note() {
    let r = report(
        Engine::Auto,
        "mutex",
        "0-1 busy @x, 2-3 busy @y, 4-5 granted @z",
    );
    let note = "2 keys, at which every operation failed";
    assert!(r.notes.iter().any(|n| n.starts_with(note)), "{r:?}");
}

#[test]
fn events_of_named_processes_are_counted_as_not_judged() {
    let mut history = events("0-1 partition, 2-3 granted");
    for e in &mut history[..2] {
        e.process = Process::Named("nemesis".into());
    }
    let r = check_events(history, "mutex", None, &Options::default()).unwrap();
    let named = r
        .unjudged
        .iter()
        .find(|u| u.what.contains("named processes"));
    assert_eq!(named.map(|u| u.count), Some(2));
}

#[test]
fn the_two_highest_indexes_are_out_of_range() {
    for (below, refused) in [(0, true), (1, true), (2, false)] {
        let history = events(&format!("0-{} write value=1", u64::MAX - below));
        let said = check_events(history, "register", None, &Options::default());
        assert_eq!(said.is_err(), refused, "{said:?}");
    }
}
