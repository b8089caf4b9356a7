//! Tests the options for reading a history: `--ignore`, `--map`, `--independent` and `--owner`.

use fencepost_checker::{CheckError, Intake, Options, Outcome, OwnerBy, Report, check_events};
use fencepost_history::{Event, EventType};

use super::notation::{event, events};

fn register(history: &[Event], intake: Intake) -> Result<Report, CheckError> {
    let options = Options {
        intake,
        ..Options::default()
    };
    check_events(history, "register", None, &options)
}

fn independent(history: &[Event]) -> Result<Report, CheckError> {
    let intake = Intake {
        independent: true,
        ..Intake::default()
    };
    register(history, intake)
}

/// Sequential operations, each given as its name, its argument and its result.
fn in_turn(ops: &[(&str, &str, &str)]) -> Vec<Event> {
    let mut all = Vec::new();
    for (n, (f, asked, told)) in (0..).zip(ops) {
        all.push(event(2 * n, 0, EventType::Invoke, f, asked));
        all.push(event(2 * n + 1, 0, EventType::Ok, f, told));
    }
    all
}

#[test]
fn ignored_operations_are_left_out_and_counted_whether_answered_or_not() {
    let history = events("0-1 ping, 2-3 write value=1, 4- ping");
    assert!(register(&history, Intake::default()).is_err());
    let intake = Intake {
        ignore: vec!["ping".into()],
        ..Intake::default()
    };
    let r = register(&history, intake).unwrap();
    let pings = r.unjudged.iter().find(|u| u.what.contains("`ping`"));
    assert_eq!((r.operations, pings.map(|u| u.count)), (1, Some(2)));
}

#[test]
fn a_mapped_operation_is_judged_as_what_it_stands_for() {
    for (value, violated) in [(1, 0), (2, 1)] {
        let history = events(&format!("0-1 write value=1, 2-3 get value={value}"));
        let intake = Intake {
            map: vec![("get".into(), "read".into())],
            ..Intake::default()
        };
        assert_eq!(register(&history, intake).unwrap().violated, violated);
    }
}

#[test]
fn an_independent_value_is_a_pair_or_a_map_of_key_and_value() {
    let history = in_turn(&[
        ("write", r#"["x",1]"#, "null"),
        ("write", r#"{"key":"y","value":2}"#, "null"),
        ("read", r#"{"key":"x"}"#, r#"{"key":"x","value":1}"#),
        ("read", r#"["y",null]"#, r#"["y",1]"#),
    ]);
    let r = independent(&history).unwrap();
    assert_eq!(r.holding, ["x"]);
    assert!(matches!(r.outcome, Outcome::Violated(why) if why.key.as_deref() == Some("y")));
}

#[test]
fn any_other_independent_value_is_malformed() {
    for value in [
        "null",
        "1",
        "[1]",
        "[1,2,3]",
        r#"{"value":1}"#,
        r#"{"key":1,"value":2,"more":3}"#,
    ] {
        let refused = independent(&in_turn(&[("write", value, "null")])).unwrap_err();
        assert!(
            refused.to_string().contains("[key, value]"),
            "{value}: {refused}"
        );
    }
}

#[test]
fn pairs_whose_few_firsts_repeat_are_pointed_out_as_keys() {
    for (writes, firsts, key, noted) in [
        (3, 2, None, true),
        (2, 2, None, false),
        (3, 2, Some("k"), false),
        (70, 64, None, true),
        (70, 65, None, false),
    ] {
        let values: Vec<_> = (0..writes)
            .map(|n| format!("[{},{n}]", n.min(firsts - 1)))
            .collect();
        let ops: Vec<_> = values
            .iter()
            .rev()
            .map(|v| ("write", v.as_str(), "null"))
            .collect();
        let mut history = in_turn(&ops);
        for e in &mut history {
            e.key = key.map(Into::into);
        }
        let notes = register(&history, Intake::default()).unwrap().notes;
        assert_eq!(
            notes.len(),
            usize::from(noted),
            "{writes}, {firsts}: {notes:?}"
        );
        let count = format!("with {firsts} different firsts");
        assert!(
            notes
                .iter()
                .all(|n| n.contains(&count) && n.contains("--independent"))
        );
    }
}

#[test]
fn the_owner_is_the_process_or_a_member_of_any_other_name() {
    assert_eq!("process".parse(), Ok(OwnerBy::Process));
    assert_eq!("session".parse(), Ok(OwnerBy::Member("session".into())));
}
