//! Probes whether datagrams and TCP connections get from one namespace to another.
//!
//! Fencepost opens its own sockets in the targets' namespaces, so a probe works even if a target is
//! paused or dead. A datagram tests one direction of a link, and a connection needs both.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::end::{Datagram, End, WAIT};
use crate::process::{Proc, ProcId};
use crate::receipt::Reason;

/// One direction of a link: the sender and the receiver.
pub(crate) type Link = (ProcId, ProcId);

const DATAGRAMS: u32 = 3;
/// Extra rounds of datagrams, each with its own wait, if an agent relays them. A busy machine may
/// not schedule the agent in time.
const BY_AGENTS: u32 = 4;

/// The endpoints of all links to be probed.
pub(crate) struct Probe {
    ends: BTreeMap<ProcId, End>,
}

impl Probe {
    /// Opens sockets in the namespaces of these processes.
    ///
    /// # Errors
    /// When one has no namespace or no address, or sockets cannot be made there.
    pub(crate) async fn open(procs: &[&Proc]) -> Result<Probe, Reason> {
        let opened = try_join_all(procs.iter().copied().map(End::open)).await?;
        let ends = procs.iter().map(|p| p.id).zip(opened).collect();
        Ok(Probe { ends })
    }

    pub(crate) fn both(&self, (a, b): Link) -> Result<(&End, &End), Reason> {
        let end = |id: ProcId| {
            self.ends
                .get(&id)
                .ok_or_else(|| Reason(format!("no probe was opened in {id}")))
        };
        Ok((end(a)?, end(b)?))
    }

    /// Sends datagrams over all links at once, and returns the links on which they arrive. They are
    /// not expected to arrive on the links in `cut`.
    ///
    /// # Errors
    /// If a socket fails for a reason other than packet loss.
    pub(crate) async fn datagrams(
        &self,
        links: &BTreeSet<Link>,
        cut: &BTreeSet<Link>,
    ) -> Result<BTreeSet<Link>, Reason> {
        let far = self.ends.values().any(End::is_far);
        let mut from = BTreeMap::new();
        for (id, end) in &self.ends {
            from.insert(end.udp, *id);
            end.drain();
        }
        let mut passed = BTreeSet::new();
        for round in 0..DATAGRAMS + BY_AGENTS {
            let overdue = far && links.difference(cut).any(|l| !passed.contains(l));
            if round >= DATAGRAMS && !overdue {
                break;
            }
            for (a, b) in links.iter().filter(|l| !passed.contains(*l)) {
                if let (Some(a), Some(b)) = (self.ends.get(a), self.ends.get(b)) {
                    a.send(Datagram {
                        peer: b.udp,
                        number: round,
                        size: 0,
                    })
                    .await?;
                }
            }
            let eighths = if round + 1 < DATAGRAMS { 1 } else { 6 };
            let pause = Instant::now() + WAIT / 8 * eighths;
            while passed.len() < links.len() && Instant::now() < pause {
                sleep(Duration::from_millis(2)).await;
                self.collect(&from, links, &mut passed);
            }
        }
        Ok(passed)
    }

    fn collect(
        &self,
        from: &BTreeMap<SocketAddr, ProcId>,
        links: &BTreeSet<Link>,
        passed: &mut BTreeSet<Link>,
    ) {
        for (to, end) in &self.ends {
            while let Some(datagram) = end.receive() {
                let link = from.get(&datagram.peer).map(|a| (*a, *to));
                passed.extend(link.filter(|l| links.contains(l)));
            }
        }
    }

    /// Tries to connect over each link, and returns the results. The connections are not accepted,
    /// and stay in the listener's backlog.
    ///
    /// # Errors
    /// If an endpoint's agent does not respond, which must not be mistaken for a partition.
    pub(crate) async fn connections(
        &self,
        links: &BTreeSet<Link>,
    ) -> Result<BTreeMap<Link, String>, Reason> {
        let (mut tried, mut tries) = (Vec::new(), Vec::new());
        for (id, end) in &self.ends {
            let mut to = Vec::new();
            for link in links.iter().filter(|(from, _)| from == id) {
                if let Some(other) = self.ends.get(&link.1) {
                    tried.push(*link);
                    to.push(other.tcp);
                }
            }
            tries.push(end.connect_all(to));
        }
        let fared = try_join_all(tries).await?;
        for end in self.ends.values() {
            end.hang_up().await;
        }
        Ok(tried.into_iter().zip(fared.concat()).collect())
    }
}
