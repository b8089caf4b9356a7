//! Describes servers that the user started, either as Docker containers or as `host:port`
//! addresses. For containers, it also finds the Docker network that they share, and free addresses
//! in it for the workers.

use std::net::Ipv4Addr;

use bollard::models::{ContainerInspectResponse, NetworkInspect};

use super::HostError;
use super::images::fnv;

/// The location of servers that are already running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Running {
    Containers(Containers),
    /// The `host:port` addresses of servers that Fencepost does not control.
    Endpoints(Vec<String>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Containers {
    /// The names of the containers, or of the services in a compose project.
    pub names: Vec<String>,
    pub compose: Option<String>,
    /// The network to use, if the containers share more than one.
    pub network: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Network {
    pub name: String,
    pub bridge: String,
    pub gateway: Ipv4Addr,
    pub prefix: u8,
    taken: Vec<u32>,
}

/// The maximum number of addresses that are reserved for workers.
const WORKERS: u32 = 256;

impl Network {
    pub(crate) fn of(seen: &NetworkInspect) -> Result<Self, HostError> {
        let name = seen.name.clone().unwrap_or_default();
        let wrong = |reason: &str| unusable(&name, reason);
        if seen.driver.as_deref() != Some("bridge") {
            return Err(wrong(
                "workers can only join networks that use the `bridge` driver",
            ));
        }
        let configs = seen.ipam.iter().flat_map(|i| i.config.iter().flatten());
        let found = configs.into_iter().find_map(|c| {
            let (from, prefix) = c.subnet.as_ref()?.split_once('/')?;
            let (from, prefix): (Ipv4Addr, u8) = (from.parse().ok()?, prefix.parse().ok()?);
            let gateway = c.gateway.as_ref().and_then(|g| g.parse().ok());
            Some((
                gateway.unwrap_or(Ipv4Addr::from(u32::from(from) + 1)),
                prefix,
            ))
        });
        let (gateway, prefix) = found.ok_or_else(|| wrong("it has no IPv4 subnet"))?;
        let own = seen
            .options
            .as_ref()
            .and_then(|o| o.get("com.docker.network.bridge.name"));
        let id = seen.id.clone().unwrap_or_default();
        let members = seen.containers.iter().flat_map(|c| c.values());
        let taken = members.filter_map(|c| {
            let addr = c.ipv4_address.as_deref()?.split('/').next()?;
            addr.parse::<Ipv4Addr>().ok().map(u32::from)
        });
        Ok(Self {
            bridge: own
                .cloned()
                .unwrap_or_else(|| format!("br-{}", id.get(..12).unwrap_or(&id))),
            taken: taken.collect(),
            gateway,
            prefix,
            name,
        })
    }

    /// Whether Docker would assign a starting container an address lower than `addr`.
    pub(crate) fn has_room_below(&self, addr: Ipv4Addr) -> bool {
        let size = 1_u32
            .checked_shl(32 - u32::from(self.prefix))
            .unwrap_or(u32::MAX);
        let first = (u32::from(self.gateway) & !(size - 1)) + 1;
        (first..u32::from(addr)).any(|a| a != u32::from(self.gateway) && !self.taken.contains(&a))
    }

    /// Finds a block of free addresses for the workers, and returns the first. It is near the end
    /// of the subnet, because Docker assigns from the start. Concurrent runs pick different blocks.
    pub(crate) fn room(&self, run_id: &str) -> Result<Ipv4Addr, HostError> {
        let size = 1_u32
            .checked_shl(32 - u32::from(self.prefix))
            .unwrap_or(u32::MAX);
        let end = (u32::from(self.gateway) | (size - 1)) - 1;
        let row = (size / 4).min(WORKERS + 1);
        let rows = size / 2 / row.max(1);
        let first = u32::try_from(fnv(run_id.as_bytes()) >> 40).unwrap_or(0);
        let starts = (0..rows).map(|n| end - row * ((first + n) % rows + 1));
        let free = |from: &u32| {
            let here = *from..*from + row;
            !here.contains(&u32::from(self.gateway)) && !self.taken.iter().any(|t| here.contains(t))
        };
        let found = if row < 4 {
            None
        } else {
            starts.into_iter().find(free)
        };
        found.map(Ipv4Addr::from).ok_or_else(|| {
            unusable(
                &self.name,
                "its subnet has too few free addresses for workers",
            )
        })
    }
}

fn unusable(name: &str, reason: &str) -> HostError {
    HostError::Unavailable {
        what: format!("network {name}"),
        reason: reason.into(),
        hint: "set `endpoints` instead of `containers`; faults then act on the workers, not on the servers".into(),
    }
}

/// The networks of a container, with its address in each.
pub(super) fn networks(seen: &ContainerInspectResponse) -> Vec<(String, Ipv4Addr)> {
    let all = seen
        .network_settings
        .as_ref()
        .and_then(|s| s.networks.as_ref());
    let all = all.into_iter().flatten();
    let mut found: Vec<_> = all
        .filter_map(|(name, at)| Some((name.clone(), at.ip_address.as_ref()?.parse().ok()?)))
        .collect();
    found.sort_unstable();
    found
}

pub(super) fn address(seen: &ContainerInspectResponse, network: &str) -> Option<Ipv4Addr> {
    let all = networks(seen);
    all.into_iter()
        .find(|(name, _)| name == network)
        .map(|(_, addr)| addr)
}

/// Whether the container has a static address in this network.
pub(super) fn is_fixed(seen: &ContainerInspectResponse, network: &str) -> bool {
    let settings = seen.network_settings.as_ref();
    let at = settings.and_then(|s| s.networks.as_ref()?.get(network)?.ipam_config.as_ref());
    at.and_then(|c| c.ipv4_address.as_ref())
        .is_some_and(|a| !a.is_empty())
}

/// The network that all containers are in.
pub(super) fn shared(
    each: &[Vec<(String, Ipv4Addr)>],
    wanted: Option<&str>,
) -> Result<String, HostError> {
    let has =
        |networks: &Vec<(String, Ipv4Addr)>, name: &str| networks.iter().any(|(n, _)| n == name);
    let candidates = each.first().into_iter().flatten().map(|(name, _)| name);
    let mut common = candidates.filter(|name| each.iter().all(|networks| has(networks, name)));
    let found = match wanted {
        Some(name) => common.find(|n| *n == name),
        None => common.next(),
    };
    found.cloned().ok_or_else(|| match wanted {
        Some(name) => unusable(name, "not all containers are connected to it"),
        None => unusable(
            "of the containers",
            "the containers have no network in common",
        ),
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn network(gateway: &str, prefix: u8, taken: &[&str]) -> Network {
        Network {
            name: "n".into(),
            bridge: "br-1".into(),
            gateway: gateway.parse().unwrap(),
            prefix,
            taken: taken
                .iter()
                .map(|t| t.parse::<Ipv4Addr>().unwrap().into())
                .collect(),
        }
    }

    #[test]
    fn workers_get_addresses_that_nobody_has() {
        let wide = network("172.20.0.1", 16, &[]);
        for run in ["a", "b", "c"] {
            let from = wide.room(run).unwrap();
            assert!(
                from.octets()[2] >= 127 && from < Ipv4Addr::new(172, 20, 254, 254),
                "{from}"
            );
        }
        let small = network("10.0.0.1", 24, &["10.0.0.200", "10.0.0.2"]);
        for run in ["a", "b", "c"] {
            let from = u32::from(small.room(run).unwrap());
            assert!(!(from..from + 64).contains(&u32::from(Ipv4Addr::new(10, 0, 0, 200))));
        }
        assert!(network("10.0.0.1", 30, &[]).room("a").is_err());
    }

    #[test]
    fn a_gap_below_an_address_is_seen() {
        let full = network("10.0.0.1", 24, &["10.0.0.2", "10.0.0.3", "10.0.0.4"]);
        assert!(!full.has_room_below(Ipv4Addr::new(10, 0, 0, 4)));
        let gap = network("10.0.0.1", 24, &["10.0.0.3", "10.0.0.4"]);
        assert!(gap.has_room_below(Ipv4Addr::new(10, 0, 0, 4)));
        assert!(!gap.has_room_below(Ipv4Addr::new(10, 0, 0, 2)));
    }

    #[test]
    fn containers_must_share_a_network() {
        let at = |names: &[&str]| -> Vec<(String, Ipv4Addr)> {
            names
                .iter()
                .map(|n| (n.to_string(), Ipv4Addr::LOCALHOST))
                .collect()
        };
        let both = [at(&["a", "b"]), at(&["b", "c"])];
        assert_eq!(shared(&both, None).unwrap(), "b");
        assert!(
            shared(&both, Some("a"))
                .unwrap_err()
                .to_string()
                .contains("not all")
        );
        assert!(shared(&[at(&["a"]), at(&["c"])], None).is_err());
    }
}
