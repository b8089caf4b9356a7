//! The checker as a library inside a user's tests.

mod custom_models;
mod locks;

#[test]
fn the_turmoil_example_has_at_most_40_lines() {
    let mut blocks = include_str!("../../../README.md").split("```");
    let example = blocks.find(|block| block.contains("turmoil::Builder"));
    let code = example.unwrap().strip_prefix("rust\n").unwrap();
    assert!(code.lines().count() <= 40);
}
