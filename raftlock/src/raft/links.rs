//! Maintains this node's outgoing connection to each other replica, and sends Raft requests and
//! snapshots over it. Responses return on the connection that carried the request. All Raft groups
//! share the connection. If it breaks or stalls, the node reconnects.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::peers::PeerBook;
use super::replica::{Input, Replica};
use super::snapshot::Snapshot;
use super::wire::{self, Ask, FRAME_LIMIT, Hello, Request, Response, Tell};
use crate::consensus::{Blob, Message};
use crate::host::{self, sleep, timeout};
use crate::transport::{self, Transport};

/// The timeout for delivering one part of a snapshot, and for the peer to load and save the whole.
/// A dead peer is detected sooner by other means.
const SNAPSHOT_TIME: Duration = Duration::from_secs(60);
const REDIAL: Duration = Duration::from_millis(60);
const HELLO_TIME: Duration = Duration::from_secs(1);
/// How often replicas exchange their flush counts. The leader also gets them with every response.
/// Other replicas only need them to detect a later disk rollback.
const TELL: Duration = Duration::from_secs(1);

#[derive(Default)]
struct Open {
    out: Option<mpsc::UnboundedSender<Vec<u8>>>,
    /// Writes to the connection that the peer opened, because responses use the connection of
    /// their request.
    back: Option<mpsc::UnboundedSender<Vec<u8>>>,
    pending: BTreeMap<u64, oneshot::Sender<Tell>>,
}

/// The connection to one replica.
pub(crate) struct Link {
    target: u64,
    open: Mutex<Open>,
    next: AtomicU64,
    replicas: Arc<Vec<Replica>>,
}

impl Link {
    fn new(target: u64, replicas: &Arc<Vec<Replica>>) -> Arc<Self> {
        Arc::new(Link {
            target,
            open: Mutex::default(),
            next: AtomicU64::new(1),
            replicas: Arc::clone(replicas),
        })
    }

    fn open(&self) -> MutexGuard<'_, Open> {
        self.open.lock()
    }

    /// Sends a request immediately. Returns `None` if there is no connection.
    fn send(&self, id: u64, group: u32, ask: Ask) -> Option<()> {
        let bytes = wire::frame(&Request { id, group, ask }).ok()?;
        self.open().out.as_ref()?.send(bytes).ok()
    }

    /// Sends a request and waits for the response. Returns `None` on a timeout or failure.
    async fn call(&self, group: u32, ask: Ask, limit: Duration) -> Option<Tell> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (tx, rx) = oneshot::channel();
        self.open().pending.insert(id, tx);
        let told = match self.send(id, group, ask) {
            Some(()) => timeout(limit, rx).await.ok(),
            None => None,
        };
        self.open().pending.remove(&id);
        told?.ok().filter(|tell| !matches!(tell, Tell::Failed(_)))
    }

    /// Sends a snapshot in parts, as the leader of `term`. Returns `None` if it did not arrive.
    pub(crate) async fn send_snapshot(
        &self,
        group: u32,
        term: u64,
        snapshot: Snapshot,
    ) -> Option<()> {
        let (transfer, mut crc) = (crate::chance::random(), crc32fast::Hasher::new());
        for part in snapshot.snapshot.chunks(wire::PART) {
            crc.update(part);
            let bytes = Blob(part.into());
            self.call(group, Ask::SnapshotPart { transfer, bytes }, SNAPSHOT_TIME)
                .await?;
        }
        let (meta, crc) = (snapshot.meta, crc.finalize());
        let end = Ask::SnapshotEnd {
            transfer,
            term,
            meta,
            crc,
        };
        self.call(group, end, SNAPSHOT_TIME).await.map(drop)
    }

    /// Registers a connection that the peer opened. Raft responses use it from now on.
    pub(crate) fn answer_by(&self, back: mpsc::UnboundedSender<Vec<u8>>) {
        self.open().back = Some(back);
    }

    /// Keeps the connection up as long as the replica is a member.
    async fn maintain(self: Arc<Self>, book: Arc<PeerBook>, transport: Arc<dyn Transport>) {
        let mut told = BTreeSet::new();
        for turn in (0..usize::MAX).cycle() {
            let known = book.roster.addresses(self.target);
            let Some(addr) = known.get(turn % known.len().max(1)) else {
                sleep(REDIAL).await;
                continue;
            };
            let why = match connect(self.target, addr, &book, &*transport).await {
                Ok((stream, run)) => {
                    told.clear();
                    tracing::info!(peer = self.target, addr, "connected");
                    self.serve(stream, run, &book).await
                }
                Err(error) => error.to_string(),
            };
            // A peer may have two addresses, each failing for its own reason.
            if told.len() < 8 && told.insert(format!("{addr}: {why}")) {
                tracing::warn!(peer = self.target, addr, why, "no connection; trying again");
            }
            sleep(REDIAL).await;
        }
    }

    /// Sends the flush counts periodically, and fails if nothing was received between two sends.
    /// After a partition that drops packets, TCP alone would stay silent long after the network has
    /// healed.
    async fn tell(&self, book: &PeerBook, heard: &AtomicBool) -> io::Result<()> {
        while heard.swap(false, Ordering::Relaxed) {
            self.send(0, 0, Ask::Known(book.told()));
            // Sleep in steps, so that a pause of this process uses up only one of them.
            for _ in 0..4 {
                sleep(TELL / 4).await;
            }
        }
        Err(io::Error::other("the peer stopped answering"))
    }

    async fn serve(
        self: &Arc<Self>,
        stream: Box<dyn transport::Stream>,
        run: u64,
        book: &PeerBook,
    ) -> String {
        let (reader, writer) = tokio::io::split(stream);
        let mut reader = BufReader::new(reader);
        let (tx, rx) = mpsc::unbounded_channel::<Vec<u8>>();
        self.open().out = Some(tx);
        let heard = AtomicBool::new(true);
        let read = async {
            let mut buffer = Vec::new();
            loop {
                let response: Response = wire::read(&mut reader, &mut buffer, FRAME_LIMIT).await?;
                book.acknowledged(self.target, run, response.sequence);
                heard.store(true, Ordering::Relaxed);
                if let Tell::Raft(group, message) = response.tell {
                    if let Some(replica) = self.replicas.get(group as usize) {
                        replica.tell(Input::Message(self.target, message));
                    }
                    continue;
                }
                let waiting = self.open().pending.remove(&response.id);
                if let Some(tx) = waiting {
                    let _ = tx.send(response.tell);
                }
            }
        };
        let ended: io::Result<()> = tokio::select! {
            biased;
            ended = wire::write_all(writer, rx) => ended,
            ended = read => ended,
            ended = self.tell(book, &heard) => ended,
        };
        self.close();
        ended.map_or_else(|error| error.to_string(), |()| "closed".to_owned())
    }

    /// Marks the connection as closed and fails all pending calls.
    fn close(&self) {
        let mut open = self.open();
        open.out = None;
        open.pending.clear();
    }
}

async fn connect(
    target: u64,
    addr: &str,
    book: &PeerBook,
    transport: &dyn Transport,
) -> io::Result<(Box<dyn transport::Stream>, u64)> {
    let (stream, answer) = greet(target, addr, book, transport).await?;
    book.admit(&answer).map_err(io::Error::other)?;
    Ok((stream, answer.run.run))
}

/// Connects and exchanges the handshake, which identifies the peer.
async fn greet(
    target: u64,
    addr: &str,
    book: &PeerBook,
    transport: &dyn Transport,
) -> io::Result<(Box<dyn transport::Stream>, Hello)> {
    let greet = async {
        let mut stream = transport.dial(addr).await?;
        let hello = wire::greeting(&book.hello(target, None))?;
        stream.write_all(&hello).await?;
        let answer = wire::read_greeting(&mut stream).await?;
        if answer.from != target {
            return Err(io::Error::other(format!(
                "a different replica, {}, responded at {addr}",
                answer.from
            )));
        }
        Ok((stream, answer))
    };
    timeout(HELLO_TIME, greet).await.unwrap_or_else(|_| {
        Err(io::Error::other(
            "the peer did not respond to the handshake",
        ))
    })
}

/// All links of this node: one to each other member.
#[derive(Clone)]
pub(crate) struct Links {
    links: Arc<Mutex<BTreeMap<u64, Arc<Link>>>>,
    book: Arc<PeerBook>,
    transport: Arc<dyn Transport>,
    replicas: Arc<Vec<Replica>>,
}

impl Links {
    /// Starts connecting to all members; the tasks run until `tasks` is dropped.
    pub(crate) fn start(
        book: &Arc<PeerBook>,
        transport: &Arc<dyn Transport>,
        replicas: &Arc<Vec<Replica>>,
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let links = Links {
            links: Arc::default(),
            book: Arc::clone(book),
            transport: Arc::clone(transport),
            replicas: Arc::clone(replicas),
        };
        tasks.spawn(host::scoped(links.clone().follow()));
        links
    }

    /// Opens links to new members, and closes links to removed ones.
    async fn follow(self) {
        let mut changes = self.book.roster.changes();
        let mut tasks = JoinSet::new();
        let mut running = BTreeMap::new();
        loop {
            changes.mark_unchanged();
            let members = self.book.roster.others();
            for id in &members {
                running.entry(*id).or_insert_with(|| {
                    let (book, transport) = (Arc::clone(&self.book), Arc::clone(&self.transport));
                    tasks.spawn(host::scoped(self.to(*id).maintain(book, transport)))
                });
            }
            running.retain(|id, task| {
                let stays = members.contains(id);
                if !stays {
                    task.abort();
                    self.to(*id).close();
                }
                stays
            });
            if changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Returns the link to a replica. If it is not a member yet, the link connects once it becomes
    /// one.
    pub(crate) fn to(&self, target: u64) -> Arc<Link> {
        let mut links = self.links.lock();
        Arc::clone(
            links
                .entry(target)
                .or_insert_with(|| Link::new(target, &self.replicas)),
        )
    }

    /// Sends a request to one group on a replica, and waits for the response.
    pub(crate) async fn ask(
        &self,
        target: u64,
        group: u32,
        ask: Ask,
        limit: Duration,
    ) -> Option<Tell> {
        self.to(target).call(group, ask, limit).await
    }

    /// Sends a Raft message. Without a connection the message is lost, which Raft tolerates.
    pub(crate) fn send(&self, target: u64, group: u32, message: Message) {
        let link = self.to(target);
        if !message.body.is_answer() {
            link.send(0, group, Ask::Raft(message));
            return;
        }
        let (sequence, tell) = (self.book.sequence(), Tell::Raft(group, message));
        if let Ok(bytes) = wire::frame(&Response {
            id: 0,
            sequence,
            tell,
        }) && let Some(back) = &link.open().back
        {
            let _ = back.send(bytes);
        }
    }

    /// Contacts a replica that is not a member yet, and checks that it is waiting to join this
    /// cluster.
    pub(crate) async fn probe(&self, id: u64, addr: &str) -> Result<Hello, String> {
        let (_, hello) = greet(id, addr, &self.book, &*self.transport)
            .await
            .map_err(|error| {
                format!(
                    "replica {id} is not reachable at {addr}: {error}; start it with --join first"
                )
            })?;
        self.book
            .is_of_cluster(&hello)
            .map_err(|error| error.to_string())?;
        if let Some(why) = hello.refused {
            return Err(format!("replica {id} refuses this replica: {why}"));
        }
        if !hello.more.joined || hello.more.members.is_some() {
            return Err(format!(
                "replica {id} belongs to a cluster already; start it with --join and an empty directory"
            ));
        }
        Ok(hello)
    }
}
