//! Decides which services of a project are the lock servers, and which others run beside them.

use std::collections::BTreeSet;

use serde_json::Value;

use super::config::Config;
use super::survey;
use crate::host::project::Condition;

/// What a system file says about the services.
#[derive(Default)]
pub(in crate::system) struct Selection<'a> {
    /// The lock servers. If there are none, they are worked out.
    pub servers: &'a [String],
    pub companions: Option<&'a [String]>,
    pub like: &'a str,
    /// The parameter `sentinels`.
    pub sentinels: Option<u64>,
}

impl Selection<'_> {
    pub(super) fn servers(&self, config: &Config) -> Result<Vec<String>, String> {
        config.check_names("services", self.servers)?;
        if !self.servers.is_empty() {
            return Ok(config.with_replicas(self.servers));
        }

        let mut lasting = Vec::from_iter(config.services.keys().cloned());
        lasting.retain(|name| !config.is_one_shot(name));
        let origin = |name: &String| {
            let service = &config.services[name];
            let build = service.build.as_ref().map(Value::to_string);
            service.image.clone().or(build)
        };
        match BTreeSet::from_iter(lasting.iter().map(origin)).len() {
            0 => Err("the project has no service that keeps running; add the lock servers to it".into()),
            1 => Ok(survey::arranged(config, lasting, self.like)),
            _ => survey::only_service(config, self.like).ok_or_else(|| {
                format!(
                    "the services have different images, so name the lock servers in `services`, or run `fencepost init`; the project has {}",
                    config.names()
                )
            }),
        }
    }

    /// The services that run without faults.
    pub(super) fn others(
        &self,
        config: &Config,
        servers: &[String],
    ) -> Result<Vec<String>, String> {
        let mut others = match self.companions {
            Some(named) => {
                config.check_names("companions", named)?;
                config.with_replicas(named)
            }
            None => config.services.keys().cloned().collect(),
        };
        others.retain(|name| !servers.contains(name));
        Ok(others)
    }
}

impl Config {
    fn names(&self) -> String {
        Vec::from_iter(self.services.keys().map(String::as_str)).join(", ")
    }

    /// Checks the list `key` of a system file.
    fn check_names(&self, key: &str, named: &[String]) -> Result<(), String> {
        for (index, name) in named.iter().enumerate() {
            if !self.services.contains_key(name) {
                return Err(format!(
                    "the project has no service `{name}`; it has {}",
                    self.names()
                ));
            } else if named[..index].contains(name) {
                return Err(format!("`{key}` names `{name}` twice; remove one"));
            }
        }
        Ok(())
    }

    /// These services, and all that they depend on.
    pub(super) fn with_dependencies(&self, names: &[String]) -> BTreeSet<String> {
        let (mut found, mut open) = (BTreeSet::new(), self.with_replicas(names));
        while let Some(name) = open.pop() {
            if let Some(service) = self.services.get(&name)
                && found.insert(name)
            {
                open.extend(
                    self.with_replicas(&Vec::from_iter(service.depends_on.keys().cloned())),
                );
            }
        }
        found
    }

    /// Whether another service waits for this one to end.
    pub(super) fn is_awaited(&self, name: &str) -> bool {
        let services = self.services.values();
        let mut waits = services.filter_map(|other| other.depends_on.get(name));
        waits.any(|wait| wait.condition == Condition::Completed)
    }

    /// Whether another service waits for this one to end, or it follows others and never restarts.
    pub(super) fn is_one_shot(&self, name: &str) -> bool {
        let own = &self.services[name];
        let never_restarts = own
            .others
            .get("restart")
            .is_some_and(|policy| policy == "no");
        let serves = own.healthcheck.test.is_some()
            || ["ports", "expose"]
                .iter()
                .any(|key| own.others.contains_key(*key));
        self.is_awaited(name) || (never_restarts && !serves && !own.depends_on.is_empty())
    }
}
