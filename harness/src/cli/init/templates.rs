//! The embedded templates of `fencepost init`, and the places to which it writes them.

use std::path::PathBuf;

/// The path below `templates/init/` and the text of each template.
const TEMPLATES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/templates.rs"));

/// The folder into which `fencepost init` writes the worker and its support library (the kit).
pub(super) const FOLDER: &str = "lock-test";
pub(super) const GATE: &str = "gate.toml";
pub(super) const SYSTEM_FILE: &str = "service.toml";
pub(super) const WORKFLOW: &str = ".github/workflows/fencepost.yml";

/// The path and the text of each file of a project.
pub(super) type Files = Vec<(PathBuf, String)>;

/// The templates below a folder, with their paths relative to it.
pub(super) fn templates_in(folder: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    TEMPLATES.iter().filter_map(move |&(path, text)| {
        Some((path.strip_prefix(folder)?.strip_prefix('/')?, text))
    })
}

pub(super) fn template(path: &str) -> Option<&'static str> {
    let found = TEMPLATES.iter().find(|(name, _)| *name == path);
    found.map(|(_, text)| *text)
}
