//! The controller's side of a fault whose targets are on other machines. It asks each machine's
//! `fencepost agent` to apply the fault to the targets there (that machine's *share*), and merges
//! the agents' evidence into one result.

use std::collections::BTreeMap;
use std::time::Instant;

use async_trait::async_trait;
use fencepost_history::FaultKind;
use fencepost_history::body::FaultStatus;
use futures_util::future::{join_all, try_join_all};
use serde_json::{Map, Value};
use tokio::sync::watch;

use super::agent::{Agent, Wire};
use super::ask::{Ask, GO, Reply, Said, Share};
use crate::env::Env;
use crate::fault::{Fault, Handle, Installed, Place};
use crate::order::Order;
use crate::process::Proc;
use crate::receipt::{Reason, Receipt};

/// Wraps the fault so that the agents on its targets' machines carry it out. Returns the fault
/// unchanged if it needs no agent.
pub(crate) fn or_here(fault: Box<dyn Fault>, targets: &[Proc]) -> Box<dyn Fault> {
    match fault.place() != Place::Controller && targets.iter().any(|p| p.agent().is_some()) {
        true => Box::new(Shared(fault)),
        false => fault,
    }
}

struct Shared(Box<dyn Fault>);

impl Shared {
    /// Offers each agent its share. Nothing is installed unless every agent accepts.
    async fn offer(
        &self,
        env: &dyn Env,
        order: &Order,
        targets: &[Proc],
    ) -> Result<Vec<Part>, Reason> {
        let mut engines = BTreeMap::new();
        for p in targets {
            let agent = p
                .agent()
                .ok_or_else(|| Reason(format!("{} has no agent", p.id)))?;
            let (_, own) = engines
                .entry(agent.engine.index)
                .or_insert((agent.clone(), Vec::new()));
            own.push(p.id);
        }
        let (all, hit) = (env.procs(), Proc::ids(targets));
        let mut offers = Vec::new();
        for (agent, own) in engines.into_values() {
            let mut procs = Vec::new();
            for p in &all {
                let other = p
                    .agent()
                    .map(|a| a.engine.clone())
                    .filter(|e| *e != agent.engine);
                if !(self.0.place() == Place::TargetsTogether
                    && other.is_some()
                    && hit.contains(&p.id))
                {
                    procs.push((p.id, p.addr, other));
                }
            }
            // Each engine gets its own seed. Otherwise all engines would drop the same packets.
            let draw = order.draw.wrapping_add(agent.engine.index.into());
            let ask = Ask::Share(Box::new(Share {
                order: Order {
                    draw,
                    ..order.clone()
                },
                targets: own,
                procs,
                ttl: env.ttl(),
            }));
            offers.push(async move {
                let ((), wire) = agent.begin(&ask).await?;
                Ok(Part { agent, wire })
            });
        }
        try_join_all(offers).await
    }
}

#[async_trait]
impl Fault for Shared {
    fn kind(&self) -> FaultKind {
        self.0.kind()
    }

    fn time_per_target(&self) -> std::time::Duration {
        self.0.time_per_target()
    }

    /// Always succeeds, because the agents check availability during the install.
    fn available(&self, _env: &dyn Env, _order: &Order, _targets: &[Proc]) -> Result<(), Reason> {
        Ok(())
    }

    async fn install(&self, env: &dyn Env, order: &Order, targets: &[Proc]) -> Installed {
        let parts = match self.offer(env, order, targets).await {
            Ok(parts) => parts,
            Err(r) => return Installed::nothing(Receipt::skipped(r)),
        };
        if let Some(restart) = env.restart().filter(|_| self.0.kills()) {
            targets.iter().for_each(|p| restart.expect_exit(p.id));
        }
        step(parts, env, order).await
    }
}

/// The conversation with one agent.
struct Part {
    agent: Agent,
    wire: Wire,
}

struct Parts(Vec<Part>);

#[async_trait]
impl Handle for Parts {
    async fn heal(&mut self, env: &dyn Env) -> Receipt {
        step(std::mem::take(&mut self.0), env, &Order::default())
            .await
            .receipt
    }
}

/// Lets all agents install or heal their shares concurrently.
async fn step(mut parts: Vec<Part>, env: &dyn Env, order: &Order) -> Installed {
    // Each agent holds a receiver until it has prepared, and none activates the fault before all
    // are ready. An early fault would distort another agent's baseline measurement.
    let preparing = watch::Sender::new(());
    let mut talks = Vec::new();
    for Part { agent, wire } in &mut parts {
        talks.push(agent.unless_lost(talk(wire, env, order, &preparing, preparing.subscribe())));
    }
    let done = join_all(talks).await;
    let (mut receipts, mut holding, mut since) = (Vec::new(), Vec::new(), None);
    for (part, done) in parts.into_iter().zip(done) {
        // If an agent stopped responding, assume that its fault may be active.
        let (receipt, holds, at) = done.unwrap_or_else(|r| (Receipt::indeterminate(r), true, None));
        receipts.push(receipt);
        since = since.max(at);
        match holds {
            true => holding.push(part),
            false => part.agent.give_back(part.wire),
        }
    }
    let receipt = receipts
        .into_iter()
        .reduce(both)
        .unwrap_or_else(Receipt::healed);
    let installed = match holding.is_empty() {
        true => Installed::nothing(receipt),
        false => Installed::new(receipt, Parts(holding)),
    };
    Installed { since, ..installed }
}

/// Drives one agent through an install or heal. Returns its receipt, whether the fault is still
/// active, and the latest time at which it can have taken effect.
async fn talk(
    wire: &mut Wire,
    env: &dyn Env,
    order: &Order,
    preparing: &watch::Sender<()>,
    prepares: watch::Receiver<()>,
) -> Result<(Receipt, bool, Option<Instant>), Reason> {
    let mut prepares = Some(prepares);
    let mut reply: Reply = GO;
    loop {
        wire.send(&reply).await?;
        reply = match wire.receive().await? {
            Said::Ready => {
                drop(prepares.take());
                preparing.closed().await;
                order.its_time().await;
                GO
            }
            Said::Start(id, data) => match env.restart() {
                Some(restart) => restart.start(id, data).await.and(GO),
                None => Err("this host cannot restart processes".into()),
            },
            Said::ServerTime(id) => match env.server_clock() {
                Some(clock) => clock.server_time(id).await,
                None => Err("this system does not report its servers' time".into()),
            },
            Said::Done {
                receipt,
                holds,
                age,
            } => {
                return Ok((
                    receipt,
                    holds,
                    age.and_then(|age| Instant::now().checked_sub(age)),
                ));
            }
        };
    }
}

/// Merges two receipts. The result is indeterminate if their statuses differ.
pub(super) fn both(mut one: Receipt, other: Receipt) -> Receipt {
    if one.status != other.status {
        one.status = FaultStatus::Indeterminate;
    }
    one.reason = one.reason.or(other.reason);
    merge(&mut one.evidence, other.evidence);
    one
}

fn merge(all: &mut Map<String, Value>, more: Map<String, Value>) {
    for (name, value) in more {
        match (all.entry(name).or_insert(Value::Null), value) {
            (Value::Array(all), Value::Array(more)) => all.extend(more),
            (Value::Object(all), Value::Object(more)) => merge(all, more),
            (place, value) => *place = value,
        }
    }
}
