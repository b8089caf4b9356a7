//! Restores the settings that `run.json` withholds from the files and the command that gave them.

use std::path::Path;

use fencepost_secrets::passwords::{self, HIDDEN};
use fencepost_systems::scenario::{self, Scenario};
use fencepost_systems::system::{Origin, Params, Which};
use serde_json::Value;

use crate::batch::folder::{self, Ran};
use crate::cli::run::parameters;

/// Restores the scenario of the run in `dir`, including its system file and secret parameters.
///
/// # Errors
/// If the system file, the scenario file or an environment variable with a secret is missing.
pub(super) fn scenario(dir: &Path, ran: &Ran) -> Result<Scenario, String> {
    let mut restored = ran.scenario.clone();
    let original = ran
        .command
        .get(2)
        .and_then(|word| scenario::find(word).ok());
    let mut original = original.unwrap_or_default();
    let json: Value = folder::read(&dir.join("run.json"))?;
    let saved = &json["scenario"]["system"];
    if let (Some(path), Some(sha256)) = (saved["file"].as_str(), saved["sha256"].as_str()) {
        restored.system = system(path, sha256)?;
    } else if original.system.name() == restored.system.name() {
        // The system has no file that can be read again, as in a built-in scenario that describes
        // it.
        restored.system = original.system;
    }
    let given = ran.command.windows(2).filter(|pair| pair[0] == "--param");
    let given: Result<Vec<_>, _> = given.map(|pair| passwords::resolve(&pair[1])).collect();
    original.params.extend(parameters(&given?)?);
    unmask(&mut restored.params, &original.params)?;
    unmask(&mut restored.store.params, &original.store.params)?;
    Ok(restored)
}

fn system(path: &str, sha256: &str) -> Result<Which, String> {
    let system = Which::find(path, Path::new("")).map_err(|e| {
        format!("{e}; the run folder has no copy of this file, so run `fencepost shrink` in the directory where the run was started")
    })?;
    if Origin::at(path).sha256.as_deref() != Some(sha256) {
        eprintln!("warning: {path} has changed since the run");
    }
    Ok(system)
}

fn unmask(saved: &mut Params, original: &Params) -> Result<(), String> {
    for (name, value) in saved {
        if value.to_string().contains(HIDDEN) {
            *value = original.get(name).cloned().ok_or_else(|| {
                format!("the parameter `{name}` was masked, and the run's scenario file is missing or lacks it; run `fencepost shrink` in the directory where the run was started")
            })?;
        }
    }
    Ok(())
}
