//! The parts of `docker compose config --format json` that Fencepost reads.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde_json::Value;

use crate::host::project::Condition;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    pub name: String,
    pub services: BTreeMap<String, Service>,
    pub volumes: Value,
    pub secrets: Value,
    pub configs: Value,
    /// The project's folder. No file outside it is read.
    #[serde(skip)]
    pub folder: PathBuf,
    /// All that Compose printed.
    #[serde(skip)]
    pub json: Value,
    /// The variables that the files use although they have no value.
    #[serde(skip)]
    pub unset: BTreeSet<String>,
}

pub(super) const MOST_REPLICAS: u64 = 15;

impl Config {
    pub(super) fn parse(json: &str, folder: &Path) -> Result<Config, String> {
        // Compose escapes each dollar sign, so that its output is a Compose file again.
        let unreadable = |e| format!("cannot read the output of `docker compose config`: {e}");
        let mut json: Value = serde_json::from_str(&json.replace("$$", "$")).map_err(unreadable)?;
        add_replicas(&mut json);
        let config = Config::deserialize(&json).map_err(unreadable)?;
        Ok(Config {
            folder: folder.into(),
            json,
            ..config
        })
    }

    /// Takes the names of unset variables from the warnings of Compose.
    pub(super) fn read_warnings(&mut self, warnings: &str) {
        for line in warnings.lines() {
            let before = line.split_once(" variable is not set");
            let name = before.and_then(|(before, _)| before.rsplit(' ').next());
            self.unset
                .extend(name.map(|name| name.trim_matches(['"', '\\']).to_owned()));
        }
    }

    /// A sentence about the unset variables, if there are any.
    pub(super) fn about_unset(&self) -> Option<String> {
        let names = Vec::from_iter(self.unset.iter().map(String::as_str)).join(", ");
        (!self.unset.is_empty()).then(|| {
            format!(
                "Compose leaves these unset variables empty: {names}. If the lock servers need them, export them or add them to `.env`."
            )
        })
    }

    /// The services of these names, each followed by its further replicas.
    pub(super) fn with_replicas(&self, names: &[String]) -> Vec<String> {
        let mut all = Vec::new();
        for name in names {
            all.push(name.clone());
            let replicas = (2..=MOST_REPLICAS).map(|number| replica_name(name, number));
            let is_new =
                |replica: &String| self.services.contains_key(replica) && !names.contains(replica);
            all.extend(replicas.filter(is_new));
        }
        all
    }
}

fn replica_name(service: &str, number: u64) -> String {
    format!("{service}-replica-{number}")
}

/// Makes each further replica a service of its own, such as `lock-replica-2`, and gives every
/// container the name that Compose would.
fn add_replicas(config: &mut Value) {
    let project = config["name"].as_str().unwrap_or_default().to_owned();
    let services = config["services"].as_object().cloned().unwrap_or_default();
    for (name, mut service) in services {
        if !service.is_object() {
            continue;
        }
        if service["container_name"].is_null() {
            service["container_name"] = format!("{project}-{name}-1").into();
        }
        config["services"][&name] = service.clone();
        let count = service["deploy"]["replicas"]
            .as_u64()
            .or(service["scale"].as_u64());
        let Some(count @ 2..=MOST_REPLICAS) = count else {
            continue;
        };

        service["deploy"]["replicas"] = 1.into();
        service["scale"] = 1.into();
        if service["image"].is_null() {
            service["image"] = format!("{project}-{name}").into();
        }
        config["services"][&name] = service.clone();
        service["x-replica-of"] = name.clone().into();
        for number in 2..=count {
            service["container_name"] = format!("{project}-{name}-{number}").into();
            config["services"][replica_name(&name, number)] = service.clone();
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Service {
    pub image: Option<String>,
    pub build: Option<Value>,
    pub entrypoint: Option<Vec<String>>,
    pub command: Option<Vec<String>>,
    pub environment: BTreeMap<String, Option<String>>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    pub hostname: Option<String>,
    pub container_name: Option<String>,
    pub links: Vec<String>,
    pub networks: BTreeMap<String, Option<Attachment>>,
    pub healthcheck: HealthCheck,
    pub depends_on: BTreeMap<String, Dependency>,
    pub volumes: Vec<Mount>,
    pub secrets: Vec<Mount>,
    pub configs: Vec<Mount>,
    pub tmpfs: Vec<String>,
    pub cap_add: Option<Vec<String>>,
    pub cap_drop: Option<Vec<String>>,
    pub security_opt: Option<Vec<String>>,
    pub sysctls: Option<HashMap<String, String>>,
    pub extra_hosts: Vec<String>,
    pub dns: Option<Vec<String>>,
    pub dns_search: Option<Vec<String>>,
    pub read_only: Option<bool>,
    pub ulimits: BTreeMap<String, Value>,
    pub mem_limit: Value,
    pub shm_size: Value,
    pub cpus: Value,
    pub deploy: Value,
    pub scale: Option<u64>,
    pub stop_signal: Option<String>,
    #[serde(rename = "x-replica-of")]
    pub replica_of: Option<String>,
    #[serde(flatten)]
    pub others: BTreeMap<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Attachment {
    pub aliases: Vec<String>,
    pub ipv4_address: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct HealthCheck {
    pub test: Option<Vec<String>>,
    pub disable: bool,
}

#[derive(Deserialize)]
pub(super) struct Dependency {
    pub condition: Condition,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Mount {
    #[serde(rename = "type")]
    pub kind: String,
    pub source: String,
    pub target: String,
    pub read_only: bool,
    pub volume: Value,
}
