//! Renders the `summary.md` of `fencepost test`.

use std::path::Path;

use askama::Template;
use fencepost_history::printable;

use crate::ReportError;
use crate::explain::likely_fix::likely_fix;
use crate::explain::suite::findings::{self, Finding};
use crate::explain::suite::remarks;
use crate::pages::summary::md;
use crate::read::metadata::shell_line;
use crate::read::suite::Results;

#[derive(Template)]
#[template(path = "test.md", escape = "none")]
struct Summary<'a> {
    dir: &'a Path,
    results: &'a Results,
    findings: Vec<Finding<'a>>,
}

pub(super) fn summary(dir: &Path, results: &Results) -> Result<String, ReportError> {
    let findings = findings::findings(results);
    let summary = Summary {
        dir,
        results,
        findings,
    };
    Ok(summary.render()?)
}

/// One line of an indented code block. Unlike a fenced block, no text can end it.
fn code(line: &str) -> String {
    format!("    {}", printable(line).replace('\n', "\\n"))
}

/// Our own sentences put promises and file names in backticks, which become code.
fn with_code(text: &str) -> String {
    let is_name = |part: &str| {
        part.chars()
            .all(|c| c.is_ascii_alphanumeric() || "_-".contains(c))
    };
    let part = |(nth, part): (usize, &str)| match nth % 2 {
        1 if is_name(part) && !part.is_empty() => format!("`{part}`"),
        _ => md(part),
    };
    text.split('`').enumerate().map(part).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_a_plain_name_in_backticks_becomes_code() {
        let text = "promise `ends_with_connection`, not `<b>`";
        let wanted = "promise `ends_with_connection`, not &lt;b&gt;";
        assert_eq!(super::with_code(text), wanted);
    }
}
