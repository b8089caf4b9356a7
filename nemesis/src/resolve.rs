//! Finds the processes that a fault's targets refer to at the moment of injection. For example,
//! `leader` may resolve to `node:2`, and `holder` to the worker that holds the lock.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rand::seq::SliceRandom;

use crate::env::Env;
use crate::order::Order;
use crate::process::{Proc, ProcId};
use crate::receipt::Reason;
use crate::target::{Target, minority};

/// Resolves an order's targets to distinct processes, sorted by id with nodes first.
///
/// Random choices depend only on `order.draw`, so a replayed order hits the same nodes.
///
/// # Errors
/// If a target currently matches no process, for example because there is no leader or holder.
pub(crate) async fn resolve(env: &dyn Env, order: &Order) -> Result<Vec<Proc>, Reason> {
    let procs = env.procs();
    let nodes: Vec<ProcId> = procs
        .iter()
        .map(|p| p.id)
        .filter(|id| matches!(id, ProcId::Node(_)))
        .collect();
    let mut chosen = BTreeSet::new();
    for word in &order.targets.0 {
        match word {
            Target::One => chosen.extend(draw(&nodes, 1, order)?),
            Target::Minority => chosen.extend(draw(&nodes, minority(nodes.len()), order)?),
            Target::Majority => chosen.extend(draw(&nodes, nodes.len() / 2 + 1, order)?),
            Target::All => chosen.extend(draw(&nodes, nodes.len(), order)?),
            Target::Leader => {
                chosen.insert(leader(env).await?);
            }
            Target::Followers => {
                let led = leader(env).await?;
                chosen.extend(nodes.iter().copied().filter(|n| *n != led));
            }
            Target::Holder => {
                let id = env.holder(order.lock.as_deref());
                chosen.insert(id.ok_or_else(|| Reason::new("no worker holds the lock now"))?);
            }
            Target::Waiter => {
                let id = env.waiter(order.lock.as_deref());
                chosen.insert(id.ok_or_else(|| Reason::new("no worker waits for the lock now"))?);
            }
            Target::Trigger => {
                let w = order.trigger.ok_or_else(|| {
                    Reason::new(
                        "target \"trigger\" needs a triggering event: set `on` in the fault",
                    )
                })?;
                chosen.insert(ProcId::Worker(w));
            }
            Target::Workers => {
                let all = procs.iter().map(|p| p.id);
                chosen.extend(all.filter(|id| matches!(id, ProcId::Worker(_))));
            }
            Target::Engine(n) => chosen.extend(on_engine(&procs, *n)),
            Target::EngineNodes(n) => {
                chosen.extend(on_engine(&procs, *n).filter(|id| nodes.contains(id)))
            }
            Target::Proc(id) => {
                chosen.insert(*id);
            }
        }
    }
    if chosen.is_empty() {
        return Err(Reason::new("the targets match no process in this run"));
    }
    chosen
        .into_iter()
        .map(|id| {
            let found = procs.iter().find(|p| p.id == id).cloned();
            found.ok_or_else(|| Reason::new(format!("{id} is not running in this run")))
        })
        .collect()
}

/// Retries [`resolve`] for up to `wait`, because a lock has no holder between two grants and a
/// cluster has no leader during an election.
///
/// # Errors
/// The last error, if the targets still match no process after `wait`.
pub(crate) async fn resolve_within(
    env: &dyn Env,
    order: &Order,
    wait: Duration,
) -> Result<Vec<Proc>, Reason> {
    use Target::{Followers, Holder, Leader, Waiter};
    let passing = |t: &Target| matches!(t, Holder | Waiter | Leader | Followers);
    let wait = if order.targets.0.iter().any(passing) {
        wait
    } else {
        Duration::ZERO
    };
    let deadline = Instant::now() + wait;
    loop {
        match resolve(env, order).await {
            Err(_) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(1)).await
            }
            done => return done,
        }
    }
}

fn on_engine(procs: &[Proc], index: u32) -> impl Iterator<Item = ProcId> {
    let there = move |p: &&Proc| p.agent().is_some_and(|a| a.engine.index == index);
    procs.iter().filter(there).map(|p| p.id)
}

fn draw(nodes: &[ProcId], n: usize, order: &Order) -> Result<Vec<ProcId>, Reason> {
    if nodes.is_empty() {
        return Err(Reason::new("this run has no nodes"));
    }
    let mut nodes = nodes.to_vec();
    nodes.sort_unstable();
    nodes.shuffle(&mut order.rng());
    nodes.truncate(n);
    Ok(nodes)
}

async fn leader(env: &dyn Env) -> Result<ProcId, Reason> {
    let hint = env.leader_hint().ok_or_else(|| {
        Reason::new("this system does not report its leader: target node:N instead")
    })?;
    let claims = hint.claims().await;
    claims.leader.ok_or_else(|| Reason(claims.why_none()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::task::{Context, Poll, Waker};

    use super::*;
    use crate::process::Members;
    use crate::testing::{TestEnv, block_on, order};

    fn env(nodes: u32) -> TestEnv {
        let ids = (0..nodes)
            .map(ProcId::Node)
            .chain((0..3).map(ProcId::Worker));
        TestEnv::of(ids.map(|id| Proc {
            id,
            root: 1,
            members: Members::Tree,
            netns: None,
            addr: None,
            port: None,
        }))
    }

    fn who(env: &TestEnv, word: &str) -> Result<Vec<String>, String> {
        let order = order("pause", word, serde_json::json!({}));
        let found = block_on(resolve(env, &order)).map_err(|r| r.0)?;
        Ok(found.iter().map(|p| p.id.to_string()).collect())
    }

    #[test]
    fn sizes_of_groups() {
        for (n, minority, majority) in [(1, 1, 1), (2, 1, 2), (3, 1, 2), (4, 1, 3), (5, 2, 3)] {
            let env = env(n);
            assert_eq!(who(&env, "one").unwrap().len(), 1);
            assert_eq!(who(&env, "minority").unwrap().len(), minority, "{n}");
            assert_eq!(who(&env, "majority").unwrap().len(), majority, "{n}");
            assert_eq!(who(&env, "all").unwrap().len(), n as usize);
        }
    }

    #[test]
    fn roles() {
        let mut env = env(3);
        assert!(who(&env, "leader").is_err());
        assert!(who(&env, "holder").is_err());
        assert!(who(&env, "trigger").is_err());
        assert!(who(&env, "node:9").is_err());
        env.leader = Some(ProcId::Node(1));
        env.holder = Some(ProcId::Worker(2));
        assert_eq!(who(&env, "leader").unwrap(), ["node:1"]);
        assert_eq!(who(&env, "followers").unwrap(), ["node:0", "node:2"]);
        assert_eq!(who(&env, "holder").unwrap(), ["worker:2"]);
        assert_eq!(who(&env, "workers").unwrap().len(), 3);
    }

    #[test]
    fn a_role_that_nobody_has_is_waited_for() {
        let env = env(3);
        let wait = Duration::from_millis(30);
        let began = Instant::now();
        let o = order("pause", "holder", serde_json::json!({}));
        assert!(block_on(resolve_within(&env, &o, wait)).is_err());
        assert!(began.elapsed() >= wait);

        // A process that does not exist is not waited for, so the first poll gives the error.
        let o = order("pause", "node:9", serde_json::json!({}));
        let resolving = std::pin::pin!(resolve_within(&env, &o, Duration::from_secs(60)));
        let polled = resolving.poll(&mut Context::from_waker(Waker::noop()));
        assert!(matches!(polled, Poll::Ready(Err(_))));
    }

    #[test]
    fn a_draw_repeats_and_a_list_is_a_union() {
        let env = env(5);
        let mut o = order("pause", "minority", serde_json::json!({}));
        let a: Vec<_> = block_on(resolve(&env, &o))
            .unwrap()
            .iter()
            .map(|p| p.id)
            .collect();
        let b: Vec<_> = block_on(resolve(&env, &o))
            .unwrap()
            .iter()
            .map(|p| p.id)
            .collect();
        assert_eq!(a, b);
        o.targets =
            serde_json::from_value(serde_json::json!(["node:1", "all", "worker:0"])).unwrap();
        assert_eq!(block_on(resolve(&env, &o)).unwrap().len(), 6);
    }
}
