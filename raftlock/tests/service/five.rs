//! Tests that a cluster of five replicas survives the loss of two, and stops serving after the loss
//! of three.

use std::time::Duration;

use raftlock_client::{AcquireOptions, Api, Outcome};

use crate::common::eventually;
use crate::common::replicas::Replicas;

async fn grant(api: &Api, name: &str, session: &str) -> u64 {
    let options = AcquireOptions {
        wait_ms: 2000,
        request_id: Some(rand::random::<u64>() >> 1),
        ..AcquireOptions::default()
    };
    eventually(name, async || {
        api.acquire(name, session, &options).await.ok()
    })
    .await
    .token
}

/// Waits for a leader that is not among `gone`.
async fn leader_beside(replicas: &Replicas, gone: &[usize]) -> usize {
    let seen_by = (0..5).find(|at| !gone.contains(at)).unwrap();
    eventually("a leader", async || {
        let leader = replicas.leader(seen_by).await?;
        (!gone.contains(&leader)).then_some(leader)
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_bear_the_loss_of_two_and_not_of_three() {
    let mut replicas = Replicas::several(66, 5).await;
    let (api, session) = (replicas.api(), replicas.session().await);
    let first = grant(&api, "a", &session).await;
    let mut last = first;
    // Kill the leader, and then its successor.
    let mut gone = Vec::new();
    for round in 0..2 {
        let leader = leader_beside(&replicas, &gone).await;
        replicas.signal(leader, "KILL");
        replicas.nodes[leader] = None;
        gone.push(leader);
        let token = grant(&api, &format!("after {round}"), &session).await;
        assert!(token > last, "{token} after {last}");
        last = token;
        let kept = eventually("a look", async || api.check("a", first).await.ok()).await;
        assert!(kept, "an acknowledged grant is lost");
    }
    // Kill a follower. The leader loses its majority, but keeps sending heartbeats to the other
    // one.
    let leader = leader_beside(&replicas, &gone).await;
    let third = (0..5)
        .find(|at| *at != leader && !gone.contains(at))
        .unwrap();
    replicas.signal(third, "KILL");
    replicas.nodes[third] = None;
    let left: Vec<usize> = (0..5)
        .filter(|at| *at != third && !gone.contains(at))
        .collect();
    for at in &left {
        replicas.is_ready(*at, false).await;
    }
    for _ in 0..3 {
        let got = api
            .acquire("minority", &session, &AcquireOptions::default())
            .await;
        assert!(!matches!(got, Outcome::Ok(_)), "two of five granted a lock");
    }
    for at in gone.into_iter().chain([third]) {
        replicas.nodes[at] = Some(replicas.node(at));
    }
    for at in 0..5 {
        replicas.is_ready(at, true).await;
    }
    assert!(eventually("a look", async || api.check("a", first).await.ok()).await);
    assert!(grant(&api, "again", &session).await > last);
    tokio::time::sleep(Duration::from_millis(100)).await;
    for node in replicas.nodes.iter_mut().flatten() {
        node.assert_sound();
    }
}
