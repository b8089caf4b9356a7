//! Accepts connections from other replicas, checks who they are, and passes their Raft messages and
//! snapshots to the right Raft group on this node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use foldhash::HashMap;
use tokio::io::{AsyncWriteExt, BufReader, ReadHalf};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::links::Links;
use super::peers::PeerBook;
use super::refusals::Refusals;
use super::replica::{Input, Replica};
use super::snapshot::Snapshot;
use super::wire::{self, Ask, FRAME_LIMIT, Request, Response, Tell};
use crate::host::{self, sleep, timeout};
use crate::transport::{Listener, Stranger, Strangers, Stream};

/// The maximum number of connections that have not yet identified themselves.
const STRANGERS: usize = 64;
/// The maximum size of a received snapshot, in bytes.
const SNAPSHOT_LIMIT: usize = 4 << 30;

/// Serves the peer port forever.
pub(crate) async fn accept(
    mut listener: Box<dyn Listener>,
    book: Arc<PeerBook>,
    replicas: Arc<Vec<Replica>>,
    links: Links,
) {
    let mut connections = JoinSet::new();
    let mut strangers = Strangers::new(STRANGERS);
    let refusals = Arc::new(Refusals::new());
    loop {
        tokio::select! {
            biased;
            accepted = listener.accept() => match accepted {
                Ok(stream) => strangers.enter(|stranger| {
                    let (book, replicas) = (Arc::clone(&book), Arc::clone(&replicas));
                    let (links, refusals) = (links.clone(), Arc::clone(&refusals));
                    connections.spawn(host::scoped(connection(stream, stranger, book, replicas, links, refusals)))
                }).await,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept on the peer port");
                    sleep(Duration::from_millis(100)).await;
                }
            },
            Some(_) = connections.join_next(), if !connections.is_empty() => {}
        }
    }
}

async fn connection(
    stream: Box<dyn Stream>,
    stranger: Stranger,
    book: Arc<PeerBook>,
    replicas: Arc<Vec<Replica>>,
    links: Links,
    refusals: Arc<Refusals>,
) {
    if let Err(error) = talk(stream, stranger, &book, replicas, links, &refusals).await {
        tracing::debug!(%error, "a peer's connection ended");
    }
}

async fn talk(
    mut stream: Box<dyn Stream>,
    stranger: Stranger,
    book: &Arc<PeerBook>,
    replicas: Arc<Vec<Replica>>,
    links: Links,
    refusals: &Refusals,
) -> io::Result<()> {
    let hello = timeout(Duration::from_secs(2), wire::read_greeting(&mut stream)).await??;
    let admitted = book.admit(&hello);
    let refused = admitted.as_ref().err().map(ToString::to_string);
    stream
        .write_all(&wire::greeting(&book.hello(hello.from, refused))?)
        .await?;
    if let Err(error) = admitted {
        refusals.tell(hello.from, &error);
        return Ok(());
    }
    drop(stranger);
    // After a partition, this side of an old connection can stay open for a long time. The new
    // connection replaces it.
    let mut displaced = book.take_seat(hello.from);
    let (reader, writer) = tokio::io::split(stream);
    let (frames, outbox) = mpsc::unbounded_channel();
    links.to(hello.from).answer_by(frames.clone());
    let asker = Asker {
        id: hello.from,
        book: Arc::clone(book),
        frames,
    };
    let ended = tokio::select! {
        biased;
        _ = &mut displaced => return Ok(()),
        ended = wire::write_all(writer, outbox) => ended,
        ended = handle(reader, &asker, &replicas) => ended,
    };
    for replica in replicas.iter() {
        replica.tell(Input::HungUp(hello.from));
    }
    ended
}

/// The replica at a connection's other end.
#[derive(Clone)]
struct Asker {
    id: u64,
    book: Arc<PeerBook>,
    frames: mpsc::UnboundedSender<Vec<u8>>,
}

impl Asker {
    fn answer(&self, id: u64, tell: Tell) {
        let sequence = self.book.sequence();
        if let Ok(bytes) = wire::frame(&Response { id, sequence, tell }) {
            let _ = self.frames.send(bytes);
        }
    }

    /// Responds when `tell` resolves, without blocking later requests.
    fn answer_later(
        &self,
        id: u64,
        running: &mut JoinSet<()>,
        tell: impl Future<Output = Tell> + Send + 'static,
    ) {
        while running.try_join_next().is_some() {}
        let asker = self.clone();
        running.spawn(host::scoped(async move { asker.answer(id, tell.await) }));
    }
}

async fn handle(
    reader: ReadHalf<Box<dyn Stream>>,
    asker: &Asker,
    replicas: &[Replica],
) -> io::Result<()> {
    let (mut reader, mut buffer) = (BufReader::with_capacity(64 << 10, reader), Vec::new());
    let (mut running, mut transfers) = (JoinSet::new(), HashMap::default());
    loop {
        let Request { id, group, ask } = wire::read(&mut reader, &mut buffer, FRAME_LIMIT).await?;
        let Some(replica) = replicas.get(group as usize) else {
            asker.answer(id, Tell::Failed(format!("no group {group}")));
            continue;
        };
        match ask {
            Ask::Raft(message) => replica.tell(Input::Message(asker.id, message)),
            Ask::Known(told) => {
                asker.book.learn(&told).map_err(io::Error::other)?;
                asker.answer(id, Tell::Taken);
            }
            Ask::SnapshotPart { transfer, bytes } => {
                asker.answer(id, take_part(&mut transfers, transfer, &bytes.0))
            }
            Ask::SnapshotEnd {
                transfer,
                term,
                meta,
                crc,
            } => {
                let snapshot = Arc::new(transfers.remove(&transfer).unwrap_or_default());
                if crc32fast::hash(&snapshot) != crc {
                    asker.answer(id, Tell::Failed("the snapshot arrived damaged".to_owned()));
                    continue;
                }
                let (from, snapshot) = (asker.id, Snapshot { meta, snapshot });
                let (done, is_done) = oneshot::channel();
                replica.tell(Input::Install {
                    from,
                    term,
                    snapshot,
                    done,
                });
                // This response does not mean success. The leader asks for the log position
                // afterwards.
                asker.answer_later(id, &mut running, async {
                    let _ = is_done.await;
                    Tell::Taken
                });
            }
            Ask::ReadIndex => {
                let replica = replica.clone();
                asker.answer_later(id, &mut running, async move {
                    let index = replica.read_index().await;
                    index.map_or_else(|| Tell::Failed("no leader".to_owned()), Tell::ReadIndex)
                });
            }
        }
    }
}

/// Collects a snapshot's parts.
fn take_part(transfers: &mut HashMap<u64, Vec<u8>>, transfer: u64, bytes: &[u8]) -> Tell {
    if !transfers.contains_key(&transfer) && transfers.len() >= 64 {
        transfers.clear();
    }
    let whole = transfers.entry(transfer).or_default();
    if whole.len() + bytes.len() > SNAPSHOT_LIMIT {
        return Tell::Failed("the snapshot is too large".to_owned());
    }
    whole.extend_from_slice(bytes);
    Tell::Taken
}
