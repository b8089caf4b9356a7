//! The lock services that are defined in `scenarios/systems/`. Their TOML files and the source
//! files of their workers are embedded in the binary, so that they can be used by name.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::Definition;
use super::described::check;
use crate::refusal::Refusal;

/// The name and text of each file, sorted by name.
const FILES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/systems.rs"));

/// Parses the embedded system file with this name, or returns `None` if there is none.
pub(super) fn find(name: &str) -> Option<Result<Arc<Definition>, Refusal>> {
    let file = format!("{name}.toml");
    let (_, text) = FILES.iter().find(|(f, _)| *f == file)?;
    Some(
        check::read(&format!("scenarios/systems/{file}"), text).map(|mut d| {
            // An embedded file has no directory.
            d.here = Default::default();
            Arc::new(d)
        }),
    )
}

pub fn names() -> impl Iterator<Item = &'static str> {
    FILES
        .iter()
        .filter_map(|(file, _)| file.strip_suffix(".toml"))
}

/// Writes the workers' source files, which are all but the TOML files, into a directory.
pub(super) fn write_workers(dir: &Path) -> io::Result<()> {
    let mut workers = FILES.iter().filter(|(file, _)| !file.ends_with(".toml"));
    workers.try_for_each(|(file, text)| {
        let path = dir.join(file);
        std::fs::create_dir_all(path.parent().unwrap_or(dir))?;
        crate::outputs::write_new(&path, text).map_err(io::Error::other)
    })
}

/// A temporary folder with the same files, for a hook that runs one of them.
pub(super) fn scripts() -> io::Result<tempfile::TempDir> {
    let dir = tempfile::tempdir()?;
    write_workers(dir.path())?;
    Ok(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_describes_a_system() {
        assert!(names().count() > 0);
        for name in names() {
            let d = find(name).and_then(Result::ok);
            let d = d.unwrap_or_else(|| panic!("{name}: {:?}", find(name)));
            assert!(d.name == name && d.about.len() > 10, "{name}");
        }
    }
}
