#![allow(clippy::unwrap_used)]
//! Tests fault injection across machines. Two agents in this process stand in for two machines, and
//! each knows only its own processes.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use fencepost_history::body::FaultStatus;
use serde_json::{Value, json};

use super::*;
use crate::process::Stat;
use crate::testing::net::Rig;
use crate::testing::{TestEnv, block_on, order};
use crate::{Env, Members, Nemesis, Proc, ProcId, Reason, Receipt, Report};

/// Two fake agents. The port in an agent's address is its index here.
#[derive(Default)]
struct Stations(OnceLock<[Arc<Station>; 2]>);

#[async_trait]
impl Dial for Stations {
    async fn dial(&self, to: SocketAddr) -> io::Result<Box<dyn Stream>> {
        let station = self.0.get().unwrap()[usize::from(to.port())].clone();
        let (here, there) = tokio::io::duplex(1 << 20);
        tokio::spawn(async move {
            let mut wire = Wire::new(Box::new(there));
            while let Ok(ask) = wire.receive().await {
                if let Err(r) = station.serve(ask, &mut wire).await {
                    let _ = wire.send(&Err::<(), _>(r)).await;
                }
            }
        });
        Ok(Box::new(here))
    }
}

/// Builds a controller with the first process on engine 0 and the others on engine 1.
fn controller(procs: &[Proc]) -> (Nemesis, [Agent; 2]) {
    let dial = Arc::new(Stations::default());
    let station = |own: &[Proc]| {
        Arc::new(Station::new(
            TestEnv::of(own.to_vec()).shared(),
            dial.clone(),
        ))
    };
    dial.0
        .get_or_init(|| [station(&procs[..1]), station(&procs[1..])]);
    let agents = [0_u16, 1].map(|n| {
        let engine = Engine {
            index: n.into(),
            addr: ([127, 0, 0, 1], n).into(),
        };
        Agent::new(engine, dial.clone())
    });
    let far = procs.iter().enumerate().map(|(n, p)| Proc {
        members: Members::Far(agents[n.min(1)].clone()),
        netns: None,
        ..p.clone()
    });
    (Nemesis::new(TestEnv::of(far).shared()), agents)
}

async fn install(nemesis: &mut Nemesis, fault: &str, target: &str, params: Value) -> Report {
    let prepared = nemesis.prepare(order(fault, target, params)).await.unwrap();
    nemesis.install(prepared).await
}

fn stopped(procs: &[Proc]) -> Vec<bool> {
    procs
        .iter()
        .map(|p| Stat::of(p.root).unwrap().is_stopped())
        .collect()
}

#[test]
fn a_fault_is_done_on_every_engine_or_on_none() {
    let (_started, env) = TestEnv::with_nodes(3);
    let procs = env.procs();
    let (mut nemesis, _) = controller(&procs);
    block_on(async {
        assert!(
            install(&mut nemesis, "pause", "engine:1:nodes", json!({}))
                .await
                .took_hold()
        );
        let twice = install(&mut nemesis, "pause", "all", json!({})).await;
        assert_eq!(
            twice.reason.unwrap().0,
            "engine:1: node:1 is stopped already"
        );
        assert_eq!(stopped(&procs), [false, true, true]);
        assert_eq!(nemesis.heal("f1").await.unwrap().status.name(), "healed");
        let all = install(&mut nemesis, "pause", "all", json!({})).await;
        assert!(all.receipt.keys().eq(["node:0", "node:1", "node:2"]));
        assert_eq!(stopped(&procs), [true; 3]);
    });
}

#[test]
fn a_lost_agent_proves_no_healing_and_heals_by_itself() {
    let (_started, env) = TestEnv::with_nodes(2);
    let procs = env.procs();
    let (mut nemesis, agents) = controller(&procs);
    block_on(async {
        assert!(
            install(&mut nemesis, "pause", "all", json!({}))
                .await
                .took_hold()
        );
        agents[1].give_up();
        let healed = nemesis.heal("f1").await.unwrap();
        assert_eq!(healed.status.name(), "indeterminate");
        assert_eq!(
            healed.reason.unwrap().0,
            "engine:1: the connection to its agent was lost"
        );
        let continued = async {
            while stopped(&procs) != [false; 2] {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(60), continued)
            .await
            .unwrap();
    });
}

#[test]
#[ignore = "needs root, nft and iptables"]
fn faults_of_the_network_are_proven_on_links_between_engines() {
    let (rig, _) = Rig::with_queues(&[0, 1, 2].map(ProcId::Node));
    let (mut nemesis, _) = controller(&rig.procs);
    let slow = json!({ "together": true, "shape": { "delay_ms": 100 } });
    let cases = [
        (
            "partition",
            json!({ "direction": "in" }),
            "/cut",
            json!(["node:0>node:1", "node:0>node:2"]),
        ),
        ("packets", slow, "/node:2/over", json!("node:0")),
        (
            "connection-close",
            json!({ "after_bytes": 1500 }),
            "/node:1/carried_bytes",
            json!(1500),
        ),
    ];
    block_on(async {
        for (fault, params, path, seen) in cases {
            let report = install(&mut nemesis, fault, "engine:1", params).await;
            assert!(report.took_hold(), "{report:?}");
            assert_eq!(Value::from(report.receipt).pointer(path), Some(&seen));
            let report = nemesis.heal("f1").await.unwrap();
            assert_eq!(report.status.name(), "healed", "{report:?}");
        }
    });
}

#[test]
fn receipts_add_up_and_the_weakest_counts() {
    let gone = |pid: i32| Receipt::installed().proof("gone", [pid]);
    assert_eq!(
        shares::both(gone(1), gone(2)),
        Receipt::installed().proof("gone", [1, 2])
    );
    let half = shares::both(gone(1), Receipt::skipped(Reason::new("no disk")));
    assert_eq!(
        (half.status, half.reason),
        (FaultStatus::Indeterminate, Some(Reason::new("no disk")))
    );
}
