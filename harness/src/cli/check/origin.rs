//! Opens the input files of `fencepost check`. The command may read its input more than once, so
//! standard input or a pipe is first copied to a temporary file.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use fencepost_history::import::Input;
use fencepost_history::{History, ReadError, Reader, Reading, read_file};

/// The input files of `fencepost check`, opened so that they can be read more than once.
pub(super) struct Origin {
    pub name: String,
    /// The history's files. There is at least one.
    pub inputs: Vec<Input>,
    reading: Reading,
}

impl Origin {
    pub(crate) fn open(paths: &[PathBuf], reading: Reading) -> Result<Origin, String> {
        let mut seen = HashSet::new();
        let real = |path: &PathBuf| path.canonicalize().unwrap_or_else(|_| path.clone());
        if let Some(path) = paths.iter().find(|path| !seen.insert(real(path))) {
            return Err(format!("{}: this file is given twice", path.display()));
        }
        let inputs: Vec<Input> = paths
            .iter()
            .map(|path| input(path))
            .collect::<Result<_, _>>()?;
        let names: Vec<&str> = inputs.iter().map(|input| input.name.as_str()).collect();
        let name = names.join(", ");
        Ok(Origin {
            name,
            inputs,
            reading,
        })
    }

    /// Streams the first file.
    pub(crate) fn reader(&self) -> Result<Reader, ReadError> {
        Reader::of_file(self.inputs[0].rewound()?, &self.name, &self.reading)
    }

    /// Reads the whole first file into a sorted history.
    pub(crate) fn whole(&self) -> Result<History, ReadError> {
        read_file(self.inputs[0].rewound()?, &self.name, &self.reading)
    }
}

/// Opens an input. A pipe or other input that can be read only once is copied to a temporary file.
fn input(path: &Path) -> Result<Input, String> {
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
        Ok(file) => Ok(Input::new(name, file)),
        Err(e) => Err(format!("cannot read {name}: {e}")),
    }
}

fn spooled(from: &mut dyn io::Read) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    io::copy(from, &mut file)?;
    Ok(file)
}

/// The operation files of the clients in a report folder of etcd's robustness tests.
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

/// The files of a Jepsen store folder that may hold its history, in the order of preference.
const NAMES: [&str; 6] = [
    "history.edn",
    "history.json",
    "history.jsonl",
    "history.txt",
    STORE,
    LOG,
];
const STORE: &str = "test.jepsen";
const LOG: &str = "jepsen.log";

fn store_files<'a>(dir: &'a Path, names: &'a [&str]) -> impl Iterator<Item = PathBuf> {
    let forms = |name: &&str| ["", ".gz", ".zst"].map(|suffix| dir.join(format!("{name}{suffix}")));
    names.iter().flat_map(forms).filter(|path| path.is_file())
}

fn is_store(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default();
    name.to_string_lossy().starts_with(STORE)
}

/// Returns `first`, or `second` if `first` has no events. A Jepsen test that crashed may have saved
/// its events only in its log.
fn with_events(first: PathBuf, second: PathBuf) -> PathBuf {
    let why = match Reader::open(&first).map(|mut events| events.next()) {
        Ok(None) => "has no events".to_owned(),
        Err(e) if is_store(&first) => format!("cannot be read ({e})"),
        _ => return first,
    };
    let (skipped, read) = (first.display(), second.display());
    eprintln!("note: {skipped} {why}, so {read} is read instead");
    second
}

/// The file that is read for `path`. For a `test.jepsen` without events, that is the log beside it.
pub(super) fn or_log(path: &Path) -> PathBuf {
    let dir = path.parent().filter(|_| is_store(path));
    let logs = dir.into_iter().flat_map(|dir| store_files(dir, &[LOG]));
    logs.fold(path.into(), with_events)
}

/// Finds the history in a Jepsen or Maelstrom store folder. For an etcd report, returns `dir`.
pub(super) fn in_store(dir: &Path) -> Result<PathBuf, String> {
    let mut found = store_files(dir, &NAMES);
    if let Some(first) = found.next() {
        return Ok(found.fold(first, with_events));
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
