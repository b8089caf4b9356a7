#![allow(clippy::unwrap_used)]

use tokio::sync::oneshot;

use super::super::Identity;
use super::*;
use crate::consensus::{Body, Message};
use crate::group::{Answer, Cmd};
use crate::machine::Op;
use crate::transport::Tcp;
use crate::wal::{FlushStats, Job, RealDir, RecordKind, Wal, WalOptions};

/// Sets up replica 2 of 3. Its peers are not running.
fn setup(path: &std::path::Path) -> (NodeSetup, oneshot::Receiver<()>) {
    let dir: Arc<dyn Dir> = Arc::new(RealDir::open(path).unwrap());
    let (wal, records) = Wal::open(Arc::clone(&dir), WalOptions::default()).unwrap();
    let (flusher, flushed) = Flusher::start(wal, |error| panic!("{error}")).unwrap();
    let peers: BTreeMap<u64, String> = (1..=3).map(|id| (id, "127.0.0.1:0".to_owned())).collect();
    let identity = Identity {
        id: 2,
        peers: peers.clone(),
        ..Identity::default()
    };
    let failed = watch::channel(None).0;
    let book = PeerBook::open(identity, Arc::clone(&dir), flusher.stats(), failed);
    let setup = NodeSetup {
        peers,
        groups: 1,
        heartbeat: Duration::from_millis(100),
        snapshot_bytes: 1 << 20,
        keep_entries: 100,
        dir,
        flusher,
        records,
        beginning: None,
        book: Arc::new(book.unwrap()),
        transport: Arc::new(Tcp),
    };
    (setup, flushed)
}

#[tokio::test]
async fn a_vote_asked_for_before_the_first_membership_ends_nothing() {
    let path = tempfile::tempdir().unwrap();
    let (setup, _) = setup(path.path());
    let (peers, book) = (setup.peers.clone(), Arc::clone(&setup.book));
    let node = Node::begin(setup, watch::channel(None).0).await.unwrap();
    let body = Body::Vote(None);
    node.replicas[0].act(|raft| raft.step(1, Message { term: 1, body }));
    node.initialize(&peers, &book).unwrap();
    let seen = &node.status()[0];
    assert_eq!((seen.term, seen.last_log), (1, None), "it keeps its vote");
    node.stop().await;
}

#[tokio::test]
async fn other_replicas_than_the_cluster_was_formed_of_are_refused() {
    let path = tempfile::tempdir().unwrap();
    let start = async |ids: &[u64]| {
        let (mut setup, flushed) = setup(path.path());
        setup.peers = ids
            .iter()
            .map(|id| (*id, "127.0.0.1:0".to_owned()))
            .collect();
        let why = match Node::start(setup, watch::channel(None).0).await {
            Ok(node) => {
                node.stop().await;
                None
            }
            Err(error) => Some(error.to_string()),
        };
        flushed.await.unwrap();
        why
    };
    assert_eq!(start(&[1, 2, 3]).await, None);
    for others in [&[][..], &[2, 3, 4], &[1, 2, 3, 4, 5]] {
        let why = start(others).await.unwrap();
        assert!(why.contains("was formed of {1, 2, 3}"), "{why}");
    }
    assert_eq!(start(&[1, 2, 3]).await, None);
}

/// Returns the statistics of a log in which group 0 permanently keeps nine segments.
fn stats_of_a_long_log() -> Arc<FlushStats> {
    let long = tempfile::tempdir().unwrap();
    let options = WalOptions {
        segment_bytes: 64,
        sync: false,
    };
    let (mut wal, _) = Wal::open(Arc::new(RealDir::open(long.path()).unwrap()), options).unwrap();
    for index in 0..9 {
        let (group, kind, payload) = (0, RecordKind::Entry, vec![1; 64]);
        wal.append(&[Record {
            group,
            kind,
            index,
            payload,
        }])
        .unwrap();
    }
    FlushStats::of(&wal)
}

#[tokio::test(start_paused = true)]
async fn a_stalled_disk_is_given_the_log_again_only_once() {
    let path = tempfile::tempdir().unwrap();
    let (stats, (jobs, _never_done)) = (stats_of_a_long_log(), std::sync::mpsc::channel());
    let (mut setup, _) = setup(path.path());
    let stall = move |job| jobs.send(job).map_err(|lost| lost.0);
    setup.flusher = Flusher::custom(stall, Arc::clone(&stats));
    let _node = Node::start(setup, watch::channel(None).0).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    assert_eq!(stats.log.rewritten(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_group_that_writes_little_lets_go_by_writing_again_and_not_by_snapshots() {
    let (path, stats) = (tempfile::tempdir().unwrap(), stats_of_a_long_log());
    let (mut setup, _) = setup(path.path());
    let at_once = |job: Job| {
        (job.done)(Ok(()));
        Ok(())
    };
    setup.flusher = Flusher::custom(at_once, Arc::clone(&stats));
    setup.peers.retain(|id, _| *id == 2);
    (setup.keep_entries, setup.snapshot_bytes) = (10, 40_000);
    let node = Node::start(setup, watch::channel(None).0).await.unwrap();
    sleep(Duration::from_millis(100)).await;
    stats.log.trim();
    // Write more entries than a snapshot keeps, then one entry between compaction checks.
    for session in 0..24 {
        let op = Op::Open {
            session,
            ttl_ms: 60_000,
            label: "x".repeat(1000).into(),
            namespace: "default".into(),
            max_sessions: 99,
        };
        let answer = node.groups[0].call(|to| Cmd::Propose { op, to }).await;
        assert!(matches!(answer, Answer::Reply(_)), "{answer:?}");
        sleep(Duration::from_millis(if session < 12 { 0 } else { 100 })).await;
    }
    assert!(stats.log.rewritten() > 10);
}
