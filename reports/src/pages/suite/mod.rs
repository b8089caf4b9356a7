//! The outputs of `fencepost test`.

mod text;

use std::path::Path;

pub use self::text::text;
use crate::error::ReportError;
pub use crate::read::suite::*;

/// Writes `test.json` into the folder of a test.
///
/// # Errors
/// If a file cannot be written.
pub fn write(dir: &Path, results: &Results) -> Result<(), ReportError> {
    let path = dir.join(RESULTS_FILE);
    let json = serde_json::to_vec_pretty(results).map_err(std::io::Error::from);
    json.and_then(|json| std::fs::write(&path, json))
        .map_err(|source| ReportError::Write { path, source })
}
