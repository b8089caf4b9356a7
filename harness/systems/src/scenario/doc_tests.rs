#![allow(clippy::unwrap_used)]
//! Tests that the example in docs/reference/scenario.md is a valid scenario.

const DOC: &str = include_str!("../../../../docs/reference/scenario.md");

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
