//! Packs a run folder into a zip file.

use std::fs::File;
use std::io::{self, Seek};
use std::path::Path;

use walkdir::WalkDir;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// Zips the folder into an anonymous temporary file, rewound to its start. Symlinks are omitted.
///
/// # Errors
/// If a file cannot be read, or the disk is full.
pub(crate) fn folder(dir: &Path) -> io::Result<File> {
    let name = dir
        .file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned();
    let mut out = ZipWriter::new(tempfile::tempfile()?);
    add(&mut out, dir, &name)?;
    let mut packed = out.finish()?;
    packed.rewind()?;
    Ok(packed)
}

fn add(out: &mut ZipWriter<File>, dir: &Path, name: &str) -> io::Result<()> {
    for entry in WalkDir::new(dir).sort_by_file_name() {
        let entry = entry?;
        if entry.file_type().is_file() {
            let below = entry.path().strip_prefix(dir).map_err(io::Error::other)?;
            // A history may be longer than 4 GiB.
            let options = SimpleFileOptions::default()
                .large_file(entry.metadata()?.len() > u64::from(u32::MAX));
            out.start_file(format!("{name}/{}", below.display()), options)?;
            io::copy(&mut File::open(entry.path())?, out)?;
        }
    }
    Ok(())
}
