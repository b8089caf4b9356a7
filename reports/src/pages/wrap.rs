//! Wraps prose for a terminal.

use fencepost_history::printable;
use textwrap::{Options, WordSplitter};

/// Prose is wrapped at this width. Requests and commands are never wrapped.
pub(crate) const WIDTH: usize = 80;

/// Stands for a space at which no line may end.
const NO_BREAK: &str = "\u{a0}";

/// Wraps `text` at word boundaries after `label`, and indents the lines that follow. A command in
/// backticks stays on one line, and so does a time with its unit.
pub fn wrap(label: &str, text: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut rest = text.matches('`').count();
    let mut in_command = false;
    for word in text.split_whitespace() {
        let word = printable(word);
        let is_unit = matches!(word.trim_end_matches(['.', ',', ':']), "s" | "ms");
        match words.last_mut().filter(|_| in_command || is_unit) {
            Some(last) => *last += &format!(" {word}"),
            None => words.push(word.to_string()),
        }
        let backticks = word.matches('`').count();
        rest -= backticks;
        in_command = (in_command != (backticks % 2 == 1)) && rest > 0;
    }
    fill(label, words.iter().map(String::as_str))
}

/// Wraps between `words`, which may themselves contain spaces.
pub(crate) fn fill<'a>(label: &str, words: impl Iterator<Item = &'a str>) -> Vec<String> {
    let indent = label.len().min(label.len() - label.trim_start().len() + 2);
    let words: Vec<String> = words.map(|word| word.replace(' ', NO_BREAK)).collect();
    fill_indented(label, indent, &words.join(" "))
}

/// Wraps `text` in a column to the right of `label`.
pub fn wrap_column(label: &str, text: &str) -> Vec<String> {
    fill_indented(label, label.len(), &printable(text))
}

fn fill_indented(label: &str, indent: usize, text: &str) -> Vec<String> {
    if text.is_empty() {
        return vec![label.to_owned()];
    }

    let indent = " ".repeat(indent);
    let options = Options::new(WIDTH)
        .initial_indent(label)
        .subsequent_indent(&indent)
        .word_splitter(WordSplitter::NoHyphenation)
        .break_words(false);
    let lines = textwrap::wrap(text, options);
    lines
        .iter()
        .map(|line| line.replace(NO_BREAK, " "))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_in_backticks_is_not_broken() {
        let start = "x".repeat(62);
        let lines = wrap("Hint: ", &format!("{start} `fencepost check run` now"));
        assert_eq!(lines[1..], ["  `fencepost check run` now"]);
    }

    #[test]
    fn a_wide_character_takes_two_columns() {
        assert_eq!(wrap("", &"漢字 ".repeat(20)).len(), 2);
    }

    #[test]
    fn an_unpaired_backtick_does_not_stop_the_wrapping() {
        let lines = wrap("", &format!("`{}", "word ".repeat(20)));
        assert_eq!(lines.len(), 2, "{lines:?}");
    }
}
