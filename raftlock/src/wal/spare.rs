//! Prepares the next file (segment) of the write-ahead log in the background by filling it with
//! zeros, which makes later syncs faster.
//!
//! Log entries then overwrite blocks that the file already has, so a sync only has to flush the
//! disk. If a block is written for the first time, even a preallocated one, the sync must also
//! write the file system's journal, and takes about twice as long.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

const PIECE: usize = 256 << 10;
/// The pause between two pieces, which leaves time for the log's own syncs.
const PAUSE: Duration = Duration::from_millis(4);
/// The free disk space to leave. Preparing a future segment must not make current writes fail.
const LEFT: u64 = 4 << 20;

/// The next segment file, which is ready or being prepared.
#[derive(Debug)]
pub(crate) struct Spare {
    path: PathBuf,
    making: Mutex<Option<Making>>,
    /// How many bytes of disk space to leave free.
    left: u64,
    /// Set to cancel the preparation.
    over: Arc<AtomicBool>,
}

#[derive(Debug)]
struct Making {
    size: u64,
    thread: JoinHandle<io::Result<()>>,
}

impl Spare {
    /// Starts without a spare file. One left by an earlier process is deleted, because it may be
    /// incomplete.
    pub(crate) fn new(path: PathBuf) -> io::Result<Self> {
        remove(&path)?;
        Ok(Spare {
            path,
            making: Mutex::default(),
            left: LEFT,
            over: Arc::default(),
        })
    }

    /// Starts preparing a file of `size` zero bytes, unless there already is one.
    pub(crate) fn prepare(&self, size: u64) {
        let mut making = self.making();
        if making.is_some() {
            return;
        }
        let (path, left, over) = (self.path.clone(), self.left, Arc::clone(&self.over));
        let make = move || {
            let slowly = |file: &File| {
                // Sync each piece. One large sync at the end would delay the log's syncs.
                file.sync_data()?;
                if free(file)? < left {
                    return Err(io::Error::from(io::ErrorKind::StorageFull));
                }
                std::thread::sleep(PAUSE);
                match over.load(Ordering::Relaxed) {
                    true => Err(io::Error::from(io::ErrorKind::Interrupted)),
                    false => Ok(()),
                }
            };
            let made = File::create(&path).and_then(|file| zeros(&file, 0..size, slowly));
            if let Err(error) = &made {
                // The disk may be full, so free the space.
                let _ = remove(&path);
                if error.kind() != io::ErrorKind::Interrupted {
                    tracing::warn!(%error, "cannot preallocate the next log segment; this node will stop when its log runs out of space");
                }
            }
            made
        };
        let thread = std::thread::Builder::new().name("raftlock-spare".to_owned());
        // If the thread cannot start, the next segment is created on demand.
        *making = thread
            .spawn(make)
            .ok()
            .map(|thread| Making { size, thread });
    }

    /// Waits until the file is ready, and renames it to `target`. Returns false if there is no
    /// usable file.
    pub(crate) fn take(&self, target: &Path, size: u64) -> io::Result<bool> {
        let Some(made) = self.making().take() else {
            return Ok(false);
        };
        if !matches!(made.thread.join(), Ok(Ok(()))) || made.size != size {
            return Ok(false);
        }
        fs::rename(&self.path, target)?;
        Ok(true)
    }

    fn making(&self) -> MutexGuard<'_, Option<Making>> {
        self.making.lock()
    }
}

impl Drop for Spare {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        if let Some(making) = self.making().take() {
            let _ = making.thread.join();
            let _ = remove(&self.path);
        }
    }
}

/// Durably writes zeros to these offsets. `between` is called after each piece, and can abort by
/// returning an error.
pub(crate) fn zeros(
    file: &File,
    offsets: Range<u64>,
    between: impl Fn(&File) -> io::Result<()>,
) -> io::Result<()> {
    let piece = vec![0; PIECE];
    let mut at = offsets.start;
    while at < offsets.end {
        let length = piece.len().min((offsets.end - at) as usize);
        file.write_all_at(&piece[..length], at)?;
        at += length as u64;
        between(file)?;
    }
    file.sync_all()
}

/// The free space on the file's disk, in bytes.
fn free(file: &File) -> io::Result<u64> {
    // SAFETY: all zeros are a valid statvfs.
    let mut disk: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the descriptor is open and `disk` valid for the length of the call.
    match unsafe { libc::fstatvfs(file.as_raw_fd(), &mut disk) } {
        0 => Ok(disk.f_bavail.saturating_mul(disk.f_frsize)),
        _ => Err(io::Error::last_os_error()),
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    const SIZE: u64 = (PIECE * 2 + 100) as u64;

    #[test]
    fn a_file_of_zeros_is_ready_when_it_is_wanted() {
        let dir = tempfile::tempdir().unwrap();
        let (spare, target) = (dir.path().join("spare"), dir.path().join("log"));
        fs::write(&spare, "left by another").unwrap();
        let stock = Spare::new(spare.clone()).unwrap();
        assert!(!stock.take(&target, SIZE).unwrap() && !target.exists());
        stock.prepare(SIZE);
        assert!(stock.take(&target, SIZE).unwrap());
        assert_eq!(fs::read(&target).unwrap(), vec![0; SIZE as usize]);
        stock.prepare(SIZE);
        assert!(!stock.take(&target, SIZE + 1).unwrap(), "of another size");
        stock.prepare(SIZE);
        drop(stock);
        assert!(!spare.exists(), "nobody works in the directory any more");
    }

    #[test]
    fn the_last_of_the_disk_is_left_to_others() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("spare");
        let mut stock = Spare::new(path.clone()).unwrap();
        stock.left = u64::MAX;
        stock.prepare(SIZE);
        assert!(!stock.take(&dir.path().join("log"), SIZE).unwrap());
        assert!(!path.exists(), "what was begun is given back");
    }

    #[test]
    fn where_none_can_be_made_there_is_none() {
        let dir = tempfile::tempdir().unwrap();
        let stock = Spare::new(dir.path().join("gone/spare")).unwrap();
        stock.prepare(SIZE);
        assert!(!stock.take(&dir.path().join("log"), SIZE).unwrap());
    }
}
