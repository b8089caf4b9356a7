#![allow(clippy::unwrap_used)]
use fencepost_history::body::FaultStatus;

use super::*;
use crate::testing::net::Rig;
use crate::testing::{TestEnv, block_on, order};

const IDS: [ProcId; 2] = [ProcId::Node(0), ProcId::Worker(0)];

fn rig() -> (Rig, TestEnv) {
    Rig::with_queues(&IDS)
}

fn shaped(shape: serde_json::Value) -> Packets {
    serde_json::from_value(json!({ "shape": shape })).unwrap()
}

fn every_shape() -> [serde_json::Value; 7] {
    [
        json!({"delay_ms": 40, "jitter_ms": 10}),
        json!({"loss": 0.3}),
        json!({"duplicate": 0.3}),
        json!({"reorder": 0.2, "reorder_by_ms": 10}),
        json!({"loss": 1e-9, "duplicate": 1e-9, "reorder": 1e-9, "reorder_by_ms": 0.1}),
        json!({"rate": 50_000}),
        json!({"drop_replies": true}),
    ]
}

#[test]
#[ignore = "needs root, nft and iptables"]
fn every_shape_shows_and_heals() {
    let (rig, env) = rig();
    let foreign = "table inet foreign {\nchain c {\ntype filter hook output priority 0; policy accept;\n\
        ip daddr 192.0.2.1 drop\n}\n}\n";
    rig.ns(1).run(|| nft::apply(foreign)).unwrap();
    let before = rig.ns(1).run(nft::rules).unwrap();
    block_on(async {
        for shape in every_shape() {
            let fault = shaped(shape.clone());
            let o = order("packets", "worker:0", json!({}));
            let targets = [rig.procs[1].clone()];
            fault.available(&env, &o, &targets).unwrap();
            let mut done = fault.install(&env, &o, &targets).await;
            assert_eq!(
                done.receipt.status,
                FaultStatus::Installed,
                "{shape} {:?}",
                done.receipt
            );
            let healed = done.handle.as_mut().unwrap().heal(&env).await;
            assert_eq!(healed.status, FaultStatus::Healed, "{shape} {healed:?}");
            assert_eq!(rig.ns(1).run(nft::rules).unwrap(), before, "{shape}");
        }
    });
}

#[test]
#[ignore = "needs root, nft and iptables"]
fn either_direction_shows_and_heals() {
    let (rig, env) = rig();
    let before = rig.ns(1).run(nft::rules).unwrap();
    block_on(async {
        for direction in ["in", "out", "both"] {
            let shape =
                json!({"delay_ms": 40, "reorder": 0.1, "reorder_by_ms": 10, "rate": 100_000});
            let params = json!({"direction": direction, "shape": shape});
            let fault: Packets = serde_json::from_value(params.clone()).unwrap();
            let (o, targets) = (order("packets", "worker:0", params), [rig.procs[1].clone()]);
            let mut done = fault.install(&env, &o, &targets).await;
            assert_eq!(
                done.receipt.status,
                FaultStatus::Installed,
                "{direction} {:?}",
                done.receipt
            );
            let healed = done.handle.as_mut().unwrap().heal(&env).await;
            assert_eq!(healed.status, FaultStatus::Healed, "{direction} {healed:?}");
            assert_eq!(rig.ns(1).run(nft::rules).unwrap(), before, "{direction}");
        }
    });
}

#[test]
#[ignore = "needs root, nft and iptables"]
fn a_queue_that_gets_no_packets_is_not_called_installed() {
    let (rig, env) = rig();
    block_on(async {
        for shape in every_shape() {
            let o = order("packets", "worker:0", json!({}));
            let targets = [rig.procs[1].clone()];
            let done = bend(
                &shaped(shape.clone()),
                env.run_id(),
                &rig.procs,
                &o,
                &targets,
                false,
            )
            .await
            .unwrap();
            assert_eq!(
                done.receipt.status,
                FaultStatus::Indeterminate,
                "{shape} {:?}",
                done.receipt
            );
        }
    });
}

#[test]
#[ignore = "needs root, nft and iptables"]
fn rules_of_a_dead_controller_let_packets_pass() {
    let (rig, _env) = rig();
    block_on(async {
        let fault = shaped(json!({"loss": 1.0}));
        let mut bent = Bent {
            sites: Vec::new(),
            probe: Probe::open(&[&rig.procs[0], &rig.procs[1]]).await.unwrap(),
            fault: fault.clone(),
        };
        let link = (IDS[1], IDS[0]);
        let o = order("packets", "worker:0", json!({}));
        let addrs = vec![rig.procs[0].addr.unwrap()];
        let mut divert = Divert::prepare(&rig.procs[1], "test", &o).await.unwrap();
        divert.add(fault.hooks(), &addrs).await.unwrap();
        bent.sites.push(Site {
            divert,
            before: None,
            link,
            queue: None,
            addrs,
        });
        let shown = bent.measure().await.unwrap();
        assert!(shown[0].udp.back == shown[0].udp.sent, "{shown:?}");
        drop(bent);
    });
}
