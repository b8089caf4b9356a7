//! Refuses the parameters that a system accepts, but that have no effect on the chosen host or with
//! the chosen worker. A test would otherwise pass on a cluster that the user did not ask for.

use fencepost_workloads::locks::client::{ConfError, param};
use fencepost_workloads::locks::{self, seeded};

use super::api::wrong_params;
use super::{Params, System, SystemError, Which, common};
use crate::host::{HostKind, Site};

/// The parameters that only change how a server is started. Others, such as `aof`, also describe a
/// server that is already running.
const OF_STARTING: &str = "image program disk disk_mb jars heartbeat_ms reconfig groups \
    snapshot_kb failover_timeout_ms pool_mode";
/// The timer of Sentinel, from which a run knows how long a failover may take. A system file may
/// state it for servers that Fencepost does not configure, but no command can change it there.
const SENTINEL_TIMER: &str = "down_after_ms";

/// How a command uses a system.
pub struct Usage<'a> {
    pub params: &'a Params,
    pub host: HostKind,
    /// Whether the command line has `--image`.
    pub has_image: bool,
    /// Whether the command line names a worker.
    pub has_worker: bool,
}

impl Usage<'_> {
    /// Checks that every setting has an effect. `system` is `which`, opened with `self.params`.
    ///
    /// # Errors
    /// If a setting would have no effect.
    pub fn check(&self, which: &Which, system: &dyn System) -> Result<(), SystemError> {
        let params = which.settings(self.params);
        let mut unused = self
            .unfit_for_containers(which, &params)
            .or_else(|| self.unused_by_servers(system, &params));
        // Only a user's worker may know further parameters.
        if !self.has_worker && !which.has_worker() {
            unused = unused.or_else(|| unused_by_client(system, params));
        }
        unused.map_or(Ok(()), |reason| Err(wrong_params(which.name(), reason)))
    }

    fn unfit_for_containers(&self, which: &Which, params: &Params) -> Option<String> {
        let Which::Described(file) = which else {
            return None;
        };
        if file.requires_docker() && self.host != HostKind::Docker {
            return Some("a Compose file, an image's entrypoint and a numeric `user` need Docker; use --on docker, with --sudo unless you are root".into());
        }
        file.project()?;
        let is_set = |name: &&str| params.contains_key(*name) || *name == "image" && self.has_image;
        let name = OF_STARTING
            .split(' ')
            .filter(|name| !common::is_of_disk(name))
            .find(is_set)
            .or_else(|| self.changed_timer())?;
        Some(format!(
            "`{name}` has no effect with `compose_file`; change the Compose file instead"
        ))
    }

    /// The name of Sentinel's timer, if the command or its scenario sets it.
    fn changed_timer(&self) -> Option<&'static str> {
        (self.params.contains_key(SENTINEL_TIMER)).then_some(SENTINEL_TIMER)
    }

    fn unused_by_servers(&self, system: &dyn System, params: &Params) -> Option<String> {
        let is_set = |name: &&str| params.contains_key(*name) || *name == "image" && self.has_image;
        if system.running().is_some() || system.nodes(&Site::planned(self.host)).is_empty() {
            let name = OF_STARTING.split(' ').find(is_set);
            let name = name.or_else(|| self.changed_timer())?;
            Some(format!("`{name}` has no effect, as no server is started"))
        } else if self.host == HostKind::Local && is_set(&"image") {
            Some("an image has no effect on the local host; add --on docker".into())
        } else if self.has_image && params.contains_key("image") {
            Some("--image and the parameter `image` are both set; remove one of them".into())
        } else {
            None
        }
    }
}

/// The system's parameter that `name` nearly matches, unless `name` is known itself.
pub fn misspelt_parameter(name: &str, system: &dyn System) -> Option<String> {
    let mut own = system.parameters();
    own.extend(common::NAMES.map(String::from));
    let client = system.client(&Site::planned(HostKind::Local)).name;
    if own.iter().any(|known| known == name) || locks::params_of(&client).any(|known| known == name)
    {
        return None;
    }

    // Short names are often two edits apart by chance, as `mode` and `nodes` are.
    let most_edits = if name.len() < 8 { 1 } else { 2 };
    let edits = |known: &String| strsim::osa_distance(&name.to_lowercase(), known);
    own.into_iter()
        .filter(|known| edits(known) <= most_edits)
        .min_by_key(edits)
}

/// Checks the types of the parameters that the built-in worker has for every client. The worker
/// would refuse a wrong one only after the servers have started.
fn check_worker_parameters(params: &Params) -> Result<(), ConfError> {
    param(params, "watchdog", true)?;
    param(params, "deadline_check", true)?;
    param::<Option<i64>>(params, "margin_ms", None)?;
    param::<u32>(params, "grace_ms", 0)?;
    Ok(())
}

fn unused_by_client(system: &dyn System, mut params: Params) -> Option<String> {
    let client = system.client(&Site::planned(HostKind::Local));
    let own = system.parameters();
    let mut known = Vec::from_iter(own.iter().map(String::as_str).chain(common::NAMES));
    if let Ok(kind) = locks::find(&client.name) {
        params = client.params;
        if let Err(wrong) = check_worker_parameters(&params) {
            return Some(wrong.to_string());
        }
        // The worker reports an unknown bug.
        let bug = seeded::asked(kind.name, &params).ok()?;
        known = [kind.params, &["bug"], bug.map_or(&[], |bug| bug.params)].concat();
    } else {
        known.extend(["retry_ms", "nodes", super::SNAPSHOT_WRITES]);
    }
    params.retain(|name, _| !locks::is_system_independent(name) && !name.starts_with("env."));
    let name = params.keys().find(|name| !known.contains(&name.as_str()))?;
    Some(format!("the parameter `{name}` has no effect; remove it"))
}
