//! Reports of a run folder: `report.html`, `summary.md`, `junit.xml`.
//!
//! Everything here is computed from the files of a run folder
//! (docs/reference/history-format.md), so that a report can be made again, anywhere.
//!
//! The code has four stages, and each uses only the earlier ones: `read`, `explain`, `draw` and
//! `pages`.

#![warn(unreachable_pub)]

mod draw;
mod explain;
mod pages;
mod read;
pub mod words;

use std::path::Path;

pub use fencepost_findings::ReportError;

pub use self::explain::batch_row::row_of;
pub use self::explain::headline::Lines;
pub use self::explain::suite::server_logs::is_frame;
pub use self::explain::{headline, risk, whose_store};
use self::pages::files::write;
use self::pages::matrix;
pub use self::pages::{
    junit, markdown, picture, review, riskmap, shelf, suite, terminal, track_record,
};
pub use self::read::Pass;
pub use self::read::batch::{limits, row, thresholds};
pub use self::read::metadata::worker_command;
pub use self::read::rate::Rate;
pub use self::read::scan::outage::{Outage, Outages};
pub use self::read::upgrade::stored_rows;

/// Writes `report.html`, `summary.md` and `junit.xml` into the run folder `folder`, from its
/// `run.json`, `history.jsonl`, `store.jsonl`, `verdict.json` and `latency.json`.
///
/// A missing or truncated file is noted in the report, and is not an error. Returns the headline.
///
/// # Errors
/// If `folder` cannot be read at all, or a report cannot be written.
pub fn render(folder: &Path) -> Result<Lines, ReportError> {
    render_after(folder, Pass::default())
}

/// Like [`render`], but reuses what [`Pass::judge`] has read. The verdict must be written first.
///
/// # Errors
/// As [`render`].
pub fn render_after(folder: &Path, pass: Pass) -> Result<Lines, ReportError> {
    Ok(terminal::Digest::render(folder, pass)?.headline)
}

/// Returns the headline of a run folder's reports, without writing anything.
///
/// # Errors
/// If `folder` cannot be read at all.
pub fn headline(folder: &Path, pass: Pass) -> Result<Lines, ReportError> {
    Ok(Lines::of(&read::Run::load(folder, pass)?))
}

/// Writes `matrix.html` beside the `matrix.json` in `folder`. It is a table of services and faults,
/// in which each cell links to its run's report.
///
/// # Errors
/// If `matrix.json` is missing or malformed, or the page cannot be written.
pub fn render_matrix(folder: &Path) -> Result<(), ReportError> {
    let path = folder.join("matrix.json");
    let text = fencepost_history::saved::read_text(&path).map_err(|source| ReportError::Read {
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
