//! Saves rendered reports to disk, such as the `report.html`, `summary.md` and `junit.xml` of a
//! run.

use std::path::Path;

use fencepost_findings::file::write_whole;

use super::{junit, report, summary};
use crate::ReportError;
use crate::read::Run;

/// Writes the three reports of a run into its folder.
pub(crate) fn write_run(folder: &Path, run: &Run) -> Result<(), ReportError> {
    write(folder, "report.html", &report::page(run)?)?;
    write(folder, "summary.md", &summary::of_run(run))?;
    write(folder, "junit.xml", &junit::of_run(run)?)
}

pub(crate) fn write(folder: &Path, name: &str, text: &str) -> Result<(), ReportError> {
    let path = folder.join(name);
    write_whole(&path, text).map_err(|source| ReportError::Write { path, source })
}
