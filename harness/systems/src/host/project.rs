//! Describes containers that run an image as it ships, with its own entrypoint, user and volumes.
//! These settings extend [`NodeSpec`](super::NodeSpec), which is released and cannot get new
//! fields.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bollard::models::HostConfig;

/// The containers of one cluster, by node index. The lock servers come first. The others run
/// beside them, and are never faulted.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Project {
    pub(crate) containers: Vec<Container>,
    /// One service for each image that Compose builds.
    pub(crate) builds: Vec<String>,
    /// The Compose files. There are none if the containers come from a plain system file.
    pub(crate) files: Vec<PathBuf>,
    /// What else `--plan` says, such as the services that are left out.
    pub(crate) remarks: Vec<String>,
    /// The settings of the Compose file that have no effect on a copy.
    pub(crate) unused: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Container {
    pub name: String,
    pub image: String,
    pub role: Role,
    pub env: BTreeMap<String, String>,
    /// For this field and the next five, `None` keeps the image's setting.
    pub entrypoint: Option<Vec<String>>,
    pub command: Option<Vec<String>>,
    pub user: Option<String>,
    pub working_dir: Option<String>,
    /// In Docker's format, which begins with `CMD`, `CMD-SHELL` or `NONE`.
    pub health_check: Option<Vec<String>>,
    pub stop_signal: Option<String>,
    pub hostname: Option<String>,
    /// Every name that resolves to this container.
    pub aliases: Vec<String>,
    /// The addresses that the Compose file gives it. A copy replaces them with its own.
    pub fixed_addresses: Vec<String>,
    pub volumes: Vec<Volume>,
    /// The containers for which the first start waits, by index.
    pub depends_on: Vec<(usize, Condition)>,
    /// Settings that Docker gets unchanged, such as capabilities and resource limits.
    pub settings: HostConfig,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    #[default]
    Server,
    /// It sets something up, and must exit successfully before the cluster is ready.
    OneShot,
    Companion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
pub(crate) enum Condition {
    #[serde(rename = "service_started")]
    Started,
    #[serde(rename = "service_healthy")]
    Healthy,
    #[serde(rename = "service_completed_successfully")]
    Completed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Volume {
    pub source: Source,
    pub target: String,
    pub read_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Anonymous,
    Named(String),
    Bind(PathBuf),
    Tmpfs,
}

impl Container {
    /// The paths at which its settings mount a tmpfs.
    pub(crate) fn tmpfs_mounts(&self) -> Vec<&str> {
        let volumes = self.volumes.iter().filter(|v| v.source == Source::Tmpfs);
        let short_form = self.settings.tmpfs.iter().flat_map(|mounts| mounts.keys());
        let paths = volumes.map(|volume| &volume.target).chain(short_form);
        paths.map(String::as_str).collect()
    }
}

impl Project {
    /// Whether a volume is the data of the one server that mounts it. A volume that another running
    /// container mounts too must stay shared.
    pub(crate) fn is_data(&self, volume: &Volume) -> bool {
        let users = self.containers.iter().filter(|container| {
            container.role != Role::OneShot
                && container
                    .volumes
                    .iter()
                    .any(|own| own.source == volume.source)
        });
        match volume.source {
            _ if volume.read_only => false,
            Source::Tmpfs => false,
            Source::Anonymous => true,
            Source::Named(_) | Source::Bind(_) => users.count() == 1,
        }
    }

    /// What `--plan` says about the project, apart from its lock servers.
    pub fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for Container {
            name, image, role, ..
        } in &self.containers
        {
            match role {
                Role::Server => {}
                Role::OneShot => notes.push(format!("{name} from image {image} runs to its end")),
                Role::Companion => {
                    notes.push(format!("{name} from image {image} runs without faults"))
                }
            }
        }
        if !self.unused.is_empty() {
            notes.push(format!("a copy does not use: {}", self.unused.join(", ")));
        }
        notes.extend(self.remarks.clone());
        notes
    }
}
