#![allow(clippy::unwrap_used)]
use fencepost_history::body::FaultStatus;

use super::*;
use crate::testing::net::Rig;
use crate::testing::{TestEnv, block_on, order};

/// The target, its peer, and a process whose connections are not affected.
const IDS: [ProcId; 3] = [ProcId::Worker(0), ProcId::Node(0), ProcId::Worker(1)];

fn fault(params: &Value) -> (ConnectionClose, Order) {
    let o = order("connection-close", "worker:0", params.clone());
    (serde_json::from_value(params.clone()).unwrap(), o)
}

fn every_kind() -> [Value; 8] {
    [
        json!({}),
        json!({"after_ms": 100}),
        json!({"after_bytes": 0}),
        json!({"after_bytes": 2501}),
        json!({"after_bytes": 1000, "direction": "out"}),
        json!({"how": "half-open"}),
        json!({"how": "half-open", "after_bytes": 7}),
        json!({"how": "slow", "delay_ms": 100}),
    ]
}

async fn connection(rig: &Rig, to: usize) -> Own {
    let probe = Probe::open(&[&rig.procs[0], &rig.procs[to]]).await.unwrap();
    Own::open(&probe, (IDS[0], IDS[to])).await.unwrap()
}

#[test]
#[ignore = "needs root, nft and iptables"]
fn every_kind_shows_and_heals_and_spares_other_connections() {
    let (rig, env) = Rig::with_queues(&IDS);
    let before = rig.ns(0).run(nft::rules).unwrap();
    block_on(async {
        let mut spared = connection(&rig, 2).await;
        for params in every_kind() {
            let (fault, o) = fault(&params);
            fault.available(&env, &o, &rig.procs[..1]).unwrap();
            let Installed {
                receipt, handle, ..
            } = fault.install(&env, &o, &rig.procs[..1]).await;
            assert_eq!(
                receipt.status,
                FaultStatus::Installed,
                "{params} {receipt:?}"
            );
            assert!(spared.carries(3000, 0, Direction::In).await, "{params}");
            let healed = handle.unwrap().heal(&env).await;
            assert_eq!(healed.status, FaultStatus::Healed, "{params} {healed:?}");
            assert_eq!(rig.ns(0).run(nft::rules).unwrap(), before, "{params}");
        }
    });
}

/// Returns the status that verifying the fault `asked` gives if `done` was injected instead, or
/// nothing was.
async fn claimed(rig: &Rig, env: &TestEnv, asked: &Value, done: Option<Value>) -> FaultStatus {
    let (asked, o) = fault(asked);
    let mut closing = asked
        .prepare(env.run_id(), &rig.procs, &o, &rig.procs[..1])
        .await
        .unwrap();
    let began = Instant::now();
    if let Some(done) = done {
        closing.begin(fault(&done).0.rule).await.unwrap();
    }
    closing.proof(began, SILENCE).await.status
}

#[test]
#[ignore = "needs root, nft and iptables"]
fn connections_that_stay_open_or_end_otherwise_are_not_called_installed() {
    let (rig, env) = Rig::with_queues(&IDS);
    let otherwise = [
        (json!({"after_bytes": 9}), Some(json!({"after_bytes": 8}))),
        (json!({"after_bytes": 9}), Some(json!({"after_bytes": 10}))),
        (json!({"after_ms": MOST_MS}), Some(json!({}))),
        (json!({"how": "slow", "delay_ms": MOST_MS}), Some(json!({}))),
        (json!({}), Some(json!({"how": "half-open"}))),
    ];
    let suppressed = every_kind().map(|asked| (asked, None));
    for (asked, done) in suppressed.into_iter().chain(otherwise) {
        let status = block_on(claimed(&rig, &env, &asked, done));
        assert_eq!(status, FaultStatus::Indeterminate, "{asked}");
    }
}

#[test]
#[ignore = "needs root, nft and iptables"]
fn a_half_open_connection_takes_writes_until_the_handle_is_dropped() {
    let (rig, env) = Rig::with_queues(&IDS);
    let before = rig.ns(0).run(nft::rules).unwrap();
    block_on(async {
        let mut idle = connection(&rig, 1).await;
        let (fault, o) = fault(&json!({"how": "half-open"}));
        let done = fault.install(&env, &o, &rig.procs[..1]).await;
        assert!(reset(&mut idle.far, PATIENCE).await.is_some());
        idle.near.write_all(b"anybody?").await.unwrap();
        assert!(reset(&mut idle.near, SILENCE).await.is_none());
        assert!(
            connection(&rig, 1)
                .await
                .carries(1, 0, Direction::Out)
                .await
        );
        drop(done);
        assert!(reset(&mut idle.near, PATIENCE).await.is_some());
    });
    assert_eq!(rig.ns(0).run(nft::rules).unwrap(), before);
}

#[test]
fn what_means_nothing_is_refused() {
    for bad in [
        json!({"after_ms": 1, "after_bytes": 1}),
        json!({"after_ms": 0}),
        json!({"after_bytes": MOST_BYTES + 1}),
        json!({"direction": "in"}),
        json!({"how": "slow"}),
        json!({"delay_ms": 5}),
        json!({"after": 5}),
    ] {
        assert!(ConnectionClose::deserialize(&bad).is_err(), "{bad}");
    }
}
