//! Refuses a project whose files contain a fixed address. A copy has other addresses, and replaces
//! the fixed ones only in its settings.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use walkdir::{DirEntry, WalkDir};

use super::config::Config;
use crate::host::project::{Container, Source};

/// The limits of the search: its entries, its bytes, and the bytes of one file.
const MOST_ENTRIES: usize = 10_000;
const MOST_MB: u64 = 16;
const LARGEST_FILE: u64 = 1 << 20;

/// Searches the mounts and build contexts of `containers` inside the project's folder. Returns a
/// remark for each part that was not searched.
pub(super) fn check(config: &Config, containers: &[Container]) -> Result<Vec<String>, String> {
    if containers.iter().all(|own| own.fixed_addresses.is_empty()) {
        return Ok(Vec::new());
    }
    let (inside, outside): (Vec<PathBuf>, Vec<PathBuf>) = paths(config, containers)
        .into_iter()
        .partition(|path| config.contains(path));
    let outside = outside.iter().filter(|path| path.exists());
    let mut remarks = Vec::from_iter(outside.map(|path| {
        format!(
            "{} is outside the project, and was not searched for fixed addresses",
            path.display()
        )
    }));

    let walk = |path| {
        WalkDir::new(path)
            .into_iter()
            .filter_entry(|entry| !is_irrelevant(entry))
    };
    let mut bytes = 0;
    for (count, entry) in inside.iter().flat_map(walk).flatten().enumerate() {
        if count == MOST_ENTRIES || bytes > MOST_MB << 20 {
            remarks.push(format!(
                "the search for fixed addresses ended at its limit of {MOST_ENTRIES} files or {MOST_MB} MB"
            ));
            break;
        }
        let file = entry.metadata().ok();
        let Some(file) = file.filter(|file| file.is_file() && file.len() <= LARGEST_FILE) else {
            continue;
        };

        bytes += file.len();
        let text = std::fs::read_to_string(entry.path()).unwrap_or_default();
        let is_written = |own: &&Container| {
            own.fixed_addresses
                .iter()
                .any(|fixed| has_address(&text, fixed))
        };
        if let Some(own) = containers.iter().find(is_written) {
            return Err(format!(
                "service `{}` uses an `ipv4_address` that is also written in {}, which a disposable copy cannot honour; write the service's name there, or attach to the running project (see `fencepost explain docker`)",
                own.name,
                entry.path().display()
            ));
        }
    }
    Ok(remarks)
}

impl Config {
    /// Whether a path leads to something inside the project's folder.
    pub(super) fn contains(&self, path: &Path) -> bool {
        let real = path
            .canonicalize()
            .ok()
            .zip(self.folder.canonicalize().ok());
        real.is_some_and(|(path, folder)| path.starts_with(folder))
    }
}

fn paths(config: &Config, containers: &[Container]) -> BTreeSet<PathBuf> {
    let mut paths = BTreeSet::new();
    for container in containers {
        let build = config.services[&container.name].build.as_ref();
        paths.extend(
            build
                .and_then(|build| build["context"].as_str())
                .map(PathBuf::from),
        );
        for volume in &container.volumes {
            if let Source::Bind(path) = &volume.source {
                paths.insert(path.clone());
            }
        }
    }
    paths
}

/// Whether an entry is a Compose file, a manual, a history, or the results of earlier runs.
fn is_irrelevant(entry: &DirEntry) -> bool {
    let name = entry.file_name().to_string_lossy();
    let is_yaml = name.ends_with(".yml") || name.ends_with(".yaml");
    (is_yaml && name.contains("compose"))
        || name.ends_with(".md")
        || name == ".git"
        || name == "runs"
}

fn has_address(text: &str, address: &str) -> bool {
    text.match_indices(address).any(|(at, _)| {
        let (before, after) = (&text[..at], &text[at + address.len()..]);
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
    })
}
