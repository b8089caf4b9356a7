#![allow(clippy::unwrap_used)]
//! Tests that docs/reference/scenario.md lists every scenario key with its real default, and that
//! the page's example is a valid scenario.

use std::collections::BTreeMap;

use serde_json::Value;

use super::Scenario;

const DOC: &str = include_str!("../../../../docs/reference/scenario.md");

/// The documented default of each key, from the page's tables.
fn documented() -> BTreeMap<String, Value> {
    let table = DOC
        .split("## Keys")
        .nth(1)
        .unwrap()
        .split("## Fault plans")
        .next()
        .unwrap();
    let rows = table.lines().filter(|l| l.starts_with("| `"));
    rows.map(|row| {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let key = cells[1].trim_matches('`').to_owned();
        let default = cells[3].trim_matches('`');
        (
            key,
            serde_json::from_str(default).unwrap_or_else(|e| panic!("{row}: {e}")),
        )
    })
    .collect()
}

/// The default of each key in the code. A free-form table counts as one key.
fn leaves() -> BTreeMap<String, Value> {
    let Value::Object(top) = serde_json::to_value(Scenario::default()).unwrap() else {
        panic!()
    };
    // These keys are not serialised while they have their defaults.
    let default = Scenario::default();
    let mut all = BTreeMap::from([
        ("take_turns".to_owned(), Value::from(default.take_turns)),
        ("audited".to_owned(), default.audited.into()),
        ("situations".to_owned(), Value::Array(Vec::new())),
        ("untested".to_owned(), default.untested.into()),
        (
            "load.best_effort".to_owned(),
            default.load.best_effort.into(),
        ),
        ("store.system".to_owned(), Value::Null),
        ("load.long_names".to_owned(), default.load.long_names.into()),
    ]);
    for (key, value) in top {
        match value {
            Value::Object(inner) if !inner.is_empty() => {
                all.extend(inner.into_iter().map(|(k, v)| (format!("{key}.{k}"), v)));
            }
            value => drop(all.insert(key, value)),
        }
    }
    all
}

/// Compares two defaults. Durations are compared by value, not by spelling.
fn same(key: &str, a: &Value, b: &Value) -> bool {
    let span = |v: &Value| {
        v.as_str()?
            .parse::<fencepost_nemesis::schedule::Span>()
            .ok()
    };
    match (span(a), span(b)) {
        (Some(x), Some(y)) => format!("{x:?}") == format!("{y:?}"),
        _ => a == b || panic!("{key}: {a} is documented, {b} is true"),
    }
}

#[test]
fn every_key_is_documented_with_its_default() {
    let (doc, code) = (documented(), leaves());
    assert_eq!(
        doc.keys().collect::<Vec<_>>(),
        code.keys().collect::<Vec<_>>()
    );
    for (key, default) in &doc {
        assert!(
            same(key, default, &code[key]),
            "{key}: {default} is documented, {} is true",
            code[key]
        );
    }
}

#[test]
fn the_example_is_a_scenario() {
    let example: String = DOC
        .lines()
        .filter_map(|l| l.strip_prefix("    "))
        .flat_map(|l| [l, "\n"])
        .collect();
    let s = super::parse("example.toml", &example).unwrap();
    assert_eq!((s.faults.len(), s.story.lock.as_str()), (1, "story"));
}
