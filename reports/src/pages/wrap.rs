//! Wraps prose for a terminal.

use fencepost_history::printable;

/// Prose is wrapped at this width. Requests and commands are never wrapped.
pub(crate) const WIDTH: usize = 80;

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
    fill_indented(label, indent, words)
}

/// Wraps `text` in a column to the right of `label`.
pub fn wrap_column(label: &str, text: &str) -> Vec<String> {
    fill_indented(label, label.len(), printable(text).split(' '))
}

fn fill_indented<'a>(
    label: &str,
    indent: usize,
    words: impl Iterator<Item = &'a str>,
) -> Vec<String> {
    let (mut lines, mut line, mut is_empty) = (Vec::new(), label.to_owned(), true);
    for word in words {
        if !is_empty && line.chars().count() + 1 + word.chars().count() > WIDTH {
            lines.push(std::mem::replace(&mut line, " ".repeat(indent)));
        } else if !is_empty {
            line.push(' ');
        }
        line.push_str(word);
        is_empty = false;
    }
    lines.push(line);
    lines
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
    fn an_unpaired_backtick_does_not_stop_the_wrapping() {
        let lines = wrap("", &format!("`{}", "word ".repeat(20)));
        assert_eq!(lines.len(), 2, "{lines:?}");
    }
}
