//! Runs one replica in the simulation: the real node's code on a simulated disk and network.
//! Clients send it the JSON lines of the WebSocket API, but over a plain simulated TCP connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::disk::SimDisk;
use super::net::{self, SimNet, SimStream};
use super::shape::{CLIENT_PORT, PEER_PORT, REPLICAS};
use super::{leads, maps, record};
use crate::config::Config;
use crate::flaw::{self, Flaw};
use crate::http::{App, Caller, Lines};
use crate::raft::{Identity, Node, NodeSetup, PeerBook};
use crate::wal::{Dir, FlushStats, Flusher, Job, Wal, WalOptions};
use crate::{backup, chance, host};

/// How a replica is set up.
#[derive(Clone)]
pub(crate) struct Setup {
    pub id: u64,
    pub machine: u64,
    /// The replica joins an existing cluster.
    pub join: bool,
    pub disk: SimDisk,
    pub lock_delay: Duration,
    /// The number of lock groups.
    pub groups: u32,
    /// Extra time that each sync takes. The nemesis changes it.
    pub stall: watch::Receiver<Duration>,
    /// Set when the fault-free period begins.
    pub calm: watch::Receiver<bool>,
}

type Fault = Box<dyn std::error::Error + Send + Sync>;

/// Runs a replica until it is killed, stopped or fails.
pub(crate) async fn run(setup: Setup, stop: oneshot::Receiver<()>) -> Result<(), Fault> {
    let id = setup.id;
    let dir: Arc<dyn Dir> = Arc::new(setup.disk.clone());
    // Small segments, so that runs create and delete segments.
    let options = WalOptions {
        segment_bytes: 6 << 10,
        sync: !flaw::active(Flaw::SkipSync),
    };
    let (wal, records) = Wal::open(Arc::clone(&dir), options)?;
    let (failing, mut failed) = watch::channel(None);
    let flusher = flusher(wal, &setup, failing.clone());
    let addr = |machine| format!("{machine}:{PEER_PORT}");
    let peers: BTreeMap<u64, String> = match setup.join {
        true => [(id, addr(setup.machine))].into(),
        false => (1..=REPLICAS).map(|id| (id, addr(id))).collect(),
    };
    let identity = Identity {
        id,
        peers: peers.clone(),
        join: setup.join,
        cluster: "sim".to_owned(),
        client_url: format!("{}:{CLIENT_PORT}", setup.machine),
    };
    let book = PeerBook::open(identity, Arc::clone(&dir), flusher.stats(), failing.clone())?;
    let book = Arc::new(book);
    let node = NodeSetup {
        peers: peers.clone(),
        // The extra group stores the bucket map, as in the real service.
        groups: setup.groups + 1,
        heartbeat: Duration::from_millis(80),
        // Small, so that snapshots are taken, installed and recovered from.
        snapshot_bytes: 2 << 10,
        keep_entries: 12,
        dir,
        flusher,
        records,
        beginning: backup::beginning(&setup.disk)?.map(|(backup, _)| backup),
        book: Arc::clone(&book),
        transport: Arc::new(SimNet),
    };
    let node = Node::start(node, failing).await?;
    let config = Config {
        id,
        peers,
        lock_delay: setup.lock_delay,
        ..Config::single(([127, 0, 0, 1], 1).into(), "sim".into())
    };
    leads::follow(id, &node.replicas());
    let app = App::new(config, &node, book);
    maps::keep(&app, setup.calm.clone());
    let mut listener = net::bind(CLIENT_PORT);
    let mut clients = JoinSet::new();
    tokio::pin!(stop);
    loop {
        let failure = async { failed.wait_for(Option::is_some).await.ok()?.clone() };
        let stream = tokio::select! {
            biased;
            why = failure => {
                return Err(why.unwrap_or_else(|| "the log stopped".to_owned()).into());
            }
            Ok(()) = &mut stop => break,
            stream = listener.next() => stream,
        };
        clients.spawn(host::scoped(lines(Arc::clone(&app), stream)));
    }
    drop(listener);
    node.stop().await;
    Ok(())
}

/// How long the log may exceed its segment limit, since a snapshot takes time.
const TOO_LONG: Duration = Duration::from_millis(1500);

/// Reports a violation if a replica's log stays too long. A segment can only be deleted after a
/// sync, so time does not count while a sync is stalled or the process is paused.
async fn watch_length(id: u64, stats: Arc<FlushStats>, stalled: watch::Receiver<bool>) {
    const STEP: Duration = Duration::from_millis(50);
    let mut long = Duration::ZERO;
    while long <= TOO_LONG {
        sleep(STEP).await;
        if stats.log.excess() == 0 {
            long = Duration::ZERO;
        } else if !*stalled.borrow() {
            long += STEP;
        }
    }
    record::broken(format!(
        "the log of replica {id} has been too long for {long:?}"
    ));
}

/// Runs the flusher as a task. A sync usually takes a few milliseconds, and occasionally much
/// longer.
fn flusher(mut wal: Wal, setup: &Setup, failing: watch::Sender<Option<String>>) -> Flusher {
    let (tx, mut rx) = mpsc::unbounded_channel::<Job>();
    let stats = FlushStats::of(&wal);
    let counts = Arc::clone(&stats);
    let (disk, stall, id) = (setup.disk.clone(), setup.stall.clone(), setup.id);
    let (stalls, is_stalled) = watch::channel(false);
    let length = watch_length(id, Arc::clone(&stats), is_stalled);
    host::spawned(&tokio::spawn(host::scoped(length)));
    let task = tokio::spawn(host::scoped(async move {
        let mut jobs = Vec::new();
        while rx.recv_many(&mut jobs, 64).await > 0 {
            let usual = if chance::random().is_multiple_of(50) {
                40_000
            } else {
                200 + chance::random() % 2000
            };
            let mut records = Vec::new();
            let mut callbacks = Vec::new();
            for job in jobs.drain(..) {
                records.extend(job.records);
                callbacks.push(job.done);
            }
            let result = wal.append(&records).map_err(|error| error.to_string());
            let stalled = *stall.borrow();
            stalls.send_replace(!stalled.is_zero());
            sleep(Duration::from_micros(usual) + stalled).await;
            disk.settle();
            stalls.send_replace(false);
            match &result {
                Ok(()) => counts.set_sequence(wal.sequence()),
                Err(error) => drop(failing.send_replace(Some(error.clone()))),
            }
            for done in callbacks {
                done(result.clone());
            }
        }
    }));
    host::spawned(&task);
    Flusher::custom(
        move |job| tx.send(job).map_err(|mpsc::error::SendError(job)| job),
        stats,
    )
}

async fn lines(app: Arc<App>, stream: SimStream) {
    let (reader, mut writer) = tokio::io::split(stream);
    let mut reader = BufReader::new(reader).lines();
    let (mut session, mut answers, mut notices) = Lines::new(app, Caller::Any);
    loop {
        tokio::select! {
            biased;
            Some((id, answer)) = answers.recv() => session.answer(id, answer),
            Some(notice) = notices.recv() => session.notice(&notice),
            line = reader.next_line() => match line {
                Ok(Some(line)) => session.request(&line),
                _ => return,
            },
        }
        let text = session.take();
        if !text.is_empty() && writer.write_all(text.as_bytes()).await.is_err() {
            return;
        }
    }
}
