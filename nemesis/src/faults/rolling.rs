//! Shared code for faults that change a cluster permanently, such as `node-upgrade` and
//! `member-replace`. It changes one node at a time. Before it moves on, the changed node must serve
//! requests again, as part of a quorum if the service has one.
//!
//! There is nothing to undo, so healing only checks that each node still serves requests.

use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use super::kill::{self, How, Kill};
use crate::env::{Data, Env};
use crate::far::shares;
use crate::fault::{Handle, Installed};
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::{Reason, Receipt};

/// The time limit for one node, which is as long as a service may take to start.
pub(crate) const EACH: Duration = Duration::from_secs(60);
/// The time limit for all nodes to respond when the fault is healed.
const SERVING: Duration = Duration::from_secs(20);
const ASK_AGAIN: Duration = Duration::from_millis(100);

/// A change that is applied to one node at a time.
#[async_trait]
pub(crate) trait Change: Send + Sync + 'static {
    /// Makes the change and verifies it before the deadline `end`. Returns the server's version or
    /// id from before and after.
    async fn make(
        &self,
        env: &dyn Env,
        node: &Proc,
        end: Instant,
    ) -> Result<(String, String), Reason>;

    /// Returns the version or id that the server reports. Fails unless the server is serving.
    async fn read(&self, env: &dyn Env, node: ProcId) -> Result<String, String>;
}

/// Applies the change to each target in turn. Stops at the first failure, because a second one
/// could cost the quorum.
pub(crate) async fn roll(
    change: impl Change,
    env: &dyn Env,
    targets: &[Proc],
    each: Duration,
) -> Installed {
    let mut receipt = Receipt::installed();
    let (mut evidence, mut nodes) = (Map::new(), Vec::new());
    for p in targets {
        let began = Instant::now();
        nodes.push(p.id);
        match change.make(env, p, began + each).await {
            Ok((was, is)) => {
                let took = began.elapsed().as_millis() as u64;
                let seen = json!({ "was": was, "is": is, "took_ms": took });
                evidence.insert(p.id.to_string(), seen);
            }
            Err(r) => {
                receipt = Receipt::indeterminate(Reason(format!("{}: {r}; see its log", p.id)));
                break;
            }
        }
    }
    let within = each.min(SERVING);
    Installed::new(
        receipt.evidence(evidence),
        Changed {
            change,
            nodes,
            within,
        },
    )
}

/// Refuses workers as targets.
pub(crate) fn only_nodes(targets: &[ProcId]) -> Result<(), Reason> {
    match targets.iter().find(|id| matches!(id, ProcId::Worker(_))) {
        Some(id) => Err(Reason(format!(
            "{id} is not a server; target nodes instead"
        ))),
        None => Ok(()),
    }
}

pub(crate) async fn stop(env: &dyn Env, node: &Proc, how: How) -> Result<(), Reason> {
    let one = std::slice::from_ref(node);
    let receipt = if node.agent().is_some() {
        let order = Order {
            fault: "kill".into(),
            params: Map::from_iter([("signal".into(), json!(how))]),
            ..Order::default()
        };
        let kill = shares::or_here(Box::new(Kill::default()), one);
        kill.install(env, &order, one).await.receipt
    } else {
        kill::end(env, one, how).await
    };
    receipt.reason.map_or(Ok(()), Err)
}

pub(crate) async fn start(env: &dyn Env, node: ProcId, data: Data) -> Result<(), Reason> {
    let nobody = || Reason::new("this host cannot restart processes");
    let started = env.restart().ok_or_else(nobody)?.start(node, data).await;
    started
        .map(drop)
        .map_err(|e| Reason(format!("did not start: {e}")))
}

/// Restarts a node on its existing data. As under a service manager, a process that does not exit
/// in time is killed.
pub(crate) async fn restart(env: &dyn Env, node: &Proc, how: How) -> Result<(), Reason> {
    if stop(env, node, how).await.is_err() {
        stop(env, node, How::Kill).await?;
    }
    start(env, node.id, Data::Kept).await
}

/// Calls `attempt` with the attempt's number until it succeeds. If the deadline `end` passes, the
/// error is `what` followed by the last failure.
pub(crate) async fn until<T, F>(
    end: Instant,
    what: &str,
    attempt: impl Fn(usize) -> F,
) -> Result<T, Reason>
where
    F: Future<Output = Result<T, String>>,
{
    let mut last = "no answer".to_owned();
    for n in 0.. {
        match timeout_at(end, attempt(n)).await {
            Ok(Ok(found)) => return Ok(found),
            Ok(Err(e)) => last = e,
            Err(_) => {}
        }
        if Instant::now() >= end {
            break;
        }
        sleep(ASK_AGAIN).await;
    }
    Err(Reason(format!("{what}: {last}")))
}

struct Changed<C> {
    change: C,
    nodes: Vec<ProcId>,
    within: Duration,
}

#[async_trait]
impl<C: Change> Handle for Changed<C> {
    async fn heal(&mut self, env: &dyn Env) -> Receipt {
        let end = Instant::now() + self.within;
        let mut evidence = Map::new();
        for id in &self.nodes {
            let what = format!("{id} does not serve");
            match until(end, &what, |_| self.change.read(env, *id)).await {
                Ok(is) => evidence.insert(id.to_string(), Value::from(is)),
                Err(r) => return Receipt::indeterminate(r).evidence(evidence),
            };
        }
        Receipt::healed().evidence(evidence)
    }
}
