//! The few file operations the log needs, as traits, so that a simulated disk can lose unsynced
//! writes.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use tokio_util::sync::CancellationToken;

use super::spare::{Spare, zeros};

/// A node's data directory.
pub trait Dir: Send + Sync {
    /// Names of the files, sorted.
    fn list(&self) -> io::Result<Vec<String>>;
    /// Reads a whole file.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    /// Opens a file for writing. A new file is filled with `size` zero bytes. Its directory entry
    /// is durable on return.
    fn open(&self, name: &str, size: u64) -> io::Result<Box<dyn LogFile>>;
    /// Atomically and durably replaces a file's content.
    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()>;
    /// Returns true for a simulated disk, which must only be used from the simulation's thread.
    fn simulated(&self) -> bool {
        false
    }
    /// Durably removes a file. A missing file is not an error.
    fn remove(&self, name: &str) -> io::Result<()>;
}

/// Reads a small JSON file, or returns `None` if it is missing. A parse error includes the file
/// name.
pub fn read_json<T: DeserializeOwned>(dir: &dyn Dir, name: &str) -> io::Result<Option<T>> {
    match dir.read(name) {
        Ok(bytes) => serde_json::from_slice(&bytes)
            .map(Some)
            .map_err(|error| io::Error::other(format!("{name}: {error}"))),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// A file being written.
pub trait LogFile: Send {
    /// Writes at an offset; durable only after [`LogFile::sync`].
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;
    /// Makes all earlier writes durable.
    fn sync(&mut self) -> io::Result<()>;
}

/// A directory on the real disk.
#[derive(Debug, Clone)]
pub struct RealDir {
    path: PathBuf,
    spare: Arc<Spare>,
    lock: Arc<Lock>,
}

#[derive(Debug)]
struct Lock {
    file: File,
    freed: CancellationToken,
}

impl Drop for Lock {
    /// Unlocks explicitly. Closing is not enough, because a child that another thread is spawning
    /// shares the file until its exec.
    fn drop(&mut self) {
        let _ = self.file.unlock();
        self.freed.cancel();
    }
}

impl RealDir {
    /// Opens a directory, creating it with owner-only permissions if needed. It stays locked until
    /// this value and its clones are dropped, because two replicas on one directory would corrupt
    /// it.
    pub fn open(path: &Path) -> io::Result<Self> {
        DirBuilder::new().recursive(true).mode(0o700).create(path)?;
        let file = File::create(path.join("LOCK"))?;
        if file.try_lock().is_err() {
            return Err(io::Error::other(
                "another replica is using this directory; stop it, or use another",
            ));
        }
        let freed = CancellationToken::new();
        let lock = Arc::new(Lock { file, freed });
        Ok(RealDir {
            path: path.to_owned(),
            spare: Arc::new(Spare::new(path.join("spare"))?),
            lock,
        })
    }

    /// A token that is cancelled once the directory is unlocked and can be opened again.
    pub(crate) fn freed(&self) -> CancellationToken {
        self.lock.freed.clone()
    }

    fn sync_names(&self) -> io::Result<()> {
        File::open(&self.path)?.sync_all()
    }
}

impl Dir for RealDir {
    fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(&self.path)? {
            let entry = entry?;
            if entry.file_type()?.is_file()
                && let Ok(name) = entry.file_name().into_string()
            {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path.join(name))
    }

    fn open(&self, name: &str, size: u64) -> io::Result<Box<dyn LogFile>> {
        let path = self.path.join(name);
        if size > 0 && !path.try_exists()? && !self.spare.take(&path, size)? {
            zeros(&File::create(&path)?, 0..size, |_| Ok(()))?;
        }
        let file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&path)?;
        // The file is shorter if a crash interrupted the zero fill.
        let length = file.metadata()?.len();
        if length < size {
            zeros(&file, length..size, |_| Ok(()))?;
        }
        self.sync_names()?;
        if size > 0 {
            self.spare.prepare(size);
        }
        Ok(Box::new(RealFile { file }))
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let temporary = self.path.join(format!("{name}.new"));
        let file = File::create(&temporary)?;
        file.write_all_at(bytes, 0)?;
        file.sync_all()?;
        fs::rename(&temporary, self.path.join(name))?;
        self.sync_names()
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        match fs::remove_file(self.path.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            Err(_) => Ok(()),
            // Sync each removal. If only the later of two removals persisted, the log would have a
            // gap.
            Ok(()) => self.sync_names(),
        }
    }
}

struct RealFile {
    file: File,
}

impl LogFile for RealFile {
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn the_last_user_frees_the_directory_though_a_child_has_its_file() {
        let path = tempfile::tempdir().unwrap();
        let dir = RealDir::open(path.path()).unwrap();
        let _as_after_a_fork = dir.lock.file.try_clone().unwrap();
        let (freed, last) = (dir.freed(), dir.clone());
        drop(dir);
        assert!(!freed.is_cancelled());
        drop(last);
        assert!(freed.is_cancelled());
        RealDir::open(path.path()).unwrap();
    }
}
