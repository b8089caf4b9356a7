//! Creates the folder in which a run saves its history, logs and reports, and gives the paths of
//! its files. It refuses a folder that already holds a run.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use fencepost_systems::outputs::{self, Claim, Occupied};
use thiserror::Error;

use super::logs::logs_in;

/// The files of a run besides `run.json`, its history, its logs and its reports.
const FILES: [&str; 6] = [
    "store.jsonl",
    "schedule.jsonl",
    "latency.json",
    "verdict.json",
    "findings.json",
    ".reserve",
];

#[derive(Debug, Error)]
pub enum FolderError {
    #[error("{path} already holds a run; name another folder with --out")]
    Taken { path: String },
    #[error("{path} is not empty; name another folder with --out")]
    NotEmpty { path: String },
    #[error("cannot create the run folder {path}: {cause}")]
    Create { path: String, cause: io::Error },
    #[error(transparent)]
    Occupied(#[from] Occupied),
}

/// Paths of a run's files (docs/reference/history-format.md).
#[derive(Clone, Debug)]
pub struct RunFolder {
    pub dir: PathBuf,
    _claim: Arc<Claim>,
}

impl RunFolder {
    /// Checks, without creating anything, that a run can be saved in `dir`.
    ///
    /// # Errors
    /// If it already holds a run, has a file that a run would replace, or cannot be created.
    pub fn check(dir: &Path) -> Result<(), FolderError> {
        let path = dir.display().to_string();
        if let Err(cause) = outputs::check_writable(dir) {
            return Err(FolderError::Create { path, cause });
        }
        if dir.join("run.json").exists() || dir.join("history.jsonl").exists() {
            return Err(FolderError::Taken { path });
        }

        outputs::check_files(dir, &outputs::REPORTS)?;
        outputs::check_files(dir, &FILES)?;
        logs_in(&dir.join("logs")).try_for_each(|log| outputs::check_absent(&log))?;
        Ok(())
    }

    /// Creates and claims the folder that `--out` names.
    ///
    /// # Errors
    /// If it is in use, already holds a run, has a file that a run would replace, or cannot be
    /// created.
    pub fn at(dir: &Path) -> Result<Self, FolderError> {
        let path = dir.display().to_string();
        let failed = |cause| FolderError::Create {
            path: path.clone(),
            cause,
        };
        fs::create_dir_all(dir).map_err(failed)?;
        let claim = outputs::claim(dir);
        Self::check(dir)?;
        let claim = claim?;
        fs::create_dir_all(dir.join("logs")).map_err(failed)?;
        Ok(RunFolder {
            dir: dir.canonicalize().map_err(failed)?,
            _claim: Arc::new(claim),
        })
    }

    /// Creates a new folder in `runs`, and points the link `latest` at it.
    ///
    /// # Errors
    /// As [`at`](Self::at). A failure to create the link is ignored.
    pub fn fresh(runs: &Path, name: &str, run_id: &str) -> Result<Self, FolderError> {
        let leaf = format!("{}-{run_id}", outputs::file_name(name));
        let folder = Self::at(&runs.join(&leaf))?;
        let staged = runs.join(format!(".latest-{run_id}"));
        let latest = runs.join("latest");
        if (latest.is_symlink() || !latest.exists())
            && std::os::unix::fs::symlink(&leaf, &staged).is_ok()
            && fs::rename(&staged, latest).is_err()
        {
            let _ = fs::remove_file(&staged);
        }
        Ok(folder)
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub fn log(&self, name: &str) -> PathBuf {
        self.dir.join("logs").join(format!("{name}.log"))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn latest_points_at_the_newest_run() {
        let dir = tempfile::tempdir().unwrap();
        for id in ["a1", "b2"] {
            let folder = RunFolder::fresh(dir.path(), "pause", id).unwrap();
            fs::write(folder.file("run.json"), "{}").unwrap();
        }
        let latest = fs::read_link(dir.path().join("latest")).unwrap();
        assert_eq!(latest, Path::new("pause-b2"));
        assert!(dir.path().join("latest/logs").is_dir());
    }

    #[test]
    fn a_folder_with_a_run_in_it_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let out = dir.path().join("out");
        let folder = RunFolder::at(&out).unwrap();
        fs::write(folder.file("history.jsonl"), "").unwrap();
        let error = RunFolder::at(&out).unwrap_err().to_string();
        assert!(error.contains("already holds a run"), "{error}");
    }
}
