//! Applies and verifies a network fault on both IPv4 and IPv6, if the processes have both
//! addresses. If a partition covered only IPv4, a cluster that uses IPv6 would appear to survive a
//! fault that never affected it.

use std::net::IpAddr;

use async_trait::async_trait;
use fencepost_history::body::FaultStatus;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};

use crate::env::Env;
use crate::fault::{Handle, Installed};
use crate::net::NetNs;
use crate::net::probe::Link;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

/// Installs a fault by calling `on` with `procs`. If any of `links` also exists over IPv6, `on` is
/// called concurrently with the processes on those links, using their IPv6 addresses.
pub(crate) async fn install<F>(
    procs: Vec<Proc>,
    links: &[Link],
    on: impl Fn(Vec<Proc>) -> F,
) -> Installed
where
    F: Future<Output = Result<Installed, Reason>>,
{
    let failed = |r| Installed::nothing(Receipt::indeterminate(r));
    let six = match over_ipv6(&procs, links).await {
        Ok(six) if six.is_empty() => return on(procs).await.unwrap_or_else(failed),
        Ok(six) => six,
        Err(r) => return failed(r),
    };
    let (four, six) = tokio::join!(on(procs), on(six));
    let (four, six) = (four.unwrap_or_else(failed), six.unwrap_or_else(failed));
    Installed {
        receipt: both(four.receipt, six.receipt),
        since: four.since.max(six.since),
        handle: match (four.handle, six.handle) {
            (Some(four), Some(six)) => Some(Box::new(Both { four, six })),
            (four, six) => four.or(six),
        },
    }
}

/// Returns the entries of `procs` for the targets, skipping targets that it does not contain.
pub(crate) fn among(procs: &[Proc], targets: &[Proc]) -> Result<Vec<Proc>, Reason> {
    let same = |t: &Proc| procs.iter().find(|p| p.id == t.id).cloned();
    let found: Vec<Proc> = targets.iter().filter_map(same).collect();
    match found.is_empty() {
        true => Err(Reason::new("none of the targets is running")),
        false => Ok(found),
    }
}

async fn over_ipv6(procs: &[Proc], links: &[Link]) -> Result<Vec<Proc>, Reason> {
    let mut six = Vec::new();
    for p in procs {
        // Skip a process with no address or namespace. The fault itself rejects it if it needs
        // them.
        if let (Some(addr @ IpAddr::V4(_)), Ok(ns)) = (p.addr, NetNs::of(p)) {
            let addr = ns.enter(move || beside(addr)).await?;
            six.extend(addr.map(|_| Proc { addr, ..p.clone() }));
        }
    }
    let able = Proc::ids(&six);
    let whole = links
        .iter()
        .filter(|(a, b)| able.contains(a) && able.contains(b));
    let ends: Vec<ProcId> = whole.flat_map(|(a, b)| [*a, *b]).collect();
    six.retain(|p| ends.contains(&p.id));
    Ok(six)
}

/// Returns the IPv6 address of the interface that has `addr`. Link-local addresses are ignored,
/// because every interface has one and no server is addressed by it.
fn beside(addr: IpAddr) -> Result<Option<IpAddr>, Reason> {
    let all: Vec<InterfaceAddress> = getifaddrs()?.collect();
    let four = |i: &InterfaceAddress| Some(IpAddr::V4(i.address?.as_sockaddr_in()?.ip()));
    let Some(ours) = all.iter().find(|i| four(i) == Some(addr)) else {
        return Ok(None);
    };
    let same = all
        .iter()
        .filter(|i| i.interface_name == ours.interface_name);
    let mut six = same.filter_map(|i| Some(i.address?.as_sockaddr_in6()?.ip()));
    Ok(six.find(|a| !a.is_unicast_link_local()).map(IpAddr::V6))
}

/// Merges the IPv4 and IPv6 receipts. The fault is verified only if both are.
fn both(mut four: Receipt, six: Receipt) -> Receipt {
    if let (None, Some(why)) = (&four.reason, six.reason) {
        four.status = FaultStatus::Indeterminate;
        four.reason = Some(Reason(format!("over IPv6: {why}")));
    }
    four.proof("ipv6", six.evidence)
}

struct Both {
    four: Box<dyn Handle>,
    six: Box<dyn Handle>,
}

#[async_trait]
impl Handle for Both {
    async fn heal(&mut self, env: &dyn Env) -> Receipt {
        let (four, six) = tokio::join!(self.four.heal(env), self.six.heal(env));
        both(four, six)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;
    use crate::net::nft;
    use crate::registry::build_fault;
    use crate::testing::net::Rig;
    use crate::testing::{TestEnv, block_on, order};

    /// Two nodes with both addresses, and a worker with IPv4 alone.
    fn rig() -> (Rig, TestEnv) {
        let (rig, env) = Rig::with_queues(&[ProcId::Node(0), ProcId::Node(1), ProcId::Worker(0)]);
        for i in 0..2 {
            let addr = format!("fd09::{}/64", i + 1);
            let add = || nft::run("ip", &["addr", "add", &addr, "dev", "eth0", "nodad"], "");
            rig.ns(i).run(add).expect("this test needs IPv6");
        }
        // A new link may lose its first neighbour solicitation, and the retry comes a second later.
        block_on(async {
            let link = (ProcId::Node(0), ProcId::Node(1));
            let six = over_ipv6(&rig.procs, &[link]).await.unwrap();
            let probe = crate::net::probe::Probe::open(&[&six[0], &six[1]])
                .await
                .unwrap();
            probe
                .connection(link, std::time::Duration::from_secs(10))
                .await
                .unwrap();
        });
        (rig, env)
    }

    async fn on_first(env: &TestEnv, fault: &str, params: &Value) -> Installed {
        let o = order(fault, "node:0", params.clone());
        let fault = build_fault(fault, &o.params).unwrap();
        fault.install(env, &o, &env.procs()[..1]).await
    }

    #[test]
    #[ignore = "needs root, nft and iptables"]
    fn every_fault_of_the_network_shows_and_heals_on_both() {
        let (rig, env) = rig();
        let cases = [
            ("partition", json!({"from": "all"})),
            ("partition", json!({"direction": "in"})),
            ("partition", json!({"how": "reset"})),
            (
                "packets",
                json!({"shape": {"delay_ms": 40, "duplicate": 0.5}}),
            ),
            (
                "packets",
                json!({"shape": {"loss": 0.5}, "direction": "in"}),
            ),
            ("packets", json!({"shape": {"drop_replies": true}})),
            ("connection-close", json!({"after_bytes": 5, "from": "all"})),
            ("connection-close", json!({"how": "half-open"})),
        ];
        block_on(async {
            for (fault, params) in cases {
                let Installed {
                    receipt, handle, ..
                } = on_first(&env, fault, &params).await;
                assert_eq!(
                    receipt.status,
                    FaultStatus::Installed,
                    "{params} {receipt:?}"
                );
                assert_ne!(receipt.evidence["ipv6"], json!({}), "{params}");
                if params["how"] == "reset" {
                    assert_eq!(receipt.evidence["ipv6"]["tcp"], json!({"refused": 2}));
                }
                let healed = handle.unwrap().heal(&env).await;
                assert_eq!(healed.status, FaultStatus::Healed, "{params} {healed:?}");
                assert_eq!(rig.ns(0).run(nft::rules).unwrap(), "", "{params}");
            }
        });
    }

    #[test]
    #[ignore = "needs root, nft and iptables"]
    fn an_effect_on_ipv4_alone_is_not_called_installed() {
        let (rig, _env) = rig();
        let only_four = |procs: Vec<Proc>| async move {
            match procs[0].addr.unwrap() {
                IpAddr::V4(_) => Ok(Installed::nothing(Receipt::installed())),
                IpAddr::V6(_) => Err(Reason::new("packets pass")),
            }
        };
        let to = |id| {
            block_on(install(
                rig.procs.clone(),
                &[(ProcId::Node(0), id)],
                only_four,
            ))
            .receipt
        };
        assert_eq!(to(ProcId::Node(1)).status, FaultStatus::Indeterminate);
        assert_eq!(to(ProcId::Worker(0)), Receipt::installed(), "no IPv6 there");
    }

    #[test]
    #[ignore = "needs root, nft and iptables"]
    fn what_a_dead_controller_left_is_removed_from_both() {
        let (rig, env) = rig();
        block_on(async {
            let _closed = on_first(&env, "connection-close", &json!({})).await;
            let _cut = on_first(&env, "partition", &json!({})).await;
            assert!(rig.ns(0).run(nft::rules).unwrap().contains("table ip6"));
            crate::mend::rules(rig.procs[0].netns.as_ref().unwrap(), env.run_id()).unwrap();
            assert_eq!(rig.ns(0).run(nft::rules).unwrap(), "");
        });
    }
}
