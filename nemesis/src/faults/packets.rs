//! The `packets` fault, which delays, drops, duplicates, reorders or rate-limits packets. It can
//! also let requests through and drop only their replies. iptables rules in each target's network
//! namespace pass the packets to Fencepost through an NFQUEUE.
//!
//! Verified with test packets on one link of each target, before, during and after the fault. Test
//! packets are treated deterministically, so the verification does not depend on chance.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::body::FaultStatus;
use fencepost_history::{FaultKind, FaultName};
use serde::Deserialize;
use serde_json::{Map, json};

use super::cuts::{self, Direction, From};
use super::dual_stack;
use super::shape::{Shape, Shaper};
use super::shown::{Shown, baseline, load};
use crate::env::Env;
use crate::fault::{Fault, Handle, Installed, Place, Preset};
use crate::net::divert::{self, Divert, Hook};
use crate::net::probe::{Link, Probe};
use crate::net::queue::Running;
use crate::net::{NetNs, nft};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str =
    "delay, drop, duplicate, reorder or throttle packets, or drop only responses";

/// How long a reply may take before it counts as dropped.
const REPLY: Duration = Duration::from_millis(400);
const FEW: u32 = 20;

/// Time to take the baseline measurements and to read the existing firewall rules.
const LEAD: Duration = Duration::from_millis(150);

#[derive(Clone, Debug, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Packets {
    /// The fault affects the links between the targets and these processes: `nodes`, `workers` or
    /// `all` (default).
    #[schemars(with = "serde_json::Value")]
    from: From,
    /// Which packets are affected: `out` (default) for those that leave the targets, `in` for
    /// those that come to them, or `both`.
    #[schemars(with = "serde_json::Value")]
    direction: Direction,
    /// If true, links between the targets are not affected.
    together: bool,
    /// What happens to the packets.
    shape: Shape,
}

impl Default for Packets {
    fn default() -> Self {
        Packets {
            from: From::All,
            direction: Direction::Out,
            together: false,
            shape: Shape::default(),
        }
    }
}

impl Packets {
    /// Returns the processes at the other end of one target's affected links.
    fn peers(&self, all: &[Proc], targets: &[Proc], hit: &Proc) -> Result<Vec<ProcId>, Reason> {
        let side = match self.together {
            true => Proc::ids(targets),
            false => vec![hit.id],
        };
        cuts::others(self.from, &Proc::ids(all), &side)
    }

    fn hooks(&self) -> &'static [Hook] {
        match self.way() {
            Direction::Both => &[divert::OUT, divert::IN],
            Direction::Out => &[divert::OUT],
            Direction::In => &[divert::IN],
        }
    }

    /// The effective direction. `drop_replies` always acts on incoming packets, whatever
    /// `direction` is.
    fn way(&self) -> Direction {
        if self.shape.drop_replies {
            Direction::In
        } else {
            self.direction
        }
    }
}

/// Delays the packets that the targets send to servers.
pub fn delay_packets_to_servers(delay_ms: f64) -> Preset {
    let packets = Packets {
        from: From::Nodes,
        shape: Shape {
            delay_ms,
            ..Shape::default()
        },
        ..Packets::default()
    };
    Preset::new(FaultName::Packets, packets)
}

#[async_trait]
impl Fault for Packets {
    fn kind(&self) -> FaultKind {
        FaultKind::Packets
    }

    fn takes(&self) -> &'static [&'static str] {
        &["namespaces", "iptables", "nfqueue"]
    }

    fn place(&self) -> Place {
        match self.together {
            true => Place::TargetsTogether,
            false => Place::Targets,
        }
    }

    fn promotes(&self) -> bool {
        true
    }

    fn available(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        self.shape.check().map_err(Reason)?;
        if self.shape.duplicate > 0.0 && self.way() != Direction::Out {
            return Err(Reason::new(
                "duplicate works on outgoing packets: set direction = \"out\"",
            ));
        }
        for p in targets {
            NetNs::of(p)?;
            self.peers(&env.procs(), targets, p)?;
        }
        nft::have("iptables", "iptables")
    }

    fn lead(&self) -> Duration {
        LEAD
    }

    fn reaches(&self, all: &[ProcId], targets: &[ProcId]) -> Result<(), Reason> {
        if self.together {
            return cuts::others(self.from, all, targets).map(drop);
        }
        let mut each = targets.iter();
        each.try_for_each(|hit| cuts::others(self.from, all, &[*hit]).map(drop))
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        let procs = env.procs();
        let of = |p: &Proc| {
            let (id, peers) = (p.id, self.peers(&procs, targets, p).unwrap_or_default());
            peers.into_iter().map(move |peer| (id, peer))
        };
        let links: Vec<Link> = targets.iter().flat_map(of).collect();
        let on = |procs: Vec<Proc>| async move {
            let targets = dual_stack::among(&procs, targets)?;
            bend(self, env.run_id(), &procs, order, &targets, true).await
        };
        dual_stack::install(procs, &links, on).await
    }
}

async fn bend(
    fault: &Packets,
    run_id: &str,
    procs: &[Proc],
    order: &Order,
    targets: &[Proc],
    with_rules: bool,
) -> Result<Installed, Reason> {
    let mut bent = Bent {
        sites: Vec::new(),
        probe: Probe::open(&[]).await?,
        fault: fault.clone(),
    };
    let mut probed = Vec::new();
    for p in targets {
        let peers = fault.peers(procs, targets, p)?;
        let peers: Vec<&Proc> = procs.iter().filter(|q| peers.contains(&q.id)).collect();
        probed.push(p);
        probed.extend(peers.first());
        let link = (p.id, peers.first().map_or(p.id, |q| q.id));
        bent.sites.push(Site {
            divert: Divert::prepare(p, run_id, order).await?,
            before: None,
            link,
            queue: None,
            addrs: peers.iter().filter_map(|q| q.addr).collect(),
        });
    }
    bent.probe = Probe::open(&probed).await?;
    // A few packets are enough for the baseline of a healthy link, and a fault that an event
    // triggered must start quickly.
    let mut before = Vec::new();
    for site in &bent.sites {
        before.push(baseline(&fault.shape, || bent.measure_link(site.link, FEW)).await?);
    }
    let mut probes = Vec::new();
    for site in &bent.sites {
        let (near, far) = bent.probe.both(site.link)?;
        probes.extend([near.udp, far.udp]);
    }
    order.its_time().await;
    for (i, site) in bent.sites.iter_mut().enumerate() {
        site.before = before.get(i).copied();
        let mut rng = order.rng();
        rng.set_stream(i as u64 + 1);
        let shaper = Shaper::new(fault.shape.clone(), rng).with_probes(probes.clone());
        site.queue = Some(Running::start(&site.divert.ns, site.divert.number, shaper)?);
        if with_rules {
            site.divert.add(fault.hooks(), &site.addrs).await?;
        }
    }
    let in_place = Instant::now();
    let during = bent.measure().await?;
    let receipt = bent.proof(&before, &during);
    Ok(Installed::new(receipt, bent).since(in_place))
}

struct Site {
    /// Must be dropped before the queue, which then releases the packets that it holds.
    divert: Divert,
    before: Option<Shown>,
    /// The link that is measured.
    link: Link,
    queue: Option<Running>,
    addrs: Vec<IpAddr>,
}

struct Bent {
    sites: Vec<Site>,
    probe: Probe,
    fault: Packets,
}

impl Bent {
    async fn measure(&self) -> Result<Vec<Shown>, Reason> {
        let mut shown = Vec::new();
        for site in &self.sites {
            shown.push(self.measure_link(site.link, u32::MAX).await?);
        }
        Ok(shown)
    }

    async fn measure_link(&self, link: Link, most_packets: u32) -> Result<Shown, Reason> {
        let shape = &self.fault.shape;
        let mut load = load(shape);
        load.packets = load.packets.min(most_packets);
        let (mut asked, mut answered) = (true, true);
        if shape.drop_replies {
            (asked, answered) = self.probe.ask(link, REPLY).await?;
            load.packets = 4;
        }
        Ok(Shown {
            udp: self.probe.behaviour(link, load).await?,
            asked,
            answered,
        })
    }

    fn proof(&self, before: &[Shown], during: &[Shown]) -> Receipt {
        let mut evidence = Map::new();
        let mut fails = Vec::new();
        for ((site, was), is) in self.sites.iter().zip(before).zip(during) {
            let tally = site.queue.as_ref().map(Running::tally).unwrap_or_default();
            evidence.insert(
                site.link.0.to_string(),
                json!({ "before": was, "during": is, "queue": tally, "over": site.link.1 }),
            );
            // A busy machine can mimic the fault, so also require that our queue saw the packets.
            let idle = (tally.seen == 0).then_some("no packet reached the fault's netfilter queue");
            let lacks = idle.or_else(|| is.lacks(was, &self.fault.shape));
            fails.extend(lacks.map(|f| format!("{}: {f}", site.link.0)));
        }
        let receipt = match fails.first() {
            None => Receipt::installed(),
            Some(f) => Receipt::indeterminate(Reason(f.clone())),
        };
        receipt.evidence(evidence)
    }

    async fn whole_again(&self, shown: &[Shown]) -> Receipt {
        let mut receipt = Receipt::healed();
        let mut evidence = Map::new();
        for (site, is) in self.sites.iter().zip(shown) {
            let same = site.divert.left_no_trace().await;
            let bent = site
                .before
                .is_some_and(|before| is.still_bent(&before, &self.fault.shape));
            if bent || !same {
                let what = if same {
                    "packets are still affected"
                } else {
                    "firewall rules differ from those before the fault"
                };
                receipt = Receipt::indeterminate(Reason(format!("{}: {what}", site.link.0)));
            }
            let shown = json!({ "after": is, "rules_identical": same });
            evidence.insert(site.link.0.to_string(), shown);
        }
        receipt.evidence(evidence)
    }
}

#[async_trait]
impl Handle for Bent {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        for site in &mut self.sites {
            if let Err(r) = site.divert.remove() {
                return Receipt::indeterminate(Reason(format!("{}: {r}", site.link.0)));
            }
            site.queue = None;
        }
        let mut receipt = Receipt::healed();
        // A busy machine also delays and loses packets, so measure up to three times.
        for _ in 0..3 {
            let shown = match self.measure().await {
                Ok(shown) => shown,
                Err(r) => return Receipt::indeterminate(r),
            };
            receipt = self.whole_again(&shown).await;
            if receipt.status == FaultStatus::Healed {
                break;
            }
        }
        self.sites.clear();
        receipt
    }
}

#[cfg(test)]
#[path = "packets_tests.rs"]
mod tests;
