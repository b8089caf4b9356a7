//! Creates and removes a run's Docker network, which has an unused subnet and a bridge that
//! Fencepost names.

use std::collections::HashMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::errors::Error::{self, DockerResponseServerError};
use bollard::models::{Ipam, IpamConfig, NetworkCreateRequest};
use bollard::query_parameters::{
    ListContainersOptionsBuilder, ListNetworksOptions, ListNetworksOptionsBuilder,
    ListVolumesOptions, RemoveContainerOptionsBuilder, RemoveVolumeOptions,
};
use futures_util::future::join_all;
use rand::seq::SliceRandom;

use super::engine::{LABEL, docker_error, volumes_of};
use crate::host::images::fnv;
use crate::host::machine::blocking;
use crate::host::{HostError, net};

pub(super) const PREFIX: u8 = 22;
/// The first of 128 candidate subnets of 1,024 addresses each, in a rarely used part of 10/8.
const FIRST: Ipv4Addr = Ipv4Addr::new(10, 214, 0, 0);
const CANDIDATES: u32 = 128;
/// How long to retry removing a volume that is in use. Its container may still be being created, or
/// another process may be removing it.
const IN_USE: Duration = Duration::from_secs(30);

pub(super) struct Made {
    pub name: String,
    pub base: Ipv4Addr,
    pub gateway: Ipv4Addr,
    pub prefix: u8,
}

/// An inclusive range of IPv4 addresses.
type Range = (u32, u32);

pub(super) async fn create(docker: &Docker, run_id: &str, bridge: &str) -> Result<Made, HostError> {
    let name = ("com.docker.network.bridge.name".into(), bridge.into());
    let kind = NetworkCreateRequest {
        driver: Some("bridge".into()),
        options: Some(HashMap::from([name])),
        labels: Some(HashMap::from([(LABEL.into(), run_id.into())])),
        ..NetworkCreateRequest::default()
    };
    in_free_subnet(docker, run_id, kind).await
}

/// Creates an internal overlay network across the swarm's engines, and returns its first address.
pub(crate) async fn create_overlay(
    docker: &Docker,
    run_id: &str,
    labels: HashMap<String, String>,
) -> Result<Ipv4Addr, HostError> {
    let kind = NetworkCreateRequest {
        driver: Some("overlay".into()),
        attachable: Some(true),
        internal: Some(true),
        labels: Some(labels),
        ..NetworkCreateRequest::default()
    };
    Ok(in_free_subnet(docker, run_id, kind).await?.base)
}

async fn in_free_subnet(
    docker: &Docker,
    run_id: &str,
    kind: NetworkCreateRequest,
) -> Result<Made, HostError> {
    let mut taken = routes();
    let networks = docker.list_networks(None::<ListNetworksOptions>).await;
    for n in networks.map_err(|e| docker_error("networks", &e))? {
        let configs = n.ipam.and_then(|i| i.config).unwrap_or_default();
        taken.extend(configs.iter().filter_map(|c| cidr(c.subnet.as_deref()?)));
    }
    let name = format!("fencepost-{run_id}");
    let mut last = "every candidate subnet is in use; remove unused Docker networks".to_string();
    let overlay = kind.attachable == Some(true);
    let mut free: Vec<Ipv4Addr> = candidates(&taken).collect();
    if overlay {
        // A swarm accepts overlapping subnets, and the network fails later. Choose at random, so
        // that runs that start together are unlikely to collide.
        free.shuffle(&mut rand::rng());
    }
    for base in free {
        // A swarm assigns an address to each engine. Limit it to the last 128, which no unit uses.
        let own = Ipv4Addr::from(u32::from(base) + (1 << (32 - PREFIX)) - 128);
        let gateway = Ipv4Addr::from(u32::from(base) + 1);
        let request = NetworkCreateRequest {
            name: name.clone(),
            ipam: Some(Ipam {
                config: Some(vec![IpamConfig {
                    subnet: Some(format!("{base}/{PREFIX}")),
                    gateway: Some(gateway.to_string()),
                    ip_range: overlay.then(|| format!("{own}/25")),
                    ..IpamConfig::default()
                }]),
                ..Ipam::default()
            }),
            ..kind.clone()
        };
        match docker.create_network(request).await {
            Ok(_) => {
                return Ok(Made {
                    name,
                    base,
                    gateway,
                    prefix: PREFIX,
                });
            }
            // Another run may have taken it since we looked.
            Err(e) => last = docker_error("network", &e).to_string(),
        }
        if !last.contains("overlap") {
            break;
        }
    }
    Err(HostError::Network {
        what: "a subnet for the run".into(),
        reason: last,
    })
}

fn candidates(taken: &[Range]) -> impl Iterator<Item = Ipv4Addr> + '_ {
    let size = 1 << (32 - PREFIX);
    (0..CANDIDATES)
        .map(move |n| u32::from(FIRST) + n * size)
        .filter(move |from| {
            taken
                .iter()
                .all(|(a, b)| from + size - 1 < *a || *b < *from)
        })
        .map(Ipv4Addr::from)
}

fn cidr(text: &str) -> Option<Range> {
    let (addr, bits) = text.split_once('/')?;
    let (addr, bits): (Ipv4Addr, u32) = (addr.parse().ok()?, bits.parse().ok()?);
    let host = u32::MAX.checked_shr(bits).unwrap_or(0);
    let from = u32::from(addr) & !host;
    Some((from, from | host))
}

/// The networks to which this machine has a route, excluding the default route.
fn routes() -> Vec<Range> {
    let table = procfs::net::route();
    let table = table.inspect_err(|e| tracing::warn!("cannot read the routing table: {e}"));
    let routes = table.into_iter().flatten();
    routes
        .filter_map(|route| routed(route.destination, route.mask))
        .collect()
}

fn routed(destination: Ipv4Addr, mask: Ipv4Addr) -> Option<Range> {
    let (to, mask) = (u32::from(destination), u32::from(mask));
    (mask != 0).then_some((to & mask, to | !mask))
}

/// The numbers of containers and networks that a cleanup removed.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Removed {
    pub containers: usize,
    pub networks: usize,
}

/// Removes every container and network that carries the run's label, and the run's volumes.
pub(crate) async fn remove_run(docker: &Docker, run_id: &str) -> Result<Removed, HostError> {
    let mut removed = Removed::default();
    let label = format!("{LABEL}={run_id}");
    let filters = HashMap::from([("label", vec![label.as_str()])]);
    let until = Instant::now() + IN_USE;
    loop {
        let containers = remove_containers(docker, &filters).await?;
        removed.containers = removed.containers.max(containers);
        match remove_volumes(docker, run_id).await {
            Err(DockerResponseServerError {
                status_code: 409, ..
            }) if Instant::now() < until => tokio::time::sleep(IN_USE / 100).await,
            done => break done.map_err(|e| docker_error("the run's volumes", &e))?,
        }
    }
    let mine = ListNetworksOptionsBuilder::default()
        .filters(&filters)
        .build();
    let networks = docker.list_networks(Some(mine)).await;
    for id in networks
        .map_err(|e| docker_error("networks", &e))?
        .into_iter()
        .filter_map(|n| n.id)
    {
        let went = docker.remove_network(&id).await.or_else(gone);
        went.map_err(|e| docker_error("removing a network", &e))?;
        removed.networks += 1;
    }
    Ok(removed)
}

async fn remove_containers(
    docker: &Docker,
    filters: &HashMap<&str, Vec<&str>>,
) -> Result<usize, HostError> {
    let all = ListContainersOptionsBuilder::default()
        .all(true)
        .filters(filters)
        .build();
    let containers = docker.list_containers(Some(all)).await;
    let containers = containers.map_err(|e| docker_error("containers", &e))?;
    let ids: Vec<String> = containers.into_iter().filter_map(|c| c.id).collect();
    let removals = ids.iter().map(|id| {
        let force = RemoveContainerOptionsBuilder::default()
            .force(true)
            .v(true)
            .build();
        docker.remove_container(id, Some(force))
    });
    for result in join_all(removals).await {
        result
            .or_else(gone)
            .map_err(|e| docker_error("removing a container", &e))?;
    }
    Ok(ids.len())
}

async fn remove_volumes(docker: &Docker, run_id: &str) -> Result<(), Error> {
    let all = docker.list_volumes(None::<ListVolumesOptions>).await;
    let prefix = volumes_of(run_id);
    for volume in all?.volumes.into_iter().flatten() {
        if volume.name.starts_with(&prefix) {
            let went = docker.remove_volume(&volume.name, None::<RemoveVolumeOptions>);
            went.await.or_else(gone)?;
        }
    }
    Ok(())
}

/// Like [`remove_run`], but for a killed controller. Docker completes requests even after their
/// client has died, so this repeats until nothing new appears.
pub(crate) async fn remove_settled(docker: &Docker, run_id: &str) -> Result<Removed, HostError> {
    /// If nothing new has appeared for this long, the engine is assumed to be finished.
    const SETTLED: Duration = Duration::from_secs(2);
    let (mut all, mut found) = (Removed::default(), Instant::now());
    while found.elapsed() < SETTLED {
        let removed = remove_run(docker, run_id).await?;
        if removed != Removed::default() {
            found = Instant::now();
        }
        all.containers += removed.containers;
        all.networks += removed.networks;
        tokio::time::sleep(SETTLED / 8).await;
    }
    Ok(all)
}

/// The bridge's name, which is also the prefix of its veths. Interface names must be short.
pub(in crate::host) fn bridge_name(run_id: &str) -> String {
    format!("fp{:06x}", fnv(run_id.as_bytes()) & 0xff_ffff)
}

/// Removes any of the run's interfaces that remain in this namespace. Normally there are none,
/// because a veth disappears with its peer's namespace, and a bridge with its network.
pub(crate) async fn remove_interfaces(run_id: &str) -> Result<usize, HostError> {
    let prefix = bridge_name(run_id);
    let mine: Vec<String> = nix::net::if_::if_nameindex()
        .map_err(|e| HostError::io("interfaces")(e.into()))?
        .iter()
        .filter_map(|i| Some(i.name().to_str().ok()?.to_string()))
        .filter(|n| n.starts_with(&prefix))
        .collect();
    let count = mine.len();
    blocking(move || mine.iter().try_for_each(|name| net::remove_link(name))).await?;
    Ok(count)
}

/// Ignores an error that means that another process is removing the object, or has removed it.
pub(crate) fn gone(e: Error) -> Result<(), Error> {
    match e {
        DockerResponseServerError {
            status_code: 404 | 409,
            ref message,
        } if message.to_lowercase().contains("no such")
            || message.contains("not found")
            || message.contains("already in progress") =>
        {
            Ok(())
        }
        e => Err(e),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn taken_ranges_are_avoided() {
        let first = candidates(&[]).next();
        assert_eq!(first, Some(FIRST));
        let taken = [cidr("10.214.0.0/21"), cidr("10.214.9.7/32")];
        let taken: Vec<Range> = taken.into_iter().flatten().collect();
        let free: Vec<Ipv4Addr> = candidates(&taken).take(2).collect();
        assert_eq!(free[0], Ipv4Addr::new(10, 214, 12, 0));
        assert!(candidates(&[(0, u32::MAX)]).next().is_none());
    }

    #[test]
    fn cidr_is_a_range() {
        assert_eq!(cidr("0.0.0.0/0"), Some((0, u32::MAX)));
        assert_eq!(cidr("1.2.3.4/32"), Some((0x0102_0304, 0x0102_0304)));
        assert_eq!(cidr("fe80::/64"), None);
    }

    #[test]
    fn the_default_route_takes_no_range() {
        assert_eq!(routed(Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED), None);
        let range = routed([172, 17, 0, 0].into(), [255, 255, 0, 0].into());
        assert_eq!(range, Some((0xac11_0000, 0xac11_ffff)));
    }
}
