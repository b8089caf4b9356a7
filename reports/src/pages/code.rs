//! Shows the commands and names in a sentence as code in HTML.

use crate::draw::svg::esc;

/// Escapes a text, and turns the parts between its backticks into code.
pub(super) fn with_code(text: &str) -> String {
    if !text.matches('`').count().is_multiple_of(2) {
        return esc(text);
    }
    let part = |(nth, part): (usize, &str)| match nth % 2 {
        0 => esc(part),
        _ => format!("<code>{}</code>", esc(part)),
    };
    text.split('`').enumerate().map(part).collect()
}
