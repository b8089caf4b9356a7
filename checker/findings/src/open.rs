//! Opens the results of a folder, whichever command has written it.

use std::path::Path;

use crate::results::{FINDINGS_FILE, RESULTS_FILE, Results};

impl Results {
    /// Reads the results in the folder of a test or a run, or returns `None` if `dir` is neither.
    /// A run that has saved no findings is checked again.
    ///
    /// # Errors
    /// If the results are malformed, or the run cannot be checked.
    pub fn open(dir: &Path) -> Result<Option<Results>, String> {
        let results = if dir.join(RESULTS_FILE).exists() {
            Results::read(dir).map_err(|e| e.to_string())?
        } else if dir.join(FINDINGS_FILE).exists() {
            Results::read_run(dir).map_err(|e| e.to_string())?
        } else if dir.join("run.json").exists() {
            crate::run::of_folder(dir).map_err(|e| format!("{}: {e}", dir.display()))?
        } else {
            return Ok(None);
        };
        Ok(Some(results))
    }
}
