//! Renders the HTML page of `fencepost selftest`, which shows whether the checks detect
//! deliberately planted bugs. Each row has the runs with one bug and those of the correct version,
//! with links to their reports.

use askama::Template;

use crate::ReportError;
use crate::pages::report::{CSS, shown};

/// A row, in words.
pub struct Control {
    /// `None`: this machine cannot run it.
    pub proven: Option<bool>,
    pub ids: String,
    pub mistake: String,
    /// Why it is not proven.
    pub why: String,
    pub by: String,
    pub flagged: String,
    pub after: String,
    /// With the mistake and without it: how many came out right, and their folders, relative to
    /// the page's.
    pub runs: [(String, Vec<String>); 2],
}

#[derive(Template)]
#[template(path = "track_record.html")]
struct Page<'a> {
    css: &'static str,
    headline: &'a str,
    command: &'a str,
    day: &'a str,
    controls: Vec<Control>,
}

/// The page as HTML, with what failed on top.
///
/// # Errors
/// When the template cannot be filled in.
pub fn page(
    headline: &str,
    command: &str,
    day: &str,
    mut controls: Vec<Control>,
) -> Result<String, ReportError> {
    controls.sort_by_key(|control| control.proven != Some(false));
    let page = Page {
        css: CSS,
        headline,
        command,
        day,
        controls,
    };
    Ok(shown(page.render()?))
}
