//! Finds out which programs, such as `redis-server`, must still be installed before a lock service
//! can start on this machine. `fencepost init` and `fencepost ci --missing-packages` print their
//! packages, and `fencepost matrix` uses the result to choose its default services.

use std::path::Path;

use fencepost_suite::NO_SYSTEM;
use fencepost_systems::host::HostKind;
use fencepost_systems::scenario::Scenario;
use fencepost_systems::system::{self, Params, Requirement, System, Which};

use crate::batch::Planned;

/// The missing programs that a built-in system needs with its default parameters.
pub(super) fn missing_for_system(name: &str) -> Vec<Requirement> {
    let system = system::open(name, Params::new());
    system.map(|system| missing(&*system)).unwrap_or_default()
}

/// The missing programs that one run of a gate needs. A run on Docker needs none.
///
/// # Errors
/// If the run's scenario, system or parameters are invalid.
pub(super) fn missing_for_run(run: &Planned) -> Result<Vec<Requirement>, String> {
    let mut scenario = if run.test.is_some() {
        Scenario::default()
    } else {
        crate::batch::scenario_of(&run.found_by)?
    };
    let host = run.host.as_deref().unwrap_or(scenario.host.name());
    if host != HostKind::Local.name() {
        return Ok(Vec::new());
    }

    let find = |word: &str| Which::find(word, Path::new("")).map_err(|e| e.to_string());
    let store = run.store.as_deref().map(find).transpose()?;
    let mut services = Vec::from_iter(
        store
            .or(scenario.store.system)
            .map(|store| store.open(Params::new())),
    );
    if run.system != NO_SYSTEM {
        if run.system != scenario.system.name() {
            scenario.params.clear();
            scenario.system = find(&run.system)?;
        }
        scenario.params.extend(super::run::parameters(&run.params)?);
        services.push(scenario.system.open(scenario.params));
    }

    let services: Result<Vec<_>, _> = services.into_iter().collect();
    let services = services.map_err(|e| e.to_string())?;
    if run.host.is_none() && services.iter().any(|system| system.prefers_docker()) {
        return Ok(Vec::new());
    }
    Ok(services
        .iter()
        .flat_map(|system| missing(&**system))
        .collect())
}

fn missing(system: &dyn System) -> Vec<Requirement> {
    let mut requirements = system::requirements(system);
    requirements.retain(|requirement| requirement.missing.is_some());
    requirements
}
