//! Tests that a replica whose data directory was replaced with an older copy is detected, even by a
//! peer that has never been the leader, and that no grant is lost.

use std::path::Path;
use std::time::Duration;

use raftlock_client::AcquireOptions;

use crate::common::eventually;
use crate::common::replicas::{Replicas, post};

/// How long replicas may take to report their progress to each other. They do so every second, or
/// later on a busy machine.
const TOLD: Duration = Duration::from_secs(5);

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
    }
}

/// Makes one replica lead all groups, and returns it. A handoff goes to the lowest up-to-date
/// follower, so the higher of two leaders is asked to hand over. Asking the lower one would pass
/// the leadership back and forth, and never to the third replica.
async fn only_leader(replicas: &Replicas) -> usize {
    eventually("one leads all", async || {
        let status = replicas.status(0).await;
        let (locks, map) = (&status["groups"][0]["leader"], &status["map"]["leader"]);
        let (locks, map) = (locks.as_u64()? as usize - 1, map.as_u64()? as usize - 1);
        if locks != map {
            let path = format!("{}/v1/admin/transfer-leader", replicas.url(locks.max(map)));
            post(path).send().await.unwrap();
        }
        (locks == map).then_some(locks)
    })
    .await
}

/// A follower's disk is rolled back by all grants of the period `TOLD`, which is long enough for
/// its peers to have learned of its later progress.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_grant_is_lost_to_a_disk_that_was_set_back() {
    let mut replicas = Replicas::start(67).await;
    let (api, session) = (replicas.api(), replicas.session().await);
    let leader = only_leader(&replicas).await;
    let (victim, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let data = replicas.data(victim);
    let saved = data.with_extension("saved");
    replicas.signal(victim, "KILL");
    replicas.nodes[victim] = None;
    copy(&data, &saved);
    replicas.nodes[victim] = Some(replicas.node(victim));
    replicas.is_ready(victim, true).await;
    let began = std::time::Instant::now();
    let mut held = Vec::new();
    while began.elapsed() < TOLD {
        let name = format!("job {}", held.len());
        let asked = AcquireOptions {
            request_id: Some(held.len() as u64),
            ..AcquireOptions::default()
        };
        let grant = eventually("a grant", async || {
            api.acquire(&name, &session, &asked).await.ok()
        })
        .await;
        eventually("a keepalive", async || api.keepalive(&session).await.ok()).await;
        held.push((name, grant.token));
        tokio::time::sleep(Duration::from_millis(40)).await;
    }
    let last = held.last().unwrap().1;
    replicas.signal(leader, "KILL");
    replicas.signal(victim, "KILL");
    for at in [leader, victim] {
        replicas.nodes[at] = None;
    }
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&saved, &data).unwrap();
    // With the victim's vote, the victim or the third replica could lead without the last grants.
    replicas.nodes[victim] = Some(replicas.node(victim));
    let node = replicas.nodes[victim].as_mut().unwrap();
    eventually("it stops", async || node.has_ended().then_some(())).await;
    assert!(node.said().contains("rolled back"), "{}", node.said());
    replicas.is_ready(third, false).await;
    replicas.nodes[leader] = Some(replicas.node(leader));
    for at in [leader, third] {
        replicas.is_ready(at, true).await;
    }
    for (name, token) in &held {
        let current = eventually("a look", async || api.check(name, *token).await.ok()).await;
        assert!(current, "{name} is lost");
    }
    let next = eventually("a grant", async || {
        let asked = AcquireOptions::default();
        api.acquire("another", &session, &asked).await.ok()
    });
    assert!(next.await.token > last);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_never_led_knows_that_a_replica_was_set_back() {
    let mut replicas = Replicas::start(56).await;
    replicas.session().await;
    let leader = only_leader(&replicas).await;
    let (victim, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let data = replicas.data(victim);
    let saved = data.with_extension("saved");
    replicas.signal(victim, "KILL");
    replicas.nodes[victim] = None;
    copy(&data, &saved);
    replicas.nodes[victim] = Some(replicas.node(victim));
    replicas.is_ready(victim, true).await;
    for _ in 0..5 {
        replicas.session().await;
    }
    tokio::time::sleep(TOLD).await;
    for at in [victim, leader] {
        replicas.signal(at, "KILL");
        replicas.nodes[at] = None;
    }
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&saved, &data).unwrap();
    let mut node = replicas.node(victim);
    eventually("it stops", async || node.has_ended().then_some(())).await;
    assert!(node.said().contains("rolled back"), "{}", node.said());
    replicas.is_ready(third, false).await;
}
