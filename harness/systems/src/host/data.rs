//! Populates, wipes and snapshots a node's data directory. All hosts share this code, and pass a
//! path by which this process can reach the directory.

use std::fs::Permissions;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown, symlink};
use std::path::Path;
use std::{fs, io};

use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use super::{DataFate, FileSpec, HostError};

/// Writes the files, creating their parent directories.
pub(super) fn write_files(dir: &Path, files: &[FileSpec]) -> Result<(), HostError> {
    for file in files {
        let path = dir.join(&file.path);
        let put = || {
            if let Some(parent) = path.parent() {
                fs::create_dir_all(parent)?;
            }
            fs::write(&path, &file.contents)
        };
        put().map_err(HostError::io(path.display()))?;
    }
    Ok(())
}

/// Keeps, wipes or restores a stopped node's data directory. `aside` is the folder of snapshots.
pub(super) fn apply(
    dir: &Path,
    aside: &Path,
    fate: &DataFate,
    files: &[FileSpec],
) -> Result<(), HostError> {
    match fate {
        DataFate::Kept => Ok(()),
        DataFate::Wiped => {
            empty(dir).map_err(HostError::io(dir.display()))?;
            write_files(dir, files)
        }
        DataFate::Snapshot(label) => {
            let from = aside.join(label);
            if !from.is_dir() {
                return Err(HostError::Unavailable {
                    what: format!("snapshot {label:?}"),
                    reason: "it was not taken".into(),
                    hint: "take the snapshot before restarting the node from it".into(),
                });
            }
            empty(dir).map_err(HostError::io(dir.display()))?;
            copy(&from, dir).map_err(HostError::io(from.display()))
        }
    }
}

/// Copies the directory into `aside`, replacing any earlier snapshot with this label.
pub(super) fn snapshot(dir: &Path, aside: &Path, label: &str) -> Result<(), HostError> {
    let to = aside.join(label);
    let take = || {
        if to.exists() {
            fs::remove_dir_all(&to)?;
        }
        fs::create_dir_all(&to)?;
        copy(dir, &to)
    };
    take().map_err(HostError::io(to.display()))
}

/// Changes the owner of the directory and everything in it.
pub(super) fn own(dir: &Path, (uid, gid): (u32, u32)) -> Result<(), HostError> {
    WalkDir::new(dir)
        .into_iter()
        .try_for_each(|entry| lchown(entry?.path(), Some(uid), Some(gid)))
        .map_err(HostError::io(dir.display()))
}

/// Removes the directory's contents but not the directory, which may be a mount point.
fn empty(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            fs::remove_dir_all(entry.path())?;
        } else {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

/// Copies a file or a directory to a new path, with its owner and permissions.
pub(super) fn duplicate(from: &Path, to: &Path) -> io::Result<()> {
    let original = fs::metadata(from)?;
    if original.is_dir() {
        fs::create_dir_all(to)?;
        copy(from, to)?;
    } else {
        fs::create_dir_all(to.parent().unwrap_or(to))?;
        fs::copy(from, to)?;
    }
    lchown(to, Some(original.uid()), Some(original.gid()))?;
    fs::set_permissions(to, original.permissions())
}

/// Copies a directory, skipping files that a running node renames or removes during the copy.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let vanished = |e: &io::Error| e.kind() == io::ErrorKind::NotFound;
    for entry in WalkDir::new(from).min_depth(1) {
        let (meta, entry) = match entry.and_then(|entry| Ok((entry.metadata()?, entry))) {
            Err(e) if e.depth() > 0 && e.io_error().is_some_and(vanished) => continue,
            other => other?,
        };
        let target = to.join(entry.path().strip_prefix(from).map_err(io::Error::other)?);
        if meta.is_dir() {
            fs::create_dir_all(&target)?;
            fs::set_permissions(&target, Permissions::from_mode(meta.mode()))?;
        } else if meta.is_file() {
            match fs::copy(entry.path(), &target) {
                Err(e) if vanished(&e) => continue,
                other => other?,
            };
        } else if meta.is_symlink() {
            symlink(fs::read_link(entry.path())?, &target)?;
        } else {
            continue; // sockets and pipes are made anew
        }
        lchown(&target, Some(meta.uid()), Some(meta.gid()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn kept_wiped_and_restored() {
        let tmp = tempfile::tempdir().unwrap();
        let (dir, aside) = (tmp.path().join("data"), tmp.path().join("aside"));
        let files = [FileSpec {
            path: "conf/a".into(),
            contents: "1".into(),
        }];
        fs::create_dir_all(&dir).unwrap();
        write_files(&dir, &files).unwrap();
        fs::write(dir.join("log"), "old").unwrap();
        snapshot(&dir, &aside, "before").unwrap();
        fs::write(dir.join("log"), "new").unwrap();
        let log = || fs::read_to_string(dir.join("log"));

        apply(&dir, &aside, &DataFate::Kept, &files).unwrap();
        assert_eq!(log().unwrap(), "new");
        apply(&dir, &aside, &DataFate::Wiped, &files).unwrap();
        assert!(log().is_err());
        assert!(dir.join("conf/a").exists());
        apply(&dir, &aside, &DataFate::Snapshot("before".into()), &files).unwrap();
        assert_eq!(log().unwrap(), "old");
        let none = apply(&dir, &aside, &DataFate::Snapshot("other".into()), &files);
        assert!(none.unwrap_err().to_string().contains("not taken"));
        assert_eq!(log().unwrap(), "old", "a missing snapshot destroys nothing");
    }
}
