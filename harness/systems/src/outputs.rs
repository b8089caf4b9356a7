//! Keeps commands from replacing files that Fencepost did not write.
//!
//! A command checks every path that it will write before it starts any work. It may replace an
//! earlier report, which it recognises by a *signature*: text such as "Fencepost" in an HTML title.
//! Any release may have written that report, so the signatures must match every release's output.

use std::fs::{self, File, TryLockError};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

/// The reports in the folder of a run or a test.
pub const REPORTS: [&str; 3] = ["report.html", "summary.md", "junit.xml"];

/// How many leading bytes of a file are searched for a sign that Fencepost wrote it.
const HEAD: u64 = 1 << 20;

/// How every page begins (`reports/templates/head.html`).
const PAGE_START: &str = r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline';"#;

/// Why a command must not write to a path.
#[derive(Debug, thiserror::Error)]
pub enum Occupied {
    #[error("{} was not written by Fencepost, and would be replaced; move it, or write somewhere else", .0.display())]
    Foreign(PathBuf),
    #[error("{} already exists; move it, or name another --out", .0.display())]
    Exists(PathBuf),
    #[error("{} is in use by another fencepost; name another --out", .0.display())]
    InUse(PathBuf),
    #[error("{} is in use by another fencepost; wait until it has finished", .0.display())]
    Unfinished(PathBuf),
    #[error("cannot use {}: {cause}", .path.display())]
    Io { path: PathBuf, cause: io::Error },
}

fn failed(path: &Path) -> impl FnOnce(io::Error) -> Occupied {
    move |cause| Occupied::Io {
        path: path.into(),
        cause,
    }
}

/// An exclusive lock on a folder. It is released when this value is dropped or the process dies.
#[derive(Debug)]
pub struct Claim {
    _lock: File,
}

/// Creates a folder and locks it against other commands. Check its contents only after this call,
/// because another command may write to it until it is locked.
///
/// # Errors
/// If another command has claimed it, or it cannot be created.
pub fn claim(dir: &Path) -> Result<Claim, Occupied> {
    fs::create_dir_all(dir).map_err(failed(dir))?;
    let folder = File::open(dir).map_err(failed(dir))?;
    match folder.try_lock() {
        Err(TryLockError::WouldBlock) => Err(Occupied::InUse(dir.into())),
        // Success, or a file system that does not support locks.
        _ => Ok(Claim { _lock: folder }),
    }
}

/// Checks, without creating anything, that `dir` is or can become a folder to write to.
///
/// # Errors
/// If a file is in the way, or the nearest existing folder is not writable.
pub fn check_writable(dir: &Path) -> io::Result<()> {
    let mut ancestors = dir.ancestors();
    let existing = ancestors.find(|path| path.symlink_metadata().is_ok());
    let existing = existing.unwrap_or(Path::new("."));
    if !existing.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    Ok(access(existing, AccessFlags::W_OK | AccessFlags::X_OK)?)
}

/// Checks that no command is still writing its results to a folder.
///
/// # Errors
/// If the folder is claimed.
pub fn check_finished(dir: &Path) -> Result<(), Occupied> {
    match File::open(dir).map(|folder| folder.try_lock_shared()) {
        Ok(Err(TryLockError::WouldBlock)) => Err(Occupied::Unfinished(dir.into())),
        _ => Ok(()),
    }
}

/// Checks that an HTML page may be written to `path`.
///
/// # Errors
/// If it holds anything but one of our pages.
pub fn check_file(path: &Path) -> Result<(), Occupied> {
    check(path, is_page)
}

/// Checks the files in `dir` that a command will write. Only reports and verdicts may be replaced,
/// because they can be generated again.
///
/// # Errors
/// The first file that must not be replaced.
pub fn check_files(dir: &Path, names: &[&str]) -> Result<(), Occupied> {
    names.iter().try_for_each(|name| {
        let path = dir.join(name);
        match *name {
            "summary.md" => check(&path, is_summary),
            "review.md" => check(&path, |text| text.starts_with("# Lock design review\n")),
            "junit.xml" => check(&path, is_junit),
            "verdict.json" => check(&path, is_verdict),
            "findings.json" => check(&path, is_findings),
            _ if name.ends_with(".html") => check_file(&path),
            _ if name.ends_with(".1") => check(&path, is_man_page),
            _ => check_absent(&path),
        }
    })
}

/// Checks that nothing exists at a path where a command will create a file or a folder.
///
/// # Errors
/// If anything is there.
pub fn check_absent(path: &Path) -> Result<(), Occupied> {
    if path.symlink_metadata().is_ok() {
        return Err(Occupied::Exists(path.into()));
    }
    Ok(())
}

/// Checks that a command may delete a folder. `marks` are files that show that Fencepost made it.
///
/// # Errors
/// If the folder has files, but none of the marks.
pub fn check_disposable(dir: &Path, marks: &[&str]) -> Result<(), Occupied> {
    let mut entries = walkdir::WalkDir::new(dir).into_iter().flatten();
    let has_files = entries.any(|entry| !entry.file_type().is_dir());
    if has_files && !marks.iter().any(|mark| dir.join(mark).exists()) {
        return Err(Occupied::Foreign(dir.into()));
    }
    Ok(())
}

/// Checks that writing `text` to a file would replace no different contents.
///
/// # Errors
/// If the file has other contents.
pub fn check_new(path: &Path, text: &str) -> Result<(), Occupied> {
    check(path, |existing| existing == text)
}

/// Writes `text` to a file, unless that would replace different contents.
///
/// # Errors
/// If the file has other contents, or cannot be written.
pub fn write_new(path: &Path, text: &str) -> Result<(), Occupied> {
    check_new(path, text)?;
    fencepost_findings::file::write_named(path, text).map_err(failed(path))
}

/// Fails if `path` holds data that is not ours. Empty files, pipes and devices such as
/// `/dev/stdout` hold nothing that could be lost.
fn check(path: &Path, is_ours: impl Fn(&str) -> bool) -> Result<(), Occupied> {
    let Ok(metadata) = fs::metadata(path) else {
        return Ok(());
    };
    if metadata.is_dir() {
        return Err(Occupied::Foreign(path.into()));
    }
    if !metadata.is_file() || metadata.len() == 0 {
        return Ok(());
    }
    let mut head = Vec::new();
    let read = File::open(path).and_then(|file| file.take(HEAD).read_to_end(&mut head));
    read.map_err(failed(path))?;
    // Git on Windows may have converted the line endings.
    if !is_ours(&String::from_utf8_lossy(&head).replace("\r\n", "\n")) {
        return Err(Occupied::Foreign(path.into()));
    }
    Ok(())
}

fn is_page(text: &str) -> bool {
    let text = text.trim_start();
    let has_policy = text.contains("content=\"default-src 'none'; style-src 'unsafe-inline';");
    let has_title = text.contains(" · Fencepost</title>");
    // The title follows a long style sheet, so a page that was cut off may have none.
    let is_cut_off =
        !text.contains("</title>") && !text.contains("</head>") && !text.contains("<body");
    let has_our_head = text.starts_with(PAGE_START);
    (text.starts_with("<!doctype html>") && has_policy && has_title)
        || (is_cut_off && (has_our_head || PAGE_START.starts_with(text)))
}

fn is_summary(text: &str) -> bool {
    let is_status = |line: &str| {
        let mut marks = ["✓ **", "✗ **", "? **", "● **"].iter();
        marks.any(|mark| line.starts_with(mark)) && line.contains("** · ")
    };
    let of_run = text.starts_with("## ")
        && (text.lines().any(is_status)
            || text.contains("| Expected | Reason | Evidence (event indexes) |\n")
            || text.contains("\n### Repeat this run\n\n    fencepost "));
    let of_batch = (text.starts_with("# ✅ ") || text.starts_with("# ❌ "))
        && (text
            .lines()
            .next()
            .is_some_and(|title| title.contains(" runs passed"))
            || text.contains("\n| scenario | service | seeds | outcome |"));
    of_run || of_batch
}

fn is_junit(text: &str) -> bool {
    // The report of a batch has the batch's name, and no suites until its first run ends.
    let is_empty = text.contains(" tests=\"0\" ") && !text.contains("<testsuite ");
    text.starts_with("<?xml")
        && (text.contains("<testsuites name=\"fencepost\" ")
            || text.contains(" classname=\"fencepost.")
            || (text.contains("<testsuites name=") && is_empty))
}

fn is_verdict(text: &str) -> bool {
    let fields = ["\"format\"", "\"outcome\"", "\"exit_code\""];
    text.starts_with('{') && fields.iter().all(|field| text.contains(field))
}

fn is_findings(text: &str) -> bool {
    let fields = ["\"format\"", "\"lock\"", "\"cases\""];
    text.starts_with('{') && fields.iter().all(|field| text.contains(field))
}

fn is_man_page(text: &str) -> bool {
    text.starts_with(".ie \\n(.g .ds Aq") && text.contains("\n.SH NAME\nfencepost")
}

/// Makes a name safe as a file name. If `name` is a path, only its last component is used.
pub fn file_name(name: &str) -> String {
    let name = name.rsplit('/').next().unwrap_or(name);
    let name = name.trim_end_matches(".toml").trim_start_matches('.');
    let is_safe = |c: char| c.is_alphanumeric() || "-_.".contains(c);
    let mut safe = name.replace(|c| !is_safe(c), "-");
    // Two such names and a seed must fit the 255 bytes that file systems allow.
    safe.truncate(safe.floor_char_boundary(100));
    safe
}
