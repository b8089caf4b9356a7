//! Tests the checker's library API, as a user's own tests would call it.

mod custom_models;
mod locks;

#[test]
fn the_turmoil_example_has_at_most_40_lines() {
    let mut blocks = include_str!("../../../README.md").split("```");
    let example = blocks.find(|block| block.contains("turmoil::Builder"));
    let code = example.unwrap().strip_prefix("rust\n").unwrap();
    assert!(code.lines().count() <= 40);
}
