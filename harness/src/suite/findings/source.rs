//! Adds an excerpt of the client's source code to a failed case's result, so that a report can show
//! it without the source files. The excerpt surrounds the call that sent the disturbed request.
//! This module also finds the name and version of the lock library.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use fencepost_reports::suite::{CaseResult, Frame};

/// Lines that are kept on each side of a call.
const CONTEXT: u32 = 3;
const LINE_WIDTH: usize = 160;
/// How many files of a project are searched for a Java source file.
const SEARCHED: usize = 100_000;

/// Shortens the paths in the frames of `cases`, and reads the lines around each first frame.
pub(in crate::suite) fn attach(cases: &mut [CaseResult]) {
    let project = std::env::current_dir().unwrap_or_default();
    let mut paths: HashMap<String, Option<PathBuf>> = HashMap::new();
    for case in cases {
        let Some(source) = case.source.as_mut() else {
            continue;
        };
        for (nth, frame) in source.frames.iter_mut().enumerate() {
            let path = paths
                .entry(frame.file.clone())
                .or_insert_with(|| locate(&project, &frame.file));
            let Some(path) = path else { continue };
            let text = (nth == 0).then(|| std::fs::read(&path).ok()).flatten();
            if let Some(text) = text {
                source.lines = around(&String::from_utf8_lossy(&text), frame.line);
            }
            let full = path.to_string_lossy();
            let mut folders = ["-packages/", "/pkg/mod/", "/gocode/src/"].into_iter();
            let installed = folders.find_map(|folder| Some(full.rsplit_once(folder)?.1));
            let own = path.strip_prefix(&project).ok().and_then(Path::to_str);
            frame.in_project = installed.is_none() && own.is_some();
            frame.file = installed.or(own).unwrap_or(&full).into();
        }
    }
}

/// The name and version of the installed library that has the first of these frames. Python and Go
/// record them beside their files.
pub(in crate::suite) fn library(frames: &[Frame]) -> Option<String> {
    let file = &frames.first()?.file;
    if let Some((_, module)) = file.rsplit_once("/pkg/mod/") {
        let (name, rest) = module.split_once('@')?;
        return Some(format!("{name} {}", rest.split('/').next()?));
    }
    let installed = Path::new(file).ancestors().skip(1).find_map(|folder| {
        let own = Path::new(file).strip_prefix(folder).ok()?.to_str()?;
        let is_owner = |entry: &PathBuf| {
            let record = std::fs::read_to_string(entry.join("RECORD")).unwrap_or_default();
            record
                .lines()
                .any(|line| line.split(',').next() == Some(own))
        };
        let entries = folder.read_dir().ok()?.flatten().map(|entry| entry.path());
        let mut distributions = entries.filter(|e| e.extension().is_some_and(|e| e == "dist-info"));
        distributions.find(is_owner)
    })?;
    let (name, version) = installed.file_stem()?.to_str()?.split_once('-')?;
    Some(format!("{name} {version}"))
}

/// Finds a frame's source file in the project. A Java file is searched for, because Java reports
/// only the path from its package on.
fn locate(project: &Path, file: &str) -> Option<PathBuf> {
    let path = project.join(file);
    if path.is_file() {
        return path.canonicalize().ok();
    }
    let is_hidden = |entry: &walkdir::DirEntry| {
        entry.depth() > 0 && entry.file_name().as_encoded_bytes().starts_with(b".")
    };
    let entries = walkdir::WalkDir::new(project)
        .into_iter()
        .filter_entry(|entry| !is_hidden(entry));
    let searched = if file.ends_with(".java") { SEARCHED } else { 0 };
    let mut paths = entries
        .take(searched)
        .flatten()
        .map(walkdir::DirEntry::into_path);
    paths.find(|path| path.ends_with(file) && path.is_file())
}

fn around(text: &str, line: u32) -> Vec<(u32, String)> {
    let near = (1_u32..)
        .zip(text.lines())
        .filter(|(number, _)| number.abs_diff(line) <= CONTEXT);
    let shown = |text| {
        crate::passwords::mask(text)
            .chars()
            .take(LINE_WIDTH)
            .collect()
    };
    near.map(|(number, text)| (number, shown(text))).collect()
}
