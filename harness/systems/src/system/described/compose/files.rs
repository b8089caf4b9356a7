//! Finds the files that `docker compose up` would read in a folder.

use std::path::{Path, PathBuf};

/// The names that Compose looks for, in its order.
const MAIN: [&str; 4] = [
    "compose.yaml",
    "compose.yml",
    "docker-compose.yml",
    "docker-compose.yaml",
];
const OVERRIDES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// The files of a project: those that are `named`, or else those that Compose finds in the current
/// folder. A single file with a default name is followed by its override.
pub fn compose_files(named: &[PathBuf]) -> Vec<PathBuf> {
    let mut files = named.to_vec();
    if files.is_empty() {
        if let Some(list) = listed_in_environment() {
            return list.split(':').map(PathBuf::from).collect();
        }
        files.extend(
            MAIN.map(PathBuf::from)
                .into_iter()
                .find(|file| file.is_file()),
        );
    }
    if let [only] = &files[..] {
        files.extend(override_of(only));
    }
    files
}

/// The variable `COMPOSE_FILE`, which may also be set in `.env`.
fn listed_in_environment() -> Option<String> {
    let saved = std::fs::read_to_string(".env").unwrap_or_default();
    let saved = saved
        .lines()
        .find_map(|line| line.strip_prefix("COMPOSE_FILE="));
    let saved = saved.map(|list| list.trim().trim_matches(['"', '\'']).to_owned());
    let list = std::env::var("COMPOSE_FILE").ok().or(saved);
    list.filter(|list| !list.is_empty())
}

fn override_of(file: &Path) -> Option<PathBuf> {
    MAIN.iter().find(|name| file.ends_with(name))?;
    let mut siblings = OVERRIDES.iter().map(|name| file.with_file_name(name));
    siblings.find(|sibling| sibling.is_file())
}

/// A warning if `docker compose up` would read an override that `files` lacks.
pub(super) fn override_left_out(files: &[PathBuf]) -> Option<String> {
    let left_out = override_of(files.first()?).filter(|file| !files.contains(file))?;
    Some(format!(
        "`docker compose up` also reads {}, but this test does not; add it to the list `compose_file`",
        left_out.file_name()?.display()
    ))
}
