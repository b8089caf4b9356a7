//! Cuts links with a dedicated nftables table in the targets' network namespaces.
//!
//! The parameter `how` decides what happens on a cut link. With `drop`, the receiver drops the
//! other side's packets. With `reset`, outgoing packets are rejected with a TCP reset, so their
//! sender notices at once. If the other end is idle, it gets its reset when the fault is healed.
//!
//! The fault is verified by sending datagrams over the cut links. They must arrive before the
//! fault, be lost during it, and arrive again after healing. Healing must also leave each
//! namespace's firewall rules as they were before the fault.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::{FaultKind, FaultName};
use rand::Rng;
use serde::Deserialize;
use serde_json::json;

use super::cuts::{Direction, From, Shape, cuts};
use super::dual_stack;
use crate::env::Env;
use crate::fault::{Fault, Handle, Installed, Place, Preset};
use crate::net::firewall::{Apply, Firewall};
use crate::net::probe::{Link, Probe};
use crate::net::{half_open, nft};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str = "block traffic between servers, or between workers and servers";

/// Time to probe the healthy links and to read the existing firewall rules.
const LEAD: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, Default, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Partition {
    /// `isolate` (default) separates the targets, as a group, from the processes that `from`
    /// selects. `halves` splits the targets into two random halves. `bridge` splits them into two
    /// groups, with one node that can reach both. `majorities-ring` lets each node reach a
    /// different majority, and needs at least four nodes.
    #[schemars(with = "serde_json::Value")]
    shape: Shape,
    /// The processes from which `isolate` separates the targets: `nodes` (default), `workers` or
    /// `all`.
    #[schemars(with = "serde_json::Value")]
    from: From,
    /// Which packets are blocked: `both` (default), `in` (packets to the targets) or `out`
    /// (packets from the targets).
    #[schemars(with = "serde_json::Value")]
    direction: Direction,
    /// `drop` (default) to drop packets silently, or `reset` to answer TCP packets with RST.
    #[schemars(with = "serde_json::Value")]
    how: How,
}

/// What happens to a packet on a cut link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum How {
    /// The packet is dropped silently.
    #[default]
    Drop,
    /// TCP is answered with a reset; everything else is dropped.
    Reset,
}

impl Partition {
    fn links(&self, all: &[Proc], order: &Order, hit: &[Proc]) -> Result<BTreeSet<Link>, Reason> {
        self.of_ids(&Proc::ids(all), &Proc::ids(hit), &mut order.rng())
    }

    fn of_ids(
        &self,
        all: &[ProcId],
        hit: &[ProcId],
        rng: &mut impl Rng,
    ) -> Result<BTreeSet<Link>, Reason> {
        cuts(self.shape, self.direction, self.from, all, hit, rng)
    }
}

/// Partitions the targets from the other servers.
pub fn isolate() -> Preset {
    Preset::new(FaultName::Partition, Partition::default())
}

/// Partitions one half of the targets from the other. With two targets, that cuts one link.
pub fn split_in_halves() -> Preset {
    let partition = Partition {
        shape: Shape::Halves,
        ..Partition::default()
    };
    Preset::new(FaultName::Partition, partition)
}

#[async_trait]
impl Fault for Partition {
    fn kind(&self) -> FaultKind {
        FaultKind::Cut
    }

    fn takes(&self) -> &'static [&'static str] {
        &["namespaces", "nft"]
    }

    fn place(&self) -> Place {
        Place::Controller
    }

    fn promotes(&self) -> bool {
        true
    }

    fn deposes(&self) -> bool {
        true
    }

    fn available(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        self.links(&env.procs(), order, targets)?;
        for p in targets {
            Firewall::of(p)?;
        }
        match targets.iter().all(|p| p.agent().is_some()) {
            true => Ok(()),
            false => nft::have("nft", "nftables"),
        }
    }

    fn reaches(&self, all: &[ProcId], targets: &[ProcId]) -> Result<(), Reason> {
        let rng = &mut Order::default().rng();
        self.of_ids(all, targets, rng).map(drop)
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        let procs = env.procs();
        let links = match self.links(&procs, order, targets) {
            Ok(links) => links,
            Err(r) => return Installed::nothing(Receipt::skipped(r)),
        };
        let links: Vec<Link> = links.into_iter().collect();
        let on = |procs: Vec<Proc>| {
            let six = procs.iter().any(|p| p.addr.is_some_and(|a| a.is_ipv6()));
            let version = if six { "_6" } else { "" };
            let table = format!("fencepost_{}_{}{version}", env.run_id(), order.id);
            let ids = Proc::ids(&procs);
            let here = links
                .iter()
                .filter(|(a, b)| ids.contains(a) && ids.contains(b));
            let here = here.copied().collect();
            async move { cut(table, &procs, here, self.how, nft::apply, order).await }
        };
        dual_stack::install(procs, &links, on).await
    }

    fn lead(&self) -> Duration {
        LEAD
    }

    fn affects(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Vec<ProcId> {
        let links = self.links(&env.procs(), order, targets).unwrap_or_default();
        let ends: BTreeSet<ProcId> = links.into_iter().flat_map(|(a, b)| [a, b]).collect();
        ends.into_iter().collect()
    }
}

async fn cut(
    table: String,
    procs: &[Proc],
    links: BTreeSet<Link>,
    how: How,
    apply: Apply,
    order: &Order,
) -> Result<Installed, Reason> {
    let ends: BTreeSet<ProcId> = links.iter().flat_map(|(a, b)| [*a, *b]).collect();
    let involved: Vec<&Proc> = procs.iter().filter(|p| ends.contains(&p.id)).collect();
    let probe = Probe::open(&involved).await?;
    let all: BTreeSet<Link> = ends
        .iter()
        .flat_map(|a| ends.iter().filter(move |b| a != *b).map(|b| (*a, *b)))
        .collect();
    let before = probe.datagrams(&all, &BTreeSet::new()).await?;

    let mut held = Held {
        table,
        sites: Vec::new(),
        links,
        probe,
        before,
        reset_peers: match how {
            How::Drop => Vec::new(),
            How::Reset => involved.iter().filter_map(|p| p.addr).collect(),
        },
    };
    let mut ready = Vec::new();
    for (id, commands) in rules(&held.table, &involved, &held.links, how)? {
        let Some(p) = involved.iter().find(|p| p.id == id) else {
            continue;
        };
        let firewall = Firewall::of(p)?;
        let was = firewall.foreign_rules().await?;
        ready.push((Site { id, firewall, was }, commands));
    }
    order.its_time().await;
    for (site, commands) in ready {
        let firewall = site.firewall.clone();
        held.sites.push(site);
        firewall.apply(commands, apply).await?;
    }
    let in_place = Instant::now();
    let receipt = held.proof().await?;
    Ok(Installed::new(receipt, held).since(in_place))
}

/// The nft commands for each namespace that gets rules.
fn rules(
    table: &str,
    procs: &[&Proc],
    links: &BTreeSet<Link>,
    how: How,
) -> Result<BTreeMap<ProcId, String>, Reason> {
    let addr = |id: ProcId| {
        let found = procs.iter().find(|p| p.id == id).and_then(|p| p.addr);
        found.ok_or_else(|| Reason(format!("{id} has no address")))
    };
    let (hook, side) = match how {
        How::Drop => ("input", "saddr"),
        How::Reset => ("output", "daddr"),
    };
    let mut lines: BTreeMap<ProcId, String> = BTreeMap::new();
    for (from, to) in links {
        let (place, other) = match how {
            How::Drop => (*to, *from),
            How::Reset => (*from, *to),
        };
        let other = addr(other)?;
        let family = if matches!(other, IpAddr::V4(_)) {
            "ip"
        } else {
            "ip6"
        };
        let text = lines.entry(place).or_default();
        if other.is_ipv6() && text.is_empty() {
            // Let neighbour discovery pass, as ARP does for IPv4. Otherwise a one-way partition
            // would soon block both directions.
            text.push_str("icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept\n");
        }
        if how == How::Reset {
            let _ = writeln!(
                text,
                "{family} {side} {other} meta l4proto tcp reject with tcp reset"
            );
        }
        let _ = writeln!(text, "{family} {side} {other} drop");
    }
    for text in lines.values_mut() {
        *text = format!(
            "table inet {table} {{\nchain {hook} {{\ntype filter hook {hook} priority raw; policy accept;\n{text}}}\n}}\n"
        );
    }
    Ok(lines)
}

struct Site {
    id: ProcId,
    firewall: Firewall,
    /// The namespace's rules before the fault, excluding those of Fencepost.
    was: String,
}

/// An active partition.
struct Held {
    table: String,
    sites: Vec<Site>,
    links: BTreeSet<Link>,
    probe: Probe,
    /// The links on which datagrams arrived before the fault.
    before: BTreeSet<Link>,
    /// The addresses that may have had their end of a connection reset.
    reset_peers: Vec<IpAddr>,
}

impl Held {
    async fn proof(&self) -> Result<Receipt, Reason> {
        let all: BTreeSet<Link> = self.before.union(&self.links).copied().collect();
        let (during, tcp) = tokio::join!(
            self.probe.datagrams(&all, &self.links),
            self.probe.connections(&self.links)
        );
        let (during, tcp) = (during?, tcp?);
        let unseen: BTreeSet<Link> = self.links.difference(&self.before).copied().collect();
        let through: BTreeSet<Link> = self.links.intersection(&during).copied().collect();
        let cut = &self.links;
        let lost: BTreeSet<Link> = self
            .before
            .iter()
            .filter(|l| !cut.contains(l) && !during.contains(l))
            .copied()
            .collect();
        let connected: BTreeSet<Link> = tcp
            .iter()
            .filter(|(_, how)| *how == "connected")
            .map(|(l, _)| *l)
            .collect();
        let why = if !through.is_empty() || !connected.is_empty() {
            Some("packets still pass over links that should be blocked")
        } else if !unseen.is_empty() {
            Some("links did not pass packets before the fault, so the partition cannot be verified")
        } else if !lost.is_empty() {
            Some("links outside the partition lose packets too")
        } else {
            None
        };
        let receipt = match why {
            None => Receipt::installed(),
            Some(why) => Receipt::indeterminate(Reason::new(why)),
        };
        let mut answers: BTreeMap<&str, usize> = BTreeMap::new();
        tcp.values()
            .for_each(|how| *answers.entry(how).or_default() += 1);
        Ok(receipt
            .proof("cut", names(&self.links))
            .proof("still_pass", names(&through))
            .proof("failed_before", names(&unseen))
            .proof("lost_besides", names(&lost))
            .proof("kept", during.difference(&self.links).count())
            .proof("tcp", answers))
    }

    /// Without this, an idle server would keep the session of a reset client, and its locks, until
    /// TCP's keepalive ends it after two hours.
    async fn end_half_open_connections(&self) -> Result<(), Reason> {
        for site in self.sites.iter().filter(|_| !self.reset_peers.is_empty()) {
            if let Firewall::Near(namespace) = &site.firewall {
                let peers = self.reset_peers.clone();
                namespace.enter(move || half_open::end(&peers)).await?;
            }
        }
        Ok(())
    }
}

fn names(links: &BTreeSet<Link>) -> Vec<String> {
    links.iter().map(|(a, b)| format!("{a}>{b}")).collect()
}

#[async_trait]
impl Handle for Held {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        for Site { id, firewall, .. } in &self.sites {
            if let Err(r) = firewall.delete_table(self.table.clone()).await {
                return Receipt::indeterminate(Reason(format!("{id}: {r}")));
            }
        }
        if let Err(r) = self.end_half_open_connections().await {
            return Receipt::indeterminate(r);
        }
        let mut changed = Vec::new();
        for Site { id, firewall, was } in std::mem::take(&mut self.sites) {
            match firewall.foreign_rules().await {
                Ok(is) if is == was => {}
                Ok(_) => changed.push(id),
                Err(r) => return Receipt::indeterminate(r),
            }
        }
        let never = &self.links - &self.before;
        let after = match self.probe.datagrams(&self.links, &never).await {
            Ok(after) => after,
            Err(r) => return Receipt::indeterminate(r),
        };
        let dead: BTreeSet<Link> = self
            .links
            .intersection(&self.before)
            .filter(|l| !after.contains(l))
            .copied()
            .collect();
        let receipt = if !dead.is_empty() {
            Receipt::indeterminate(Reason::new("links do not pass packets after healing"))
        } else if !changed.is_empty() {
            Receipt::indeterminate(Reason::new(
                "firewall rules differ from those before the fault",
            ))
        } else {
            Receipt::healed()
        };
        receipt
            .proof("pass_again", after.len())
            .proof("dead", names(&dead))
            .proof("rules_identical", json!(changed.is_empty()))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        // A drop cannot report errors, and the namespaces are removed with the run anyway.
        for site in self.sites.drain(..) {
            site.firewall.drop_table(self.table.clone());
        }
    }
}

#[cfg(test)]
#[path = "partition_tests.rs"]
mod tests;
