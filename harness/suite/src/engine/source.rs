//! Adds an excerpt of the client's source code to a failed case's result, so that a report can show
//! it without the source files. The excerpt surrounds the call that sent the disturbed request.
//! This module also finds the name and version of the lock library.

use std::path::{Path, PathBuf};

use fencepost_reports::suite::{CaseResult, Frame};
use fencepost_testbed::worker::source::resolve;

/// Shortens the paths in the stack frames of `cases`, and reads the source lines around the first
/// frame of each case.
pub(crate) fn attach(cases: &mut [CaseResult]) {
    resolve(cases.iter_mut().filter_map(|case| case.source.as_mut()));
}

/// The name and version of the installed library that contains the first of `frames`. They are read
/// from a Go module's path, or from a Python package's `dist-info` folder.
pub(crate) fn library(frames: &[Frame]) -> Option<String> {
    let file = &frames.first()?.file;

    // A Go path looks like `…/pkg/mod/<name>@<version>/lock.go`.
    if let Some((_, module)) = file.rsplit_once("/pkg/mod/") {
        let (name, rest) = module.split_once('@')?;
        return Some(format!("{name} {}", rest.split('/').next()?));
    }

    // A Python package is described by a folder `<name>-<version>.dist-info`.
    let mut folders = Path::new(file).ancestors().skip(1);
    let dist_info = folders.find_map(|folder| dist_info_of(Path::new(file), folder))?;
    let (name, version) = dist_info.file_stem()?.to_str()?.split_once('-')?;
    Some(format!("{name} {version}"))
}

/// Finds the `dist-info` folder in `folder` whose package has installed `file`. Each line of its
/// file `RECORD` begins with the path of one installed file, relative to `folder`.
fn dist_info_of(file: &Path, folder: &Path) -> Option<PathBuf> {
    let relative = file.strip_prefix(folder).ok()?.to_str()?;
    let lists_file = |entry: &PathBuf| {
        let record = std::fs::read_to_string(entry.join("RECORD")).unwrap_or_default();
        record
            .lines()
            .any(|line| line.split(',').next() == Some(relative))
    };

    let entries = folder.read_dir().ok()?.flatten().map(|entry| entry.path());
    let mut distributions = entries.filter(|e| e.extension().is_some_and(|e| e == "dist-info"));
    distributions.find(lists_file)
}
