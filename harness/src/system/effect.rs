//! Refuses the parameters that a system accepts, but that have no effect on the chosen host or with
//! the chosen worker. A test would otherwise pass on a cluster that the user did not ask for.

use fencepost_workloads::locks::{self, seeded};

use super::api::wrong_params;
use super::{Params, System, SystemError, Which, common, described};
use crate::host::{HostKind, Site};

/// The parameters that only change how a server is started. Others, such as `aof`, also describe a
/// server that is already running.
const OF_STARTING: &str = "image program disk disk_mb jars heartbeat_ms reconfig groups \
    snapshot_kb down_after_ms failover_timeout_ms pool_mode";

/// How a command uses a system.
pub(crate) struct Usage<'a> {
    pub params: &'a Params,
    pub host: HostKind,
    /// Whether the command line has `--image`.
    pub has_image: bool,
    /// Whether the command line names a worker.
    pub has_worker: bool,
}

impl Usage<'_> {
    /// `system` is `which`, opened with these parameters.
    ///
    /// # Errors
    /// If a setting would have no effect.
    pub(crate) fn check(&self, which: &Which, system: &dyn System) -> Result<(), SystemError> {
        let params = match which {
            Which::Described(file) => described::split_params(file, self.params.clone()).1,
            Which::Named(_) => self.params.clone(),
        };
        let unused = self.unused_by_servers(system, &params);
        let unused = unused.or_else(|| self.unused_by_worker(which, system, &params));
        unused.map_or(Ok(()), |reason| Err(wrong_params(which.name(), reason)))
    }

    fn unused_by_servers(&self, system: &dyn System, params: &Params) -> Option<String> {
        let is_set = |name: &&str| params.contains_key(*name) || *name == "image" && self.has_image;
        if system.running().is_some() || system.nodes(&Site::planned(self.host)).is_empty() {
            let own = system.parameters();
            let is_known =
                |name: &&str| common::NAMES.contains(name) || own.iter().any(|n| n == name);
            let name = OF_STARTING.split(' ').filter(is_known).find(is_set)?;
            Some(format!(
                "`{name}` has no effect, because Fencepost starts no server for it; remove it"
            ))
        } else if self.host == HostKind::Local && is_set(&"image") {
            Some("an image has no effect on the local host; add --on docker".into())
        } else if self.has_image && params.contains_key("image") {
            Some("--image and the parameter `image` are both set; remove one of them".into())
        } else {
            None
        }
    }

    /// Only a user's worker may know further parameters.
    fn unused_by_worker(
        &self,
        which: &Which,
        system: &dyn System,
        params: &Params,
    ) -> Option<String> {
        if self.has_worker || matches!(which, Which::Described(file) if !file.worker.is_empty()) {
            return None;
        }
        let (client, mut known) = (
            system.client(&Site::planned(self.host)),
            system.parameters(),
        );
        let mut given = params.clone();
        if let Ok(kind) = locks::find(&client.name) {
            if let Some(serde_json::Value::Object(table)) = given.get("client").cloned() {
                known.push("client".into());
                given.extend(table);
            }
            // The worker reports an unknown bug.
            let bug = seeded::asked(kind.name, &client.params).ok()?;
            let of_bug = bug.into_iter().flat_map(|bug| bug.params);
            known.extend(
                kind.params
                    .iter()
                    .chain(&["bug"])
                    .chain(of_bug)
                    .map(ToString::to_string),
            );
        } else {
            known.push("retry_ms".into());
        }
        known.extend(common::NAMES.map(Into::into));
        let is_used = |name: &String| {
            let is_general = locks::is_system_independent(name) || name.starts_with("env.");
            is_general
                || known.contains(name)
                || ["nodes", super::SNAPSHOT_WRITES].contains(&name.as_str())
        };
        let name = given.keys().find(|name| !is_used(name))?;
        Some(format!(
            "the parameter `{name}` has no effect with its built-in client; use one of {}",
            known.join(", ")
        ))
    }
}
