//! Writes the files of a project that are missing, and keeps those that the user has changed.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use fencepost_findings::file::write_named;

use super::error::InitError;
use super::templates::{FOLDER, Files, GATE, WORKFLOW};

/// Writes the missing `files`, and says what it has done. `plain` is what an earlier call without
/// `--lang` and `--store` may have written, which can be replaced as long as it is unchanged.
pub(super) fn add_missing(files: &Files, plain: &Files) -> Result<(), InitError> {
    let (mut missing, mut outdated, mut changed) = (Files::new(), Files::new(), Files::new());
    for file @ (path, text) in files {
        if !path.is_file() {
            missing.push(file.clone());
            continue;
        }
        match fs::read_to_string(path) {
            Ok(found) if found == *text => {}
            Ok(found) if plain.contains(&(path.clone(), found.clone())) => {
                outdated.push(file.clone());
            }
            _ => changed.push(file.clone()),
        }
    }

    // A new file may have no effect until the user has merged the files that refer to it.
    let mut notes = Vec::new();
    let has_news = !missing.is_empty();
    for (path, text) in changed {
        let mut note = format!("Kept {}, which differs from its template.", path.display());
        if has_news && is_entry_point(&path) {
            let beside = path.with_added_extension("new");
            note += &format!(" Merge {} into it.", beside.display());
            missing.push((beside, text));
        }
        notes.push(note);
    }

    create_all(&missing)?;
    for (path, text) in &outdated {
        let path = path.clone();
        write_named(&path, text).map_err(|cause| InitError::Write { path, cause })?;
    }
    if let Err(e) = ignore_runs() {
        eprintln!("warning: cannot add runs/ to .gitignore: {e}");
    }

    print_written(&[missing, outdated].concat());
    notes.iter().for_each(|note| println!("{note}"));
    Ok(())
}

/// Whether this file decides which of the others are used.
fn is_entry_point(path: &Path) -> bool {
    let is_worker = (path.file_stem()).is_some_and(|stem| stem.eq_ignore_ascii_case("worker"));
    path == GATE || path == WORKFLOW || (is_worker && path.parent() == Some(Path::new(FOLDER)))
}

fn print_written(files: &Files) {
    let is_kit = |path: &PathBuf| path.starts_with(FOLDER) && !is_entry_point(path);
    let (kit, others): (Vec<_>, Vec<_>) = files.iter().partition(|(path, _)| is_kit(path));

    let mut names = Vec::from_iter(others.iter().map(|(path, _)| path.display().to_string()));
    if !kit.is_empty() {
        names.push(format!("the worker's other files in {FOLDER}/"));
    }
    match names.split_last() {
        None => println!("No file is missing."),
        Some((only, [])) => println!("Wrote {only}."),
        Some((last, first)) => println!("Wrote {} and {last}.", first.join(", ")),
    }
}

/// Creates all of the files or none of them.
fn create_all(files: &Files) -> Result<(), InitError> {
    if let Some(path) = files.iter().find_map(|(path, _)| obstacle(path)) {
        return Err(InitError::Exists(path.into()));
    }

    let mut created = Vec::new();
    for (path, text) in files {
        if let Err(cause) = create(path, text, &mut created) {
            for made in created.iter().rev() {
                let _ = fs::remove_file(made).or_else(|_| fs::remove_dir(made));
            }
            let path = path.clone();
            return Err(InitError::Write { path, cause });
        }
    }
    Ok(())
}

/// Returns the path that prevents creating `file`: the file itself, or a non-directory in place of
/// one of its folders. A dangling symlink counts.
fn obstacle(file: &Path) -> Option<&Path> {
    file.ancestors()
        .find(|path| path.symlink_metadata().is_ok() && (*path == file || !path.is_dir()))
}

/// Creates a file and its missing folders, and appends each to `created`.
fn create(file: &Path, text: &str, created: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut folder = PathBuf::new();
    for name in file.parent().into_iter().flatten() {
        folder.push(name);
        if !folder.is_dir() {
            fs::create_dir(&folder)?;
            created.push(folder.clone());
        }
    }
    let mut new = File::create_new(file)?;
    created.push(file.into());
    new.write_all(text.as_bytes())
}

/// Appends `runs/` to `.gitignore`, unless the file already lists it.
fn ignore_runs() -> io::Result<()> {
    let text = fs::read(".gitignore").unwrap_or_default();
    if String::from_utf8_lossy(&text)
        .lines()
        .any(|line| line.trim().trim_matches('/') == "runs")
    {
        return Ok(());
    }
    let gap = if text.last().is_some_and(|last| *last != b'\n') {
        "\n"
    } else {
        ""
    };
    writeln!(
        File::options()
            .create(true)
            .append(true)
            .open(".gitignore")?,
        "{gap}runs/"
    )
}
