//! `thresholds.json`, in which a gate records what one of its runs measured for each threshold.
//! With it, the run's own folder shows the same result as the gate.

use std::path::Path;

use fencepost_findings::json;
use serde::{Deserialize, Serialize};

use super::limits::Measured;
use super::row::first;
use crate::ReportError;

const FILE: &str = "thresholds.json";

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Thresholds {
    pub measured: Vec<Measured>,
}

impl Thresholds {
    /// Reads the thresholds of the run in `folder`. A run outside a gate has none.
    ///
    /// # Errors
    /// If the file is unreadable or malformed.
    pub fn read(folder: &Path) -> Result<Thresholds, ReportError> {
        let path = folder.join(FILE);
        if !path.exists() {
            return Ok(Thresholds::default());
        }
        json::read(&path)
    }

    /// # Errors
    /// If the file cannot be written.
    pub fn write(&self, folder: &Path) -> Result<(), ReportError> {
        json::write(&folder.join(FILE), self)
    }

    /// The exit code of a run that would exit with `code` if it had no thresholds.
    pub fn exit_code(&self, code: u8) -> u8 {
        first(self.measured.iter().map(Measured::code).chain([code]))
    }

    /// A sentence that names the thresholds which the run did not meet, if there are any.
    pub fn missed(&self) -> Option<String> {
        let missed = Vec::from_iter(self.measured.iter().filter_map(Measured::complaint));
        let list = missed.join("; ");
        (!missed.is_empty()).then(|| format!("The run missed a threshold of its gate ({list})."))
    }
}
