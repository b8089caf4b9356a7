//! Reads a JSON file that `fencepost test` wrote.

use std::path::Path;

use serde::de::DeserializeOwned;

use crate::error::ReportError;

pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<T, ReportError> {
    let text = std::fs::read(path).map_err(|source| ReportError::Read {
        path: path.into(),
        source,
    })?;
    serde_json::from_slice(&text).map_err(|e| ReportError::Malformed {
        path: path.into(),
        line: e.line() as u64,
        reason: e.to_string(),
    })
}
