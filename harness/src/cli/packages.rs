//! The Debian packages that this machine lacks to start a lock service locally.

use std::collections::BTreeSet;
use std::path::Path;

use crate::batch::Planned;
use crate::host::spawn::find_program;
use crate::host::{HostKind, NodeSpec, OwnImage, Site};
use crate::images::recipe_of;
use crate::scenario::{self, Scenario};
use crate::suite::NO_SYSTEM;
use crate::system::{self, Params, System, Which};

/// The packages that a built-in system needs with its default parameters.
pub(super) fn missing_for_system(name: &str) -> BTreeSet<String> {
    let system = system::open(name, Params::new());
    system.map(|system| missing(&*system)).unwrap_or_default()
}

/// The packages that one run of a gate needs. A run on Docker needs none.
///
/// # Errors
/// If the run's scenario, system or parameters are invalid.
pub(super) fn missing_for_run(run: &Planned) -> Result<BTreeSet<String>, String> {
    let mut scenario = if run.test.is_some() {
        Scenario::default()
    } else {
        scenario::find(&run.found_by).map_err(|e| e.to_string())?
    };
    let host = run.host.as_deref().unwrap_or(scenario.host.name());
    if host != HostKind::Local.name() || run.system == NO_SYSTEM {
        return Ok(BTreeSet::new());
    }
    if run.system != scenario.system.name() {
        scenario.params.clear();
        scenario.system = Which::find(&run.system, Path::new("")).map_err(|e| e.to_string())?;
    }
    scenario.params.extend(super::run::parameters(&run.params)?);
    let system = scenario.system.open(scenario.params);
    Ok(missing(&*system.map_err(|e| e.to_string())?))
}

fn missing(system: &dyn System) -> BTreeSet<String> {
    if system.running().is_some() {
        return BTreeSet::new();
    }
    let nodes = system.nodes(&Site::planned(HostKind::Local));
    let absent = nodes.into_iter().filter(|node| !is_installed(node));
    absent.flat_map(packages).collect()
}

fn is_installed(node: &NodeSpec) -> bool {
    find_program(&node.program).is_some() && node.needs.iter().all(|path| Path::new(path).exists())
}

fn packages(node: NodeSpec) -> Vec<String> {
    match node.image {
        Some(OwnImage::Packages { packages, .. }) => packages,
        _ => recipe_of(&node.recipe)
            .map(|recipe| recipe.packages.iter().map(ToString::to_string).collect())
            .unwrap_or_default(),
    }
}
