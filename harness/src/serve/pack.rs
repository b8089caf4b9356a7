//! A run folder as one zip file.

use std::fs::{self, File};
use std::io::{self, Seek};
use std::path::Path;

use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// The folder, packed into a file without a name that stands at its beginning. Links are left out.
///
/// # Errors
/// When something cannot be read, or there is no room.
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
    let mut entries: Vec<_> = fs::read_dir(dir)?.collect::<Result<_, _>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let name = format!("{name}/{}", entry.file_name().to_string_lossy());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            add(out, &entry.path(), &name)?;
        } else if kind.is_file() {
            // A history may be longer than 4 GiB.
            let options = SimpleFileOptions::default()
                .large_file(entry.metadata()?.len() > u64::from(u32::MAX));
            out.start_file(name, options)?;
            io::copy(&mut File::open(entry.path())?, out)?;
        }
    }
    Ok(())
}
