//! Defines the messages that replicas send each other, and reads and writes them. Each is
//! serialized with the `postcard` crate and prefixed with its length. All Raft groups share one TCP
//! connection in each direction.

use std::io;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use super::runs::{Flushed, Run};
use crate::consensus::{Blob, Message, SnapshotMeta};
use crate::members::Agreed;

/// Largest frame before the peer is known: nine members with long names have room.
const HELLO_LIMIT: usize = 16 << 10;
/// Largest frame between known peers.
pub(crate) const FRAME_LIMIT: usize = 64 << 20;
/// Bytes of a snapshot in one frame: small enough that heartbeats pass between them.
pub(crate) const PART: usize = 256 << 10;

/// The first frame of a connection, and its answer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// The format in force at the sender (`format.rs`). Whatever it is, a greeting only ever grows
    /// at its end.
    pub version: u32,
    /// The cluster's name and shared secret, hashed.
    pub cluster: u64,
    /// Sender.
    pub from: u64,
    /// Receiver that is meant.
    pub to: u64,
    /// Drawn when the sender's directory was made.
    pub incarnation: u64,
    /// How far the sender's log is on disk.
    pub run: Run,
    /// What the sender knows of others, the receiver among them.
    pub known: Vec<Flushed>,
    /// Where the sender serves clients.
    pub client_url: String,
    /// Set by the one that answers, if it refuses.
    pub refused: Option<String>,
    /// What came later. It follows in the same frame, where an earlier version does not look.
    #[serde(skip)]
    pub more: More,
}

/// What a greeting has beside [`Hello`]'s own.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct More {
    /// The sender's directory was made to join a cluster; it never formed one.
    pub joined: bool,
    /// The members, if they were ever changed.
    pub members: Option<Agreed>,
    /// The newest format that the sender knows; 0 if it does not say.
    pub newest: u32,
}

/// A request of one group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    /// For its Raft, which answers when and if it sees fit.
    Raft(Message),
    /// What the sender knows of how far logs are on disk, its own too.
    Known(Vec<Flushed>),
    /// A part of a snapshot's bytes.
    SnapshotPart { transfer: u64, bytes: Blob },
    /// All parts were sent.
    SnapshotEnd {
        transfer: u64,
        term: u64,
        meta: SnapshotMeta,
        crc: u32,
    },
    /// How far must one have applied to have seen all that is committed now? For the leader.
    ReadIndex,
}

/// An answer.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Tell {
    /// For the Raft of this group.
    Raft(u32, Message),
    /// To `Known`, `SnapshotPart` and `SnapshotEnd`.
    Taken,
    /// The receiver's Raft has stopped or refused.
    Failed(String),
    /// To `ReadIndex`.
    ReadIndex(u64),
}

/// A request with its number and group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    /// Number within the connection; 0 where nobody waits for an answer.
    pub id: u64,
    /// The group.
    pub group: u32,
    /// The request.
    pub ask: Ask,
}

/// An answer with its number, and how far the answerer's log is on disk.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Response {
    /// Number of the request.
    pub id: u64,
    /// The answerer's last durable flush: a later connection that knows less was rolled back.
    pub sequence: u64,
    /// The answer.
    pub tell: Tell,
}

/// One message as a frame.
pub(crate) fn frame<T: Serialize>(message: &T) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(256);
    bytes.extend([0; 4]);
    closed(postcard::to_extend(message, bytes).map_err(io::Error::other)?)
}

/// A greeting as a frame.
pub(crate) fn greeting(hello: &Hello) -> io::Result<Vec<u8>> {
    let bytes = postcard::to_extend(hello, vec![0; 4]).map_err(io::Error::other)?;
    closed(postcard::to_extend(&hello.more, bytes).map_err(io::Error::other)?)
}

fn closed(mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    let length = u32::try_from(bytes.len() - 4).map_err(io::Error::other)?;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    Ok(bytes)
}

/// Writes frames as they come, those that wait in one go.
pub(crate) async fn write_all(
    mut to: impl AsyncWrite + Unpin,
    mut frames: mpsc::UnboundedReceiver<Vec<u8>>,
) -> io::Result<()> {
    while let Some(mut bytes) = frames.recv().await {
        while bytes.len() < PART
            && let Ok(next) = frames.try_recv()
        {
            bytes.extend_from_slice(&next);
        }
        to.write_all(&bytes).await?;
        to.flush().await?;
    }
    Ok(())
}

/// Reads one message of at most `limit` bytes.
pub(crate) async fn read<T: for<'de> Deserialize<'de>>(
    from: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
    limit: usize,
) -> io::Result<T> {
    read_frame(from, buffer, limit).await?;
    let message = postcard::from_bytes(buffer).map_err(invalid)?;
    if buffer.capacity() > 1 << 20 {
        *buffer = Vec::new();
    }
    Ok(message)
}

/// Reads a greeting, also one of an earlier version.
pub(crate) async fn read_greeting(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Hello> {
    let mut buffer = Vec::new();
    read_frame(from, &mut buffer, HELLO_LIMIT).await?;
    let (mut hello, rest): (Hello, _) = postcard::take_from_bytes(&buffer).map_err(invalid)?;
    if !rest.is_empty() {
        // One of format 3 ends before `newest`.
        hello.more = postcard::from_bytes(&[rest, &[0]].concat()).map_err(invalid)?;
    }
    Ok(hello)
}

fn invalid(error: postcard::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

async fn read_frame(
    from: &mut (impl AsyncRead + Unpin),
    buffer: &mut Vec<u8>,
    limit: usize,
) -> io::Result<()> {
    let length = from.read_u32_le().await? as usize;
    if length > limit {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("a frame of {length} bytes; the limit is {limit}"),
        ));
    }
    buffer.resize(length, 0);
    from.read_exact(buffer).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[tokio::test]
    async fn greetings_of_earlier_versions_are_read_and_read_there() {
        let hello = Hello {
            version: 3,
            cluster: 7,
            from: 1,
            to: 2,
            incarnation: 9,
            run: Run {
                run: 1,
                began: 0,
                sequence: 3,
                overlapped: false,
            },
            known: Vec::new(),
            client_url: "http://a:1".to_owned(),
            refused: None,
            more: More {
                joined: true,
                members: None,
                newest: 4,
            },
        };
        let new = greeting(&hello).unwrap();
        assert_eq!(read_greeting(&mut &new[..]).await.unwrap(), hello);
        // An earlier version wrote, and reads, what serde knows of it.
        let old = frame(&hello).unwrap();
        let read_now = read_greeting(&mut &old[..]).await.unwrap();
        let read_then: Hello = read(&mut &new[..], &mut Vec::new(), 4 << 10).await.unwrap();
        let plain = Hello {
            more: More::default(),
            ..hello
        };
        assert_eq!([read_now, read_then], [plain.clone(), plain]);
    }
}
