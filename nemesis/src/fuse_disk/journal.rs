//! Remembers the creations, renames and removals that a power cut can still undo.
//!
//! It follows ext4's default journal. Changes become durable in their order, so only the last ones
//! can be lost. A commit makes them all durable. It happens after a few seconds, and at each sync
//! that has to store metadata.

use std::ffi::{CString, OsString};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fmt, fs, io};

use fuser::RenameFlags;

use super::inodes::Place;

/// A journal of this length commits by itself, because each change holds descriptors open.
pub(super) const LONGEST: usize = 200;

/// ext4 commits a change at most 5 s after it was made. The commit itself gets another second.
pub(super) const COMMIT_WITHIN: Duration = Duration::from_secs(6);

/// The changes that are not committed yet, in their order.
#[derive(Default)]
pub(super) struct Journal {
    pub changes: Vec<DirChange>,
    /// When the first of them was made.
    pub opened: Option<Instant>,
}

/// A name in a directory. It stays valid if the directory is renamed.
#[derive(Clone)]
pub(super) struct DirEntry {
    pub dir: Place,
    pub name: OsString,
}

impl DirEntry {
    pub(super) fn path(&self) -> PathBuf {
        self.dir.below(&self.name)
    }

    /// Calls `renameat2`, for which not every C library has a wrapper.
    pub(super) fn rename(&self, to: &DirEntry, flags: RenameFlags) -> io::Result<()> {
        let from = CString::new(self.path().as_os_str().as_encoded_bytes())?;
        let to = CString::new(to.path().as_os_str().as_encoded_bytes())?;
        let (call, here) = (libc::SYS_renameat2, libc::AT_FDCWD);
        // SAFETY: both strings outlive the call.
        let status =
            unsafe { libc::syscall(call, here, from.as_ptr(), here, to.as_ptr(), flags.bits()) };
        Ok(nix::errno::Errno::result(status).map(drop)?)
    }

    /// Brings a removed file back. Linux cannot link it again, so it is copied.
    fn restore(&self, removed: &Place) -> io::Result<()> {
        let old = removed.metadata()?;
        fs::copy(removed.path(), self.path())?;
        std::os::unix::fs::chown(self.path(), Some(old.uid()), Some(old.gid()))
    }
}

pub(super) enum DirChange {
    Creation(DirEntry),
    Removal(DirEntry, Place),
    Exchange(DirEntry, DirEntry),
    Rename {
        from: DirEntry,
        to: DirEntry,
        replaced: Option<Place>,
    },
}

impl DirChange {
    /// The file that has lost a name.
    pub(super) fn unlinked(&self) -> Option<fs::Metadata> {
        match self {
            DirChange::Removal(_, file) => file.metadata().ok(),
            DirChange::Rename { replaced, .. } => replaced.as_ref()?.metadata().ok(),
            DirChange::Creation(_) | DirChange::Exchange(..) => None,
        }
    }

    /// The inode of the file that this change has just renamed over another.
    pub(super) fn replacement(&self) -> Option<u64> {
        match self {
            DirChange::Rename {
                to,
                replaced: Some(_),
                ..
            } => Some(fs::symlink_metadata(to.path()).ok()?.ino()),
            _ => None,
        }
    }

    /// A copy cannot stand for a directory, a symbolic link or a file with other names.
    pub(super) fn can_be_undone(&self) -> bool {
        self.unlinked()
            .is_none_or(|old| old.is_file() && old.nlink() == 0)
    }

    /// Undoes this change. All later ones must have been undone.
    pub(super) fn undo(&self) -> io::Result<()> {
        match self {
            DirChange::Creation(new) => {
                fs::remove_dir(new.path()).or_else(|_| fs::remove_file(new.path()))
            }
            DirChange::Removal(entry, file) => entry.restore(file),
            DirChange::Exchange(one, other) => one.rename(other, RenameFlags::RENAME_EXCHANGE),
            DirChange::Rename { from, to, replaced } => {
                to.rename(from, RenameFlags::empty())?;
                replaced.iter().try_for_each(|file| to.restore(file))
            }
        }
    }
}

impl fmt::Display for DirChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (noun, entry) = match self {
            DirChange::Creation(entry) => ("creation", entry),
            DirChange::Removal(entry, _) => ("removal", entry),
            DirChange::Exchange(from, _) | DirChange::Rename { from, .. } => ("rename", from),
        };
        write!(f, "the {noun} of {}", entry.name.display())
    }
}
