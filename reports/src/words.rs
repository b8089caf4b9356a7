//! Formats durations, counts, lists and outcomes for the text of reports, such as `2.35 s`,
//! `12,345` and `a, b and c`.

use std::borrow::Cow;
use std::sync::LazyLock;

use fencepost_checker::checks::plural;
pub use fencepost_checker::checks::seconds;
use fencepost_checker::verdict::Outcome;
use regex_lite::Regex;

/// Formats a duration in a suitable unit: `40 ms`, `2.35 s`.
pub fn span(ns: i64) -> String {
    match ns {
        ..1_000_000 => format!("{} µs", ns / 1_000),
        1_000_000..1_000_000_000 => format!("{} ms", ns / 1_000_000),
        _ => format!("{:.2} s", ns as f64 / 1e9),
    }
}

/// Formats a rounded duration for a sentence: `2.5 s`, `40 ms`.
pub fn about(ns: i64) -> String {
    match ns {
        120_000_000_000.. => format!("{:.0} min", ns as f64 / 60e9),
        10_000_000_000.. => format!("{:.0} s", ns as f64 / 1e9),
        1_000_000_000.. => format!("{:.1} s", ns as f64 / 1e9),
        _ => span(ns),
    }
}

/// Milliseconds with about three digits: `0.52 ms`.
pub fn ms(value: f64) -> String {
    match value {
        v if v < 1.0 => format!("{v:.2} ms"),
        v if v < 100.0 => format!("{v:.1} ms"),
        v => format!("{} ms", count(v.round() as u64)),
    }
}

/// A rate with about three digits.
pub fn rate(value: f64) -> String {
    if value < 100.0 && value.fract() != 0.0 {
        format!("{value:.1}")
    } else {
        count(value.round() as u64)
    }
}

/// Formats a number with thousands separators: `12,345`.
pub fn count(n: u64) -> String {
    let digits = n.to_string();
    let mut out = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// Truncates `text` to `most` characters, and marks the cut with an ellipsis.
pub fn clip(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{} …", &text[..end]),
        None => text.to_string(),
    }
}

/// A lock name in quotes, shortened if it is long.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", clip(&without_padding(name), 40))
}

/// Removes the zeros with which a run pads the names of some of its locks, so that `L000000007`
/// reads `L7`.
pub(crate) fn without_padding(text: &str) -> Cow<'_, str> {
    static PADDED: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"\bL0{8,}([1-9][0-9]*)\b").expect("invariant: the pattern is valid")
    });
    PADDED.replace_all(text, "L$1")
}

/// `once` or `3 times`.
pub(crate) fn times(n: u64) -> String {
    match n {
        0 | 1 => "once".into(),
        _ => format!("{} times", count(n)),
    }
}

/// Formats a fault's targets for a sentence: `worker 0, server 2`.
pub fn targets(names: &[String]) -> String {
    plainly(&names.join(", "))
}

/// Replaces `worker:0` with `worker 0` and `node:0` with `server 0`, and removes the padding of
/// generated lock names.
pub(crate) fn plainly(text: &str) -> String {
    without_padding(text)
        .replace("worker:", "worker ")
        .replace("node:", "server ")
}

/// A count with its noun: `1 check`, `2 checks`.
pub fn of(n: usize, thing: &str) -> String {
    plural(n as u64, thing)
}

/// How good an outcome is, for its mark and colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tone {
    Good,
    Bad,
    Unsure,
    Plain,
}

impl Tone {
    pub fn class(self) -> &'static str {
        match self {
            Tone::Good => "good",
            Tone::Bad => "bad",
            Tone::Unsure => "unsure",
            Tone::Plain => "plain",
        }
    }

    pub fn mark(self) -> &'static str {
        match self {
            Tone::Good => "✓",
            Tone::Bad => "✗",
            Tone::Unsure => "?",
            Tone::Plain => "●",
        }
    }
}

/// An outcome in a few words, and its tone. `None` means that the run has not been checked.
pub(crate) fn outcome_of(outcome: Option<Outcome>) -> (&'static str, Tone) {
    match outcome {
        Some(Outcome::AsExpected) => ("As expected", Tone::Good),
        Some(Outcome::Violated) => ("Violated unexpectedly", Tone::Bad),
        Some(Outcome::Malformed) => ("The history is malformed", Tone::Bad),
        Some(Outcome::HarnessFailure) => ("The harness failed", Tone::Bad),
        Some(Outcome::Interrupted) => ("Interrupted", Tone::Unsure),
        Some(Outcome::FaultNotApplied) => ("A fault did not take effect", Tone::Unsure),
        Some(Outcome::NotSeen) => ("An expected violation was not seen", Tone::Bad),
        Some(Outcome::Unknown) => ("Inconclusive", Tone::Unsure),
        None => ("Not checked yet", Tone::Unsure),
    }
}

/// Joins items as `a`, `a and b` or `a, b and c`.
pub fn list(items: &[&str]) -> String {
    match items {
        [] => String::new(),
        [one] => (*one).to_string(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Breaks a line that is wider than `width`, at spaces if possible. The later lines start with
/// `indent`.
pub(crate) fn fold(line: &str, width: usize, indent: &str) -> Vec<String> {
    let options = textwrap::Options::new(width.max(2 * indent.len() + 2))
        .subsequent_indent(indent)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    let lines = textwrap::wrap(line, options);
    lines.into_iter().map(String::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_read_well() {
        assert_eq!(count(0), "0");
        assert_eq!(count(999), "999");
        assert_eq!(count(1_234_567), "1,234,567");
        assert_eq!(span(40_000_000), "40 ms");
        assert_eq!(ms(0.5), "0.50 ms");
        assert_eq!(list(&["a", "b", "c"]), "a, b and c");
    }
}
