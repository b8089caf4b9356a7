//! Tests that leases and waits keep their length if the monotonic clock of a node or a holder is
//! set back.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use fencepost_nemesis::vdso::bend::{Bend, Bends};
use fencepost_nemesis::vdso::patch::{self, Patched};
use raftlock_client::{Api, Stream};
use tokio::time::timeout;

use crate::common::replicas::Replicas;
use crate::common::{PATIENCE, Server, eventually, hold, open, scratch, wait};

/// How far the clock is set back. No request may wait for it to catch up.
const BACK: Duration = Duration::from_secs(60);
/// The longest that a response may take on a very busy machine.
const SOON: Duration = Duration::from_secs(20);

/// Sets the monotonic clock of a process back.
fn set_back(pid: u32) -> Patched {
    let monotonic = Bend {
        offset: -i64::try_from(BACK.as_nanos()).unwrap(),
        ..Bend::default()
    };
    let bends = Bends {
        monotonic,
        ..Bends::default()
    };
    let bent = patch::install(pid.cast_signed(), &bends);
    bent.expect("this test needs ptrace")
}

/// Asserts that a released lock passes to a waiting session, and that both sessions survive.
async fn hands_over(stream: &Stream, lock: &str) {
    let (first, grant) = hold(stream, lock, 60_000).await;
    let second = open(stream, lock, 60_000).await;
    let options = wait(60_000);
    let (granted, released) = tokio::join!(stream.acquire(lock, &second, &options), async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        stream.release(lock, &first, grant.token, None).await
    });
    assert!(released.result().is_ok());
    assert!(granted.result().unwrap().token > grant.token);
    for session in [first, second] {
        assert!(stream.keepalive(&session).await.result().is_ok());
        assert!(stream.close(&session).await.result().is_ok());
    }
}

/// Asserts that a silent session loses its lock after its TTL, as the node measures it.
async fn expires(stream: &Stream, lock: &str) {
    let (_, grant) = hold(stream, lock, 500).await;
    let next = open(stream, lock, 60_000).await;
    let begun = Instant::now();
    let granted = stream.acquire(lock, &next, &wait(60_000)).await;
    assert!(granted.result().unwrap().token > grant.token);
    assert!(
        begun.elapsed() > Duration::from_millis(250),
        "much too soon"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ptrace"]
async fn a_lone_node_answers_everything() {
    let dir = scratch();
    let data = dir.path().to_str().unwrap();
    let mut node = Server::start(&["--listen", "127.0.0.1:0", "--data", data]);
    let (stream, _events) = Stream::connect(&node.url()).await.unwrap();
    let (keeper, _) = hold(&stream, "kept", 60_000).await;
    hands_over(&stream, "before").await;
    let bent = set_back(node.pid());
    let all = async {
        for turn in 0..20 {
            hands_over(&stream, &format!("after-{turn}")).await;
        }
        expires(&stream, "after").await;
        // A new connection works too.
        let (other, _events) = Stream::connect(&node.url()).await.unwrap();
        hands_over(&other, "new").await;
    };
    timeout(SOON, all)
        .await
        .expect("answers wait for the clock");

    // Restoring the clock makes it jump forward, which must not shorten any lease.
    assert!(stream.keepalive(&keeper).await.result().is_ok());
    bent.restore().unwrap();
    let all = async {
        hands_over(&stream, "given back").await;
        expires(&stream, "given back, too").await;
        assert!(stream.keepalive(&keeper).await.result().is_ok());
    };
    timeout(SOON, all)
        .await
        .expect("answers wait for the clock");
    node.assert_sound();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs ptrace"]
async fn replicas_whose_clocks_are_all_set_back_elect_another_leader() {
    let mut replicas = Replicas::start(57).await;
    let _bent: Vec<Patched> = replicas
        .nodes
        .iter()
        .flatten()
        .map(|node| set_back(node.pid()))
        .collect();
    let leader = eventually("a leader", async || replicas.leader(0).await).await;
    replicas.nodes[leader] = None;
    let api = replicas.api();
    let opened = async || api.create_session(60_000, "test", None).await.ok();
    timeout(SOON, eventually("a session of the next leader", opened))
        .await
        .expect("the election waits for the clock");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_holder_keeps_its_lock_and_believes_its_lease_no_longer() {
    let dir = scratch();
    let data = dir.path().to_str().unwrap();
    let node = Server::start(&["--listen", "127.0.0.1:0", "--data", data]);
    let addr = node.addr.to_string();
    let mut holder = Command::new(env!("CARGO_BIN_EXE_raftlock"))
        .args(["lock", "job", "--endpoints", &addr, "--ttl-ms", "2000"])
        .args(["--", "sleep", "120"])
        .stdin(Stdio::null())
        .spawn()
        .unwrap();
    let api = Api::new(&[node.url()], PATIENCE).unwrap();
    let token = async || api.show("job").await.result().ok()?.holders.first()?["token"].as_u64();
    let held = eventually("a holder", token).await;
    let _bent = set_back(holder.id());
    tokio::time::sleep(Duration::from_secs(6)).await;
    assert_eq!(token().await, Some(held), "its keepalives went on");

    // From now on, the holder gets no responses.
    node.signal("STOP");
    let ended = eventually("the end of its lease", async || holder.try_wait().unwrap()).await;
    node.signal("CONT");
    assert_eq!(ended.code(), Some(76));
}
