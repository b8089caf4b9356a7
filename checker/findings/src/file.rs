//! Writes the files of a result, so that each is either complete or absent, even if the disk fills
//! or the process is killed.

use std::fs::{self, Permissions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

/// Creates or replaces the file at `path`. A file that is replaced keeps its mode and its owner.
///
/// # Errors
/// If the file cannot be written. An existing file then keeps its contents.
pub fn write_whole(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    write_whole_with(path, |file| file.write_all(contents.as_ref()))
}

/// Like [`write_whole`], for contents that `write` produces in pieces.
///
/// # Errors
/// As [`write_whole`].
pub fn write_whole_with(
    path: &Path,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    // Without these permissions, only the owner could read the file. The umask still applies.
    let staged = tempfile::Builder::new()
        .permissions(Permissions::from_mode(0o666))
        .tempfile_in(path.with_file_name("."))?;
    if let Some(old) = fs::symlink_metadata(path).ok().filter(|old| old.is_file()) {
        // Only root may give a file away, and some file systems have neither owners nor modes.
        let _ = fchown(&staged, None, Some(old.gid()));
        let _ = fchown(&staged, Some(old.uid()), None);
        let _ = staged.as_file().set_permissions(old.permissions());
    }

    let mut buffered = BufWriter::new(staged.as_file());
    write(&mut buffered)?;
    buffered.into_inner()?;

    staged.persist(path)?;
    Ok(())
}

/// Like [`write_whole`], for a path that the user has named. A symbolic link is followed, and a
/// pipe or a device such as `/dev/stdout` is written in place.
///
/// # Errors
/// As [`write_whole`].
pub fn write_named(path: &Path, contents: impl AsRef<[u8]>) -> io::Result<()> {
    match fs::metadata(path) {
        Ok(existing) if !existing.is_file() => return fs::write(path, contents),
        // This includes a cycle of links.
        Err(e) if e.kind() != io::ErrorKind::NotFound => return Err(e),
        _ => {}
    }

    // `canonicalize` would fail for a link whose target does not exist yet.
    let mut target = path.to_owned();
    while let Ok(next) = fs::read_link(&target) {
        target.set_file_name(next);
    }
    write_whole(&target, contents)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_failed_write_leaves_the_folder_as_it_was() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("report.html");
        write_whole(&path, "whole").unwrap();

        let failed = write_whole_with(&path, |file| {
            file.write_all(&[b'x'; 100_000])?;
            Err(io::ErrorKind::StorageFull.into())
        });

        assert_eq!(failed.unwrap_err().kind(), io::ErrorKind::StorageFull);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "whole");
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_replaced_file_keeps_its_mode() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("known.toml");
        write_whole(&path, "old").unwrap();

        for mode in [0o664, 0o600] {
            fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
            write_whole(&path, "new").unwrap();
            assert_eq!(fs::metadata(&path).unwrap().mode() & 0o777, mode);
        }
    }

    #[test]
    fn a_named_link_stays_a_link() {
        let dir = tempfile::tempdir().unwrap();
        let link = dir.path().join("known.toml");
        std::os::unix::fs::symlink("shared.toml", &link).unwrap();

        for text in ["created", "replaced"] {
            write_named(&link, text).unwrap();

            assert!(link.is_symlink());
            let target = dir.path().join("shared.toml");
            assert_eq!(fs::read_to_string(target).unwrap(), text);
        }
    }
}
