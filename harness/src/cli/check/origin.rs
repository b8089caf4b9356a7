//! Where a history comes from: a file, or a stream that can be read once only.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};

use fencepost_history::{History, ReadError, Reader, Reading, read_file};

/// A history that can be read again.
pub(super) struct Origin {
    pub name: String,
    file: File,
    reading: Reading,
}

impl Origin {
    /// What cannot be read twice is copied to a file of its own first, as it comes.
    pub(crate) fn open(path: &Path, reading: Reading) -> Result<Origin, String> {
        let stdin = path == Path::new("-");
        let name = match stdin {
            true => "standard input".to_owned(),
            false => path.display().to_string(),
        };
        let opened = || -> io::Result<File> {
            if stdin {
                return spooled(&mut io::stdin().lock());
            }
            if path.is_dir() {
                return together(&clients(path)?);
            }
            let mut file = File::open(path)?;
            match file.metadata()?.is_file() {
                true => Ok(file),
                false => spooled(&mut file),
            }
        };
        match opened() {
            Ok(file) => Ok(Origin {
                name,
                file,
                reading,
            }),
            Err(e) => Err(format!("cannot read {name}: {e}")),
        }
    }

    pub(crate) fn reader(&self) -> Result<Reader, ReadError> {
        Reader::of_file(self.again()?, &self.name, &self.reading)
    }

    /// All of it, sorted.
    pub(crate) fn whole(&self) -> Result<History, ReadError> {
        read_file(self.again()?, &self.name, &self.reading)
    }

    fn again(&self) -> Result<File, ReadError> {
        let from_start = || {
            let mut file = self.file.try_clone()?;
            file.rewind()?;
            Ok(file)
        };
        from_start().map_err(|source| ReadError::Io {
            path: self.name.clone(),
            source,
        })
    }
}

fn spooled(from: &mut dyn io::Read) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    io::copy(from, &mut file)?;
    Ok(file)
}

/// What each client recorded, in a report folder of etcd's robustness tests.
fn clients(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let operations = entry.path().join("operations.json");
        let client = entry.file_name().to_string_lossy().starts_with("client-");
        all.extend((client && operations.is_file()).then_some(operations));
    }
    all.sort();
    Ok(all)
}

fn together(parts: &[PathBuf]) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    for part in parts {
        io::copy(&mut File::open(part)?, &mut file)?;
        file.write_all(b"\n")?;
    }
    Ok(file)
}

/// The history in a store folder of Jepsen or Maelstrom; a folder with a part for each client is
/// one itself.
pub(super) fn in_store(dir: &Path) -> Result<PathBuf, String> {
    const NAMES: [&str; 9] = [
        "history.edn",
        "history.edn.gz",
        "history.edn.zst",
        "history.json",
        "history.jsonl.gz",
        "history.jsonl.zst",
        "history.txt",
        "test.jepsen",
        "jepsen.log",
    ];
    if let Some(found) = NAMES.iter().map(|n| dir.join(n)).find(|p| p.is_file()) {
        return Ok(found);
    }
    if clients(dir).is_ok_and(|parts| !parts.is_empty()) {
        return Ok(dir.to_owned());
    }
    Err(format!(
        "{}: no history here: neither a run folder (history.jsonl) nor a store folder ({}, or client-*/operations.json)",
        dir.display(),
        NAMES.join(", ")
    ))
}
