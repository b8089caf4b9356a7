//! Closes the targets' TCP connections as a proxy or firewall would, while still allowing new ones.
//! A connection is closed at once, after a delay, or after a number of bytes. The peer gets a reset
//! then. The target gets its reset at the same time, later, or not until the fault is healed.
//!
//! To verify that it took effect, the fault opens a probe connection from each target to one peer.
//! That connection must be closed in the configured way. After healing, a new probe connection must
//! stay open.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_history::FaultKind;
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::closer::{Closer, Rule, When};
use super::cuts::{self, Direction, From};
use super::dual_stack;
use crate::env::Env;
use crate::fault::{Fault, Handle, Installed, Place};
use crate::net::divert::{self, Divert};
use crate::net::probe::{Link, Probe};
use crate::net::queue::Running;
use crate::net::{NetNs, nft, sockets};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

pub(crate) const ABOUT: &str =
    "reset TCP connections, immediately or after a delay or byte count, or leave them half-open";

/// Time to open the probe connections and to read the existing firewall rules.
const LEAD: Duration = Duration::from_millis(150);
/// How long to wait for an expected event on a busy machine.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long to wait to confirm that an event does not happen.
const SILENCE: Duration = Duration::from_millis(200);
/// Upper limits for the parameters, because verification waits as long and sends as many bytes.
const MOST_MS: u64 = 5_000;
const MOST_BYTES: u32 = 100_000;

#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Params")]
pub(crate) struct ConnectionClose {
    from: From,
    rule: Rule,
}

#[derive(Default, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Params {
    /// The fault closes the connections between the targets and these processes.
    #[schemars(with = "serde_json::Value")]
    from: From,
    /// Closes each new connection this long after it was opened, up to 5,000 ms. Existing
    /// connections are closed this long after the fault starts.
    after_ms: Option<u64>,
    /// Closes each connection after it has carried this many bytes during the fault, up to
    /// 100,000, even in the middle of a message. Use it instead of `after_ms`.
    after_bytes: Option<u32>,
    /// Which bytes count towards `after_bytes`: `in` (to the target, the default), `out`, or
    /// `both` for whichever direction reaches the limit first.
    #[schemars(with = "serde_json::Value")]
    direction: Option<Direction>,
    /// `reset` (default) resets both ends. `slow` resets the peer first and the target `delay_ms`
    /// later, and drops the target's packets in between. `half-open` resets only the peer, and
    /// drops whatever the target sends on the connection until the fault is healed.
    #[schemars(with = "serde_json::Value")]
    how: How,
    /// For a slow close, how much later than the peer the target gets its reset, up to 5,000 ms.
    delay_ms: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum How {
    #[default]
    Reset,
    HalfOpen,
    Slow,
}

impl TryFrom<Params> for ConnectionClose {
    type Error = String;

    fn try_from(p: Params) -> Result<Self, String> {
        let time = |name: &str, ms: u64| match ms {
            1..=MOST_MS => Ok(Duration::from_millis(ms)),
            _ => Err(format!(
                "{name} = {ms} is out of range: write 1 to {MOST_MS}"
            )),
        };
        let when = match (p.after_ms, p.after_bytes, p.direction) {
            (Some(_), Some(_), _) => return Err("write after_ms or after_bytes, not both".into()),
            (_, None, Some(_)) => return Err("direction needs after_bytes".into()),
            (None, None, None) => When::Now,
            (Some(ms), None, None) => When::After(time("after_ms", ms)?),
            (None, Some(n @ ..=MOST_BYTES), way) => When::Bytes(n, way.unwrap_or(Direction::In)),
            (None, Some(n), _) => {
                return Err(format!(
                    "after_bytes = {n} is out of range: write 0 to {MOST_BYTES}"
                ));
            }
        };
        let lag = match (p.how, p.delay_ms) {
            (How::Reset, None) => Duration::ZERO,
            (How::HalfOpen, None) => Duration::MAX,
            (How::Slow, Some(ms)) => time("delay_ms", ms)?,
            _ => return Err("how = \"slow\" and delay_ms must be set together".into()),
        };
        let rule = Rule { when, lag };
        Ok(ConnectionClose { from: p.from, rule })
    }
}

impl ConnectionClose {
    /// Sets up the fault without activating it. The rules let packets pass until a queue is read.
    async fn prepare(
        &self,
        run_id: &str,
        procs: &[Proc],
        order: &Order,
        targets: &[Proc],
    ) -> Result<Closing, Reason> {
        let mut peers = procs.to_vec();
        let ids = cuts::others(self.from, &Proc::ids(&peers), &Proc::ids(targets))?;
        peers.retain(|p| ids.contains(&p.id));
        let addrs: Vec<IpAddr> = peers.iter().filter_map(|p| p.addr).collect();
        let peer = peers.first().ok_or_else(|| {
            Reason::new("there is no process at the other end of the connections; check `from`")
        })?;
        let mut sites = Vec::new();
        for p in targets {
            let (probe, link) = (Probe::open(&[p, peer]).await?, (p.id, peer.id));
            let own = Own::open(&probe, link).await?;
            let mut divert = Divert::prepare(p, run_id, order).await?;
            divert.add(&[divert::OUT, divert::IN], &addrs).await?;
            sites.push(Site {
                divert,
                queue: None,
                count: Arc::default(),
                probe,
                link,
                own,
            });
        }
        Ok(Closing {
            rule: self.rule,
            peers: addrs,
            sites,
        })
    }

    async fn close(
        &self,
        run_id: &str,
        procs: &[Proc],
        order: &Order,
        targets: &[Proc],
    ) -> Result<Installed, Reason> {
        let mut closing = self.prepare(run_id, procs, order, targets).await?;
        order.its_time().await;
        let began = Instant::now();
        closing.begin(self.rule).await?;
        let in_place = Instant::now();
        let receipt = closing.proof(began, PATIENCE).await;
        Ok(Installed::new(receipt, closing).since(in_place))
    }
}

#[async_trait]
impl Fault for ConnectionClose {
    fn kind(&self) -> FaultKind {
        FaultKind::Packets
    }

    fn takes(&self) -> &'static [&'static str] {
        &["namespaces", "iptables", "nfqueue"]
    }

    fn place(&self) -> Place {
        Place::TargetsTogether
    }

    fn promotes(&self) -> bool {
        true
    }

    fn lead(&self) -> Duration {
        LEAD
    }

    fn reaches(&self, all: &[ProcId], targets: &[ProcId]) -> Result<(), Reason> {
        cuts::others(self.from, all, targets).map(drop)
    }

    fn available(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Result<(), Reason> {
        self.reaches(&Proc::ids(&env.procs()), &Proc::ids(targets))?;
        targets.iter().try_for_each(|p| NetNs::of(p).map(drop))?;
        nft::have("iptables", "iptables")
    }

    /// Includes workers at the other end, which lose their connections too. A server at the other
    /// end is not included, because it keeps serving all other clients.
    fn affects(&self, env: &dyn Env, _order: &Order, targets: &[Proc]) -> Vec<ProcId> {
        let mut hit = Proc::ids(targets);
        let peers = cuts::others(self.from, &Proc::ids(&env.procs()), &hit).unwrap_or_default();
        hit.extend(peers.iter().filter(|id| matches!(id, ProcId::Worker(_))));
        hit
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        let (procs, hit) = (env.procs(), Proc::ids(targets));
        let peers = cuts::others(self.from, &Proc::ids(&procs), &hit).unwrap_or_default();
        let of = |id| peers.iter().map(move |peer| (id, *peer));
        let links: Vec<Link> = hit.into_iter().flat_map(of).collect();
        let on = |procs: Vec<Proc>| async move {
            let targets = dual_stack::among(&procs, targets)?;
            self.close(env.run_id(), &procs, order, &targets).await
        };
        dual_stack::install(procs, &links, on).await
    }
}

struct Closing {
    rule: Rule,
    peers: Vec<IpAddr>,
    sites: Vec<Site>,
}

struct Site {
    /// Must be dropped before the queue, whose final packets notify the target of its half-open
    /// connections.
    divert: Divert,
    queue: Option<Running>,
    count: Arc<AtomicU64>,
    probe: Probe,
    link: Link,
    own: Own,
}

impl Closing {
    async fn begin(&mut self, rule: Rule) -> Result<(), Reason> {
        for site in &mut self.sites {
            let open = site.divert.ns.enter(sockets::established).await?;
            let closer = Closer::new(rule, &self.peers, &open);
            site.count = closer.count.clone();
            site.queue = Some(Running::start(&site.divert.ns, site.divert.number, closer)?);
        }
        Ok(())
    }

    async fn proof(&mut self, began: Instant, patience: Duration) -> Receipt {
        let each = self
            .sites
            .iter_mut()
            .map(|s| s.own.is_closed(self.rule, began, patience));
        let seen = join_all(each).await;
        self.receipt(Receipt::installed(), seen)
    }

    fn receipt(&self, mut receipt: Receipt, seen: Vec<Result<Value, Reason>>) -> Receipt {
        for (Site { link: (id, _), .. }, seen) in self.sites.iter().zip(seen) {
            receipt = match seen {
                Ok(seen) => receipt.proof(*id, seen),
                Err(r) => {
                    Receipt::indeterminate(Reason(format!("{id}: {r}"))).evidence(receipt.evidence)
                }
            };
        }
        receipt
    }
}

#[async_trait]
impl Handle for Closing {
    async fn heal(&mut self, _env: &dyn Env) -> Receipt {
        let seen = join_all(self.sites.iter_mut().map(|s| s.heal(self.rule))).await;
        self.receipt(Receipt::healed(), seen)
    }
}

impl Site {
    async fn heal(&mut self, rule: Rule) -> Result<Value, Reason> {
        self.divert.remove()?;
        self.queue = None;
        let count = self.count.load(Ordering::Relaxed);
        let half_open = rule.lag == Duration::MAX && count > 0;
        if half_open && reset(&mut self.own.near, PATIENCE).await.is_none() {
            return Err(Reason::new("the probe connection is still half-open"));
        }
        let mut new = Own::open(&self.probe, self.link).await?;
        let (bytes, way) = match rule.when {
            When::Bytes(limit, way) => (limit + 1, way),
            When::Now | When::After(_) => (1, Direction::In),
        };
        if let When::After(time) = rule.when {
            sleep(time + SILENCE).await;
        }
        if !new.carries(bytes, 0, way).await {
            return Err(Reason::new("a new connection is still closed"));
        }
        if !self.divert.left_no_trace().await {
            return Err(Reason::new(
                "firewall rules differ from those before the fault",
            ));
        }
        // Do not count the probe connection.
        let closed = count.saturating_sub(1);
        Ok(json!({ "closed": closed, "carried_bytes": bytes, "rules_identical": true }))
    }
}

/// A probe connection. `near` is in the target's namespace, and `far` is in the peer's.
struct Own {
    near: TcpStream,
    far: TcpStream,
}

impl Own {
    async fn open(probe: &Probe, link: Link) -> Result<Own, Reason> {
        let none = || {
            Reason(format!(
                "cannot open a connection from {} to {}",
                link.0, link.1
            ))
        };
        let (near, far) = probe.connection(link, PATIENCE).await?.ok_or_else(none)?;
        near.set_nodelay(true)?;
        far.set_nodelay(true)?;
        Ok(Own { near, far })
    }

    /// Sends `bytes` bytes and returns whether they arrive. Another `more` bytes are sent with the
    /// last piece and left unread.
    async fn carries(&mut self, bytes: u32, more: usize, way: Direction) -> bool {
        /// Bytes per write. Sending one segment at a time keeps the queues from overflowing.
        const PIECE: usize = 1000;
        let (from, to) = match way {
            Direction::In => (&mut self.far, &mut self.near),
            Direction::Out | Direction::Both => (&mut self.near, &mut self.far),
        };
        let all = async {
            let mut left = bytes as usize;
            while left > PIECE {
                from.write_all(&[0; PIECE]).await?;
                left -= to.read_exact(&mut [0; PIECE]).await?;
            }
            from.write_all(&vec![0; left + more]).await?;
            to.read_exact(&mut vec![0; left]).await
        };
        matches!(timeout(PATIENCE, all).await, Ok(Ok(_)))
    }

    /// Verifies that the connection is closed as `rule` says. Only the lower bounds of the times
    /// are checked, because a busy machine can delay a reset but cannot make it early.
    async fn is_closed(
        &mut self,
        rule: Rule,
        began: Instant,
        patience: Duration,
    ) -> Result<Value, Reason> {
        let (mut due, mut carried) = (Duration::ZERO, 0);
        match rule.when {
            When::Now => {}
            When::After(time) => due = time,
            When::Bytes(limit, way) if self.carries(limit, 1, way).await => carried = limit,
            When::Bytes(..) => {
                return Err(Reason::new("the probe connection carried too few bytes"));
            }
        }
        let wrong = |what: &str| Err(Reason(format!("the probe connection {what}")));
        let Some(far) = reset(&mut self.far, due + patience).await else {
            return wrong("was not reset at the other end");
        };
        let (near, lag) = match rule.lag {
            Duration::MAX => match timeout(SILENCE, self.near.peek(&mut [0])).await {
                Ok(_) => return wrong("is not half-open"),
                Err(_) => (None, Duration::ZERO),
            },
            lag => match reset(&mut self.near, lag + patience).await {
                None => return wrong("was not reset at the target's end"),
                near => (near, lag),
            },
        };
        if far < began + due || near.is_some_and(|near| near < began + due + lag) {
            return wrong("was reset too early");
        }
        let ms = |at: Instant| (at - began).as_millis() as u64;
        Ok(
            json!({ "carried_bytes": carried, "peer_reset_ms": ms(far), "target_reset_ms": near.map(ms) }),
        )
    }
}

/// Waits for the next event on the connection, and returns its time if it is a reset.
async fn reset(end: &mut TcpStream, within: Duration) -> Option<Instant> {
    let error = timeout(within, end.read(&mut [0])).await.ok()?.err()?;
    (error.kind() == ErrorKind::ConnectionReset).then(Instant::now)
}

#[cfg(test)]
#[path = "connection_close_tests.rs"]
mod tests;
