//! The outputs of `fencepost test`.

mod html;
mod text;

use std::path::Path;

pub use self::text::{not_applicable, text};
use super::{junit, summary};
use crate::ReportError;
pub use crate::read::suite::*;

/// Writes `test.json` and the reports into the folder of a test.
///
/// # Errors
/// If a file cannot be written.
pub fn write(dir: &Path, results: &Results) -> Result<(), ReportError> {
    fencepost_findings::json::write(&dir.join(RESULTS_FILE), results)?;
    write_reports(dir, results)
}

/// Writes `summary.md`, `junit.xml` and `report.html` into the folder of a test, and the report of
/// a run into the case folder of each finding that has a history.
///
/// # Errors
/// If a file of the test's own folder cannot be written.
pub fn write_reports(dir: &Path, results: &Results) -> Result<(), ReportError> {
    super::files::write(dir, "summary.md", &summary::of_test(dir, results))?;
    super::files::write(dir, "junit.xml", &junit::of_test(dir, results)?)?;
    super::files::write(dir, "report.html", &html::page(dir, results)?)
}
