//! `fencepost init --store`: adds a fenced store to the files of a new project.
//!
//! `templates/init/python-stores/SYSTEM.py` is the store for one system. It is also a worker that
//! tests the store alone. `SYSTEM.txt` names its driver, as a requirement for pip.

use std::path::{Path, PathBuf};

use fencepost_systems::system::canonical;

use super::error::InitError;
use super::templates::{FOLDER, GATE, template, templates_in};
use super::toolchain::{Language, Toolchain};

const TEMPLATE_FOLDER: &str = "python-stores";
/// The store's module. It must not hide a module of the project, as `store` might.
const MODULE: &str = "fenced_store";
const CLASS: &str = "FencedStore";
const REQUIREMENTS: &str = "requirements.txt";

pub(super) struct Store {
    pub system: String,
    source: &'static str,
    requirement: &'static str,
}

impl Store {
    pub(super) fn find(system: &str, toolchain: &Toolchain) -> Result<Store, InitError> {
        let system = canonical(system).to_owned();
        let source = template(&format!("{TEMPLATE_FOLDER}/{system}.py"));
        let requirement = template(&format!("{TEMPLATE_FOLDER}/{system}.txt"));
        let Some((source, requirement)) = source.zip(requirement) else {
            let offered = templates_in(TEMPLATE_FOLDER);
            let offered = Vec::from_iter(offered.filter_map(|(name, _)| name.strip_suffix(".py")));
            return Err(InitError::UnknownStore(system, offered.join(", ")));
        };
        if toolchain.language != Some(Language::Python) {
            return Err(InitError::StoreLanguage);
        }
        Ok(Store {
            system,
            source,
            requirement,
        })
    }

    /// Adds the store's files, and makes the worker and the gate use the store.
    pub(super) fn add_to(
        &self,
        files: &mut Vec<(PathBuf, String)>,
        toolchain: &Toolchain,
        lock_system: &str,
    ) {
        let worker = Path::new(FOLDER).join(&toolchain.worker);
        let is_alone = lacks_tokens(toolchain, lock_system);
        for (path, text) in files.iter_mut() {
            if *path == worker && !is_alone {
                *text = worker_with_store(text);
            } else if path == Path::new(GATE) && is_alone {
                text.push_str(&self.run_alone(toolchain));
            } else if path == Path::new(GATE) && self.system != lock_system {
                *text = self.gate_with_key(text);
            }
        }
        files.push((file().into(), self.source.into()));
        files.push((
            Path::new(FOLDER).join(REQUIREMENTS),
            self.requirement.into(),
        ));
    }

    /// Adds the key `store` to each run, including those that are commented out.
    fn gate_with_key(&self, gate: &str) -> String {
        let mut lines = Vec::new();
        for line in gate.lines() {
            lines.push(format!("{line}\n"));
            if let Some((prefix, _)) = line.split_once("systems = ") {
                lines.push(format!("{prefix}store = {:?}\n", self.system));
            }
        }
        lines.concat()
    }

    /// The gate's entry that tests the store without the lock.
    fn run_alone(&self, toolchain: &Toolchain) -> String {
        let command = (toolchain.run).replace(&toolchain.worker, &format!("{MODULE}.py"));
        (template("store-alone.toml").unwrap_or_default())
            .replace("@SYSTEM@", &self.system)
            .replace("@WORKER@", &command)
    }

    /// What to tell the user about the store.
    pub(super) fn note(&self, toolchain: &Toolchain, lock_system: &str) -> String {
        let tokens = if lacks_tokens(toolchain, lock_system) {
            "The example lock has no fencing token, so the gate tests the store alone.\n"
        } else if toolchain.source(lock_system).is_none() {
            "It needs a fencing token, so return Held(fence=...) from acquire, and promise \"fence\".\n"
        } else {
            ""
        };
        format!(
            "Wrote {}, a fenced store on {}. Call your own store from its read and write.\n\
            It needs the driver {}. Install that in your virtual environment, as shown below.\n{tokens}",
            file(),
            self.system,
            self.requirement.trim()
        )
    }

    /// The command that installs the store's driver.
    pub(super) fn install_command() -> String {
        format!("python3 -m pip install --requirement {FOLDER}/{REQUIREMENTS}")
    }
}

fn file() -> String {
    format!("{FOLDER}/{MODULE}.py")
}

/// Whether the example lock for this system has no fencing token to give to a store. A skeleton
/// does not count, because its lock is still to be written.
fn lacks_tokens(toolchain: &Toolchain, system: &str) -> bool {
    (toolchain.source(system)).is_some_and(|source| source.contains(r#""fence": False"#))
}

/// Imports the store, and passes it to the call of `run` that ends every worker.
fn worker_with_store(worker: &str) -> String {
    let kit = "from fencepost_worker import";
    let worker = worker.replacen(kit, &format!("from {MODULE} import {CLASS}\n{kit}"), 1);
    let open_call = worker.strip_suffix(")\n");
    let open_call = open_call.expect("a test adds a store to every worker");
    format!("{open_call}, store={CLASS})\n")
}
