//! Applies the parameters that every system accepts, such as `image` and `disk_mb`.

use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_nemesis::release::is_release;
use serde::Deserialize;

use super::operator::{Intervention, Operator};
use super::{
    Facts, LeaderAccess, Params, ServerInfo, Service, System, SystemConf, SystemError, startup,
};
use crate::host::{Host, HostError, HostKind, NodeSpec, OwnImage, Running, Site, Unit};
use crate::images;

/// The names of the parameters that every system accepts.
pub(super) const NAMES: [&str; 5] = ["release", "image", "program", "disk_mb", "disk"];

/// Whether a parameter configures a node's disk, and so means the same for every system.
#[must_use]
pub fn is_of_disk(name: &str) -> bool {
    ["disk_mb", "disk"].contains(&name)
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Common {
    #[serde(skip)]
    system: String,
    /// The server release. On Docker it selects the image. Locally, the program on PATH must
    /// match.
    release: Option<String>,
    /// A third-party image, by name and tag.
    image: Option<String>,
    /// A program to run instead of the first server's, on every server that would run that
    /// program.
    program: Option<String>,
    disk_mb: Option<NonZero<u64>>,
    disk: Disk,
}

/// The kind of disk that holds each node's data.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Disk {
    #[default]
    Plain,
    /// A FUSE layer on which disk faults can act.
    Layered,
}

impl Common {
    /// Removes the common parameters from `params`, and parses them.
    pub(crate) fn take(system: &str, params: &mut Params) -> Result<Self, SystemError> {
        let own = NAMES.iter().filter_map(|name| params.remove_entry(*name));
        let mut own: Params = own.collect();
        crate::quantities::convert(&mut own);
        let made: Self = super::params(system, own)?;
        Ok(Self {
            system: system.into(),
            ..made
        })
    }

    pub(crate) fn around(self, inner: Box<dyn System>) -> Result<Box<dyn System>, SystemError> {
        let common = self;
        Ok(Box::new(Configured { common, inner }))
    }

    /// The image recipe for the requested release. Without such a release or recipe, it is `plain`.
    fn recipe(&self, plain: &str) -> String {
        // A recipe is for a series such as 3.4, of which the release may name a patch.
        let series = |release: &String| Vec::from_iter(release.split('.').take(2)).join(".");
        let series = self.release.as_ref().map(series);
        let other = series.and_then(|series| images::recipe_in(plain, &series));
        other.map_or(plain, |recipe| recipe.name).into()
    }
}

struct Configured {
    common: Common,
    inner: Box<dyn System>,
}

#[async_trait]
impl System for Configured {
    fn facts(&self) -> Facts {
        self.inner.facts()
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let mut nodes = self.inner.nodes(site);
        let main_program = nodes.first().map(|node| node.program.clone());
        for node in &mut nodes {
            node.recipe = self.common.recipe(&node.recipe);
            node.tmpfs_bytes = self.common.disk_mb.map(|mb| mb.get() << 20);
            node.layered = self.common.disk == Disk::Layered;
            if let Some(image) = &self.common.image {
                node.image = Some(OwnImage::Named(image.clone()));
            }
            if let Some(program) = &self.common.program
                && main_program.as_ref() == Some(&node.program)
            {
                node.program.clone_from(program);
            }
        }
        nodes
    }

    async fn start_servers(
        &self,
        host: &Arc<dyn Host>,
        nodes: Vec<NodeSpec>,
    ) -> Result<Vec<Arc<Unit>>, HostError> {
        self.inner.start_servers(host, nodes).await
    }

    fn prefers_docker(&self) -> bool {
        self.inner.prefers_docker()
    }

    fn running(&self) -> Option<Running> {
        self.inner.running()
    }

    fn client(&self, site: &Site) -> SystemConf {
        self.inner.client(site)
    }

    fn leader_access(&self) -> LeaderAccess {
        self.inner.leader_access()
    }

    fn port(&self, node: usize) -> Option<u16> {
        self.inner.port(node)
    }

    fn server_info(&self, node: usize) -> ServerInfo {
        self.inner.server_info(node)
    }

    fn server_test_params(&self) -> Params {
        self.inner.server_test_params()
    }

    fn parameters(&self) -> Vec<String> {
        self.inner.parameters()
    }

    fn leads(&self) -> bool {
        self.inner.leads()
    }

    fn recovery(&self) -> Option<Duration> {
        self.inner.recovery()
    }

    fn worker(&self, dir: &Path) -> std::io::Result<Option<String>> {
        self.inner.worker(dir)
    }

    fn maintenance(&self) -> Vec<String> {
        self.inner.maintenance()
    }

    async fn maintain(&self, host: &Arc<dyn Host>, name: &str, node: usize) -> Result<(), String> {
        self.inner.maintain(host, name, node).await
    }

    fn operator(&self) -> Operator {
        self.inner.operator()
    }

    async fn intervene(
        &self,
        host: &Arc<dyn Host>,
        intervention: Intervention,
        lock: &str,
    ) -> Result<String, String> {
        self.inner.intervene(host, intervention, lock).await
    }

    /// Waits until the service is ready, and checks its release. Fails at once if a server exits.
    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let nodes = self.inner.nodes(host.site());
        let service = tokio::select! {
            joined = self.inner.join(host, within) => joined?,
            reason = startup::first_exit(host.as_ref(), &nodes) => {
                return Err(SystemError::NotReady {
                    system: self.common.system.clone(),
                    within: Duration::ZERO,
                    reason,
                });
            }
        };
        let (release, version) = (self.common.release.as_ref(), &service.version);
        let Some(wanted) = release.filter(|wanted| !is_release(version, wanted)) else {
            return Ok(service);
        };
        let advice = match host.site().kind {
            _ if version.is_empty() => "unknown: add a `version` command to its file",
            HostKind::Local => ": put that release first on PATH, or use --on docker",
            HostKind::Docker | HostKind::Swarm => ": see `fencepost images list`",
        };
        let reason = format!("release {wanted} was requested, but the server is {version}{advice}");
        Err(super::api::wrong_params(&self.common.system, reason))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn keys_are_taken_and_checked() {
        let mut p: Params = serde_json::from_str(r#"{"release":"7.0","x":1}"#).unwrap();
        let common = Common::take("redis", &mut p).unwrap();
        assert_eq!(common.recipe("redis"), "redis-7.0");
        assert_eq!(common.recipe("raftlock"), "raftlock");
        assert_eq!(p.len(), 1);
        let mut p: Params = serde_json::from_str(r#"{"disk_mb":0}"#).unwrap();
        assert!(Common::take("redis", &mut p).is_err());
        let mut p: Params = serde_json::from_str(r#"{"disk":"layered"}"#).unwrap();
        assert_eq!(Common::take("redis", &mut p).unwrap().disk, Disk::Layered);
    }
}
