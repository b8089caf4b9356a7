//! Renders the HTML page of `fencepost selftest`, which shows whether the checks detect
//! deliberately planted bugs. Each row has the runs with one bug and those of the correct version,
//! with links to their reports.

use askama::Template;

use crate::ReportError;
use crate::pages::report::shown;

/// The result of one self-test case.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    Proven,
    Failed,
    /// The bug was missed, which does not fail this case.
    Missed,
    NotRun,
}

/// The row of one self-test case, as text.
pub struct Control {
    pub standing: Standing,
    pub ids: String,
    pub mistake: String,
    /// Why it is not proven.
    pub why: String,
    pub by: String,
    pub flagged: String,
    pub after: String,
    /// For the buggy and the correct version: how many runs had the right result, and their
    /// folders, relative to the page.
    pub runs: [(String, Vec<String>); 2],
}

#[derive(Template)]
#[template(path = "track_record.html")]
struct Page<'a> {
    headline: &'a str,
    figures: &'a [String],
    command: &'a str,
    day: &'a str,
    controls: Vec<Control>,
}

/// Renders the page as HTML, with the failed cases first.
///
/// # Errors
/// If the template cannot be rendered.
pub fn page(
    headline: &str,
    figures: &[String],
    command: &str,
    day: &str,
    mut controls: Vec<Control>,
) -> Result<String, ReportError> {
    controls.sort_by_key(|control| control.standing != Standing::Failed);
    let page = Page {
        headline,
        figures,
        command,
        day,
        controls,
    };
    Ok(shown(page.render()?))
}
