//! Finds the rows of a trace that only repeat an earlier row, such as the rounds of a polling loop.
//! The loops of several clients may be interleaved in any order.

use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

use super::aliases::Aliases;

/// The fewest rounds that are folded. Two rows with different tokens may show the bug, as when a
/// re-entry replaces its token.
const LEAST_ROUNDS: usize = 3;

/// Numbers that state the outcome of a request, and are seldom a time or a counter.
const OUTCOMES: [&str; 6] = ["0", "200", "404", "409", "412", "423"];

static NUMBER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\b\d+(?:\.\d+)?").expect("invariant: the pattern is valid"));

pub(super) struct Entry {
    /// Everything that the row shows, with aliases for its tokens.
    pub text: String,
    /// No loop reaches across this row, unless the previous such row was the same.
    pub is_milestone: bool,
}

/// Removes timestamps, counters and revisions.
pub(super) fn without_numbers(text: &str) -> String {
    let kept = |found: &Captures<'_>| {
        OUTCOMES
            .into_iter()
            .find(|n| *n == &found[0])
            .unwrap_or("#")
    };
    NUMBER.replace_all(text, kept).into()
}

/// For each entry in a loop, the position of its counterpart in the loop's first round. Rounds may
/// differ in tokens that no entry outside a loop has.
pub(super) fn first_rounds(entries: &[Entry]) -> Vec<Option<usize>> {
    let loosely = entries.iter().zip(repeats(entries, &HashSet::new()));
    let outside = loosely.filter(|(_, first)| first.is_none());
    let tokens = outside.flat_map(|(entry, _)| Aliases::found_in(&entry.text));
    repeats(entries, &tokens.collect())
}

fn repeats(entries: &[Entry], significant: &HashSet<&str>) -> Vec<Option<usize>> {
    let (mut seen, mut milestone) = (HashMap::new(), String::new());
    let (mut firsts, mut rounds) = (Vec::new(), vec![0; entries.len()]);
    for (position, entry) in entries.iter().enumerate() {
        let tokens = Aliases::found_in(&entry.text).into_iter();
        let ignored = tokens.filter(|token| !significant.contains(token));
        let shape = ignored.fold(entry.text.clone(), |text, token| {
            text.replace(token, "<id>")
        });
        if entry.is_milestone && shape != milestone {
            seen.clear();
            milestone.clone_from(&shape);
        }
        let first = *seen.entry(shape).or_insert(position);
        rounds[first] += 1;
        firsts.push(first);
    }
    let in_loop = |first: usize| (rounds[first] >= LEAST_ROUNDS).then_some(first);
    firsts.into_iter().map(in_loop).collect()
}
