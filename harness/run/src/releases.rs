//! Supports faults that upgrade or downgrade a server, for example from etcd 3.4 to 3.5. It finds
//! the image of each release that the scenario needs, or explains why the change is impossible.

use fencepost_nemesis::release::{Release, is_release};
use fencepost_nemesis::schedule::Plan;
use fencepost_systems::host::{HostKind, NodeSpec};
use fencepost_systems::system::Service;
use fencepost_testbed::env::node_in;

pub(crate) fn wanted(plans: &[Plan]) -> Vec<Release> {
    let faults = plans.iter().flat_map(Plan::faults);
    faults.filter_map(|(fault, _)| fault.release()).collect()
}

/// The specification of each node in each wanted release. `host` is `None` if the servers are
/// external.
///
/// # Errors
/// If the service cannot be changed to one of the releases.
pub(crate) fn nodes(
    wanted: &[Release],
    nodes: &[NodeSpec],
    host: Option<HostKind>,
) -> Result<Vec<NodeSpec>, String> {
    let mut all = Vec::new();
    for release in wanted {
        let cannot = |why: &str| refusal(release, why);
        match host {
            None => return Err(cannot("its servers are external; let the run start them")),
            Some(HostKind::Local) => {
                return Err(cannot(
                    "the local host has only the release on PATH; use --on docker",
                ));
            }
            Some(HostKind::Docker | HostKind::Swarm) => {}
        }
        for node in nodes {
            if node.layered || node.tmpfs_bytes.is_some() {
                return Err(cannot(
                    "its disk cannot move to another container; remove `disk` and `disk_mb`",
                ));
            }
            let none = || cannot("no built-in image has that release; give the fault an `image`");
            all.push(node_in(node, release).ok_or_else(none)?);
        }
    }
    Ok(all)
}

/// Checks the wanted releases against what the started servers report.
///
/// # Errors
/// If a change of release could not be proved, or would change nothing.
pub(crate) fn check_service(wanted: &[Release], service: &Service) -> Result<(), String> {
    let Some(first) = wanted.first() else {
        return Ok(());
    };

    if service.server_version.is_none() {
        let why = "its servers do not report their versions; see `fencepost explain faults`";
        return Err(refusal(first, why));
    }
    if wanted
        .iter()
        .all(|r| is_release(&service.version, &r.number))
    {
        let why = "the servers already run that release; start from another `params.release`";
        return Err(refusal(first, why));
    }
    Ok(())
}

fn refusal(release: &Release, why: &str) -> String {
    format!("cannot restart as release {}: {why}", release.number)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::Arc;

    use fencepost_nemesis::ProcId;
    use fencepost_nemesis::env::ServerVersion;
    use fencepost_systems::host::Site;
    use fencepost_systems::scenario::find;

    use super::*;

    struct Silent;

    #[async_trait::async_trait]
    impl ServerVersion for Silent {
        async fn version(&self, id: ProcId) -> Result<String, String> {
            Err(format!("{id} does not run"))
        }
    }

    fn recipes(
        faults_of: &str,
        nodes_of: &str,
        version: &str,
        host: HostKind,
    ) -> Result<Vec<String>, String> {
        let s = find(nodes_of).unwrap();
        let specs = s.system.open(s.params).unwrap().nodes(&Site::planned(host));
        let service = Service {
            version: version.into(),
            server_version: Some(Arc::new(Silent)),
            ..Service::default()
        };
        let wanted = wanted(&find(faults_of).unwrap().faults);
        let all = nodes(&wanted, &specs[..1], Some(host))?;
        check_service(&wanted, &service)?;
        Ok(all.into_iter().map(|node| node.recipe).collect())
    }

    #[test]
    fn each_release_has_its_image_or_is_refused() {
        use HostKind::{Docker, Local};
        let (etcd, redis) = ("etcd-upgrade", "redis-upgrade");
        assert_eq!(
            recipes(etcd, etcd, "3.4.23", Docker).unwrap(),
            ["etcd", "etcd-3.4", "etcd"]
        );
        assert!(
            recipes("healthy", etcd, "3.4.23", Local)
                .unwrap()
                .is_empty()
        );
        for (refused, why) in [
            (recipes(etcd, etcd, "3.4.23", Local), "use --on docker"),
            (recipes(etcd, redis, "7.0.15", Docker), "no built-in image"),
            (
                recipes(redis, redis, "8.0.2", Docker),
                "already run that release",
            ),
            (recipes(redis, "disk-full", "0.1.0", Docker), "its disk"),
        ] {
            assert!(refused.unwrap_err().contains(why), "{why}");
        }
    }
}
