//! Opens what any command has saved as a list of rows: a gate, a matrix, or a single run or test.

use std::path::{Path, PathBuf};

use fencepost_findings::RESULTS_FILE;
use fencepost_reports::row::Row;

use super::{folder, rows_of, test};

pub(crate) struct Saved {
    /// The folder to which the name of each row is relative.
    pub folder: PathBuf,
    pub rows: Vec<Row>,
    /// Whether it is one run or test, which then has exactly one row.
    pub is_single: bool,
}

impl Saved {
    /// `path` is a folder, or the results file of a batch.
    pub(crate) fn open(path: &Path) -> Result<Saved, String> {
        if path.join(RESULTS_FILE).exists() {
            return test::alone(path).map(Saved::single);
        }
        if path.join("run.json").exists() {
            return folder::alone(path).map(Saved::single);
        }

        let file = match results_file(path) {
            Some(file) => file,
            None if path.is_file() => path.into(),
            None if path.is_dir() => {
                return Err(format!(
                    "{} is not the folder of a test, a run, a gate or a matrix",
                    path.display()
                ));
            }
            None => return Err(format!("{}: no such folder or file", path.display())),
        };
        Ok(Saved {
            rows: rows_of(&file)?,
            folder: file.parent().map(PathBuf::from).unwrap_or_default(),
            is_single: false,
        })
    }

    fn single(row: Row) -> Saved {
        Saved {
            folder: PathBuf::new(),
            rows: vec![row],
            is_single: true,
        }
    }
}

/// The results file in the folder of a gate or a matrix.
pub(crate) fn results_file(dir: &Path) -> Option<PathBuf> {
    let files = ["ci.json", "matrix.json"].map(|name| dir.join(name));
    files.into_iter().find(|file| file.exists())
}
