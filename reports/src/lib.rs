//! Reports of a run folder: `report.html`, `summary.md`, `junit.xml`.
//!
//! Everything here is computed from the files of a run folder
//! (docs/reference/history-format.md), so that a report can be made again, anywhere.
//!
//! The code has four stages, and each uses only the earlier ones: `read`, `explain`, `draw` and
//! `pages`.

#![warn(unreachable_pub)]

mod draw;
mod error;
mod explain;
mod pages;
mod read;
pub mod words;

use std::path::Path;

pub use self::error::ReportError;
pub use self::explain::headline::Lines;
pub use self::explain::{headline, risk};
use self::pages::files::write;
use self::pages::matrix;
pub use self::pages::{
    junit, picture, review, riskmap, shelf, suite, summary, terminal, track_record,
};
pub use self::read::Pass;
pub use self::read::batch::{limits, row};
pub use self::read::scan::outage::{Outage, Outages};

/// Writes `report.html`, `summary.md` and `junit.xml` into the run folder
/// `folder`, from its `run.json`, `history.jsonl`, `store.jsonl`, `verdict.json`
/// and `latency.json`.
///
/// A file that is missing or torn is said so in the report and is no error. Returns what all three
/// say first.
///
/// # Errors
/// Only when `folder` cannot be read at all, or a report cannot be written.
pub fn render(folder: &Path) -> Result<Lines, ReportError> {
    render_after(folder, Pass::default())
}

/// [`render`] after [`Pass::judge`], once its verdict is written: what that has read is not read
/// again.
///
/// # Errors
/// As [`render`].
pub fn render_after(folder: &Path, pass: Pass) -> Result<Lines, ReportError> {
    Ok(terminal::Digest::render(folder, pass)?.headline)
}

/// What the reports of a run folder say first; nothing is written.
///
/// # Errors
/// Only when `folder` cannot be read at all.
pub fn headline(folder: &Path, pass: Pass) -> Result<Lines, ReportError> {
    Ok(Lines::of(&read::Run::load(folder, pass)?))
}

/// Writes `matrix.html` beside the `matrix.json` of `folder`: services × faults,
/// each cell linked to its run's report.
///
/// # Errors
/// When `matrix.json` is missing or malformed, or the page cannot be written.
pub fn render_matrix(folder: &Path) -> Result<(), ReportError> {
    let path = folder.join("matrix.json");
    let text = std::fs::read_to_string(&path).map_err(|source| ReportError::Read {
        path: path.clone(),
        source,
    })?;
    let matrix = serde_json::from_str(&text).map_err(|e| ReportError::Malformed {
        path,
        line: e.line() as u64,
        reason: e.to_string(),
    })?;
    write(folder, "matrix.html", &matrix::page(&matrix)?)
}
