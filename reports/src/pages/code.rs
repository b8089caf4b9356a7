//! Finds the commands and settings in a sentence, so that a page can show them as code.
//!
//! Fencepost's sentences put those in backticks. They also quote the user's lock names, client
//! names and errors, whose backticks are part of the text. Backticks therefore mean code only
//! around one of Fencepost's own terms, and are shown as they are everywhere else.

use crate::draw::svg::esc;

/// The first words of the commands and settings that Fencepost's sentences mention.
const TERMS: [&str; 19] = [
    "--case",
    "--check",
    "--env",
    "--faults",
    "--fenced",
    "--thorough",
    "asynchronous",
    "before-store-write",
    "durable",
    "ends_with_connection",
    "fencepost",
    "fifo",
    "finally",
    "granularity",
    "health_checks",
    "lock_delay",
    "reentrant",
    "synchronised_clocks",
    "waits",
];

/// A part of a sentence. Code does not include its backticks.
#[derive(Clone, Copy)]
pub(super) enum Span<'a> {
    Text(&'a str),
    Code(&'a str),
}

/// Splits a sentence that may quote the user's text.
pub(super) fn spans(sentence: &str) -> Vec<Span<'_>> {
    split(sentence, |quoted| {
        TERMS.contains(&quoted.split(' ').next().unwrap_or_default())
    })
}

fn split(mut rest: &str, is_code: impl Fn(&str) -> bool) -> Vec<Span<'_>> {
    let mut spans = Vec::new();
    while let Some((text, after)) = rest.split_once('`') {
        spans.push(Span::Text(text));
        match after.split_once('`') {
            Some((quoted, tail)) if is_code(quoted) => {
                spans.push(Span::Code(quoted));
                rest = tail;
            }
            _ => {
                spans.push(Span::Text("`"));
                rest = after;
            }
        }
    }
    spans.push(Span::Text(rest));
    spans
}

/// A sentence as HTML, with Fencepost's own terms as code.
pub(super) fn with_code(sentence: &str) -> String {
    html(spans(sentence))
}

/// A paragraph of the manual as HTML. It has none of the user's text, so all backticks mean code.
pub(super) fn manual_with_code(paragraph: &str) -> String {
    html(split(paragraph, |_| true))
}

/// A sentence without the backticks around Fencepost's own terms.
pub(super) fn without_code(sentence: &str) -> String {
    let texts = spans(sentence).into_iter();
    String::from_iter(texts.map(|(Span::Text(text) | Span::Code(text))| text))
}

fn html(spans: Vec<Span<'_>>) -> String {
    String::from_iter(spans.into_iter().map(|span| match span {
        Span::Text(text) => esc(text),
        Span::Code(code) => format!("<code>{}</code>", esc(code)),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backticks_in_a_name_stay_text() {
        for name in ["`shop`.`orders`", "`orders`", "a`b", "``"] {
            let sentence = format!("Lock {name} failed. Run `fencepost accept`.");

            let wanted = format!("Lock {name} failed. Run <code>fencepost accept</code>.");
            assert_eq!(with_code(&sentence), wanted);
        }
    }
}
