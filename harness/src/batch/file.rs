//! The results file of a batch, which has its plan and the row of each finished run.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use fencepost_checker::verdict::Outcome;
use fencepost_history::saved;
use fencepost_reports::row::{Came, Planned, Row};
use fencepost_reports::stored_rows;
use serde::{Deserialize, Serialize};

use super::noise::Compared;

/// The contents of `ci.json` or `matrix.json`.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct File {
    pub format: u32,
    #[serde(default)]
    pub planned: Vec<Planned>,
    #[serde(deserialize_with = "stored_rows")]
    pub rows: Vec<Row>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub compared: Vec<Compared>,
    /// The earlier harness failures of each run that is being repeated.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub again: BTreeMap<String, Vec<String>>,
}

impl File {
    pub(super) fn left(&self) -> impl Iterator<Item = &Planned> {
        let is_done = |run: &Planned| self.rows.iter().any(|row| row.planned.run == run.run);
        self.planned.iter().filter(move |run| !is_done(run))
    }

    /// A row for each planned run. A batch that was killed then does not look as if it had passed.
    pub(super) fn rows_with_unfinished(&self) -> Vec<Row> {
        let unfinished = self.left().map(|planned| {
            let outcome = Came::Judged(Outcome::Interrupted);
            Row::new(planned, outcome, "this run did not finish")
        });
        self.rows.iter().cloned().chain(unfinished).collect()
    }
}

/// Reads the rows of a results file. A run that has not finished counts as interrupted.
///
/// # Errors
/// If the file cannot be read.
pub fn rows_of(path: &Path) -> Result<Vec<Row>, String> {
    let failed = |e: &dyn Display| format!("{}: {e}", path.display());
    let bytes = saved::read(path).map_err(|e| failed(&e))?;
    let file: File = serde_json::from_slice(&bytes).map_err(|e| failed(&e))?;
    Ok(file.rows_with_unfinished())
}
