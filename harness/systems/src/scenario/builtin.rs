//! The scenarios in `scenarios/`, embedded in the binary.

/// The name and text of each built-in scenario, sorted by name.
const BUILTIN: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/scenarios.rs"));

pub fn builtin(name: &str) -> Option<&'static str> {
    BUILTIN
        .iter()
        .find(|(n, _)| *n == name)
        .map(|(_, text)| *text)
}

pub fn builtins() -> impl Iterator<Item = (&'static str, &'static str)> {
    BUILTIN.iter().copied()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::scenario::parse;

    #[test]
    fn every_built_in_scenario_parses_and_says_what_it_shows() {
        assert!(builtin("kleppmann-pause").is_some());
        for (name, text) in builtins() {
            let s =
                parse(&format!("scenarios/{name}.toml"), text).unwrap_or_else(|e| panic!("{e}"));
            assert_eq!(s.name, name);
            assert!(s.about.len() > 20, "{name} says what it shows");
            assert!(!s.source.is_empty(), "{name} cites its source");
        }
    }

    #[test]
    fn locks_are_held_and_probed_across_every_server_fault() {
        for (name, text) in builtins() {
            let s = parse(name, text).unwrap();
            let mut faults = s.faults.iter().flat_map(|plan| plan.faults());
            let hits_server = faults.any(|(_, targets)| targets.0.iter().any(|t| t.is_node()));
            assert!(!hits_server || s.load.held || s.story.election, "{name}");
        }
    }
}
