//! Reads or writes a JSON file of a result.

use std::path::Path;

use fencepost_history::saved;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::ReportError;
use crate::file::write_whole;

pub fn read<T: DeserializeOwned>(path: &Path) -> Result<T, ReportError> {
    let text = saved::read(path).map_err(|source| ReportError::Read {
        path: path.into(),
        source,
    })?;
    serde_json::from_slice(&text).map_err(|e| ReportError::Malformed {
        path: path.into(),
        line: e.line() as u64,
        reason: e.to_string(),
    })
}

pub fn write(path: &Path, value: &impl Serialize) -> Result<(), ReportError> {
    let json = serde_json::to_vec_pretty(value).map_err(std::io::Error::from);
    json.and_then(|json| write_whole(path, json))
        .map_err(|source| ReportError::Write {
            path: path.into(),
            source,
        })
}
