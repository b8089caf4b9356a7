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

/// The maximum frame size before the peer is identified. It fits nine members with long names.
const HELLO_LIMIT: usize = 16 << 10;
/// The maximum frame size between identified peers.
pub(crate) const FRAME_LIMIT: usize = 64 << 20;
/// Bytes of a snapshot in one frame: small enough that heartbeats pass between them.
pub(crate) const PART: usize = 256 << 10;

/// The handshake message, which each side sends as its first frame.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// The sender's active format (`format.rs`). In every format, new handshake fields are only
    /// ever appended.
    pub version: u32,
    /// The cluster's name and shared secret, hashed.
    pub cluster: u64,
    /// Sender.
    pub from: u64,
    /// The intended receiver.
    pub to: u64,
    /// The random id of the sender's directory.
    pub incarnation: u64,
    /// The sender's current run and flush count.
    pub run: Run,
    /// The flush counts that the sender knows of other replicas, including the receiver.
    pub known: Vec<Flushed>,
    /// The URL at which the sender serves clients.
    pub client_url: String,
    /// The reason, if the accepting side refuses the connection.
    pub refused: Option<String>,
    /// Fields that were added later. They follow in the same frame, where earlier versions ignore
    /// them.
    #[serde(skip)]
    pub more: More,
}

/// Handshake fields that were added after those of [`Hello`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct More {
    /// The sender's directory was created to join a cluster, and never bootstrapped one.
    pub joined: bool,
    /// The agreed member list, if the membership has ever changed.
    pub members: Option<Agreed>,
    /// The newest format that the sender supports, or 0 if it does not report one.
    pub newest: u32,
}

/// A request to one group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    /// A message for the group's Raft, which may respond later or not at all.
    Raft(Message),
    /// The flush counts that the sender knows, including its own.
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
    /// Asks the leader for the read index. A replica that has applied it has seen everything
    /// committed so far.
    ReadIndex,
}

/// A response.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Tell {
    /// A message for the Raft of this group.
    Raft(u32, Message),
    /// The response to `Known`, `SnapshotPart` and `SnapshotEnd`.
    Taken,
    /// The receiver's Raft has stopped or refused.
    Failed(String),
    /// The response to `ReadIndex`.
    ReadIndex(u64),
}

/// A request with its id and group.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    /// The request id within the connection, or 0 if no response is awaited.
    pub id: u64,
    /// The group.
    pub group: u32,
    /// The request.
    pub ask: Ask,
}

/// A response with its request id and the responder's flush count.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Response {
    /// The request id.
    pub id: u64,
    /// The responder's last durable flush. If it later connects with a lower one, it was rolled
    /// back.
    pub sequence: u64,
    /// The response.
    pub tell: Tell,
}

/// Encodes one message as a frame.
pub(crate) fn frame<T: Serialize>(message: &T) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(256);
    bytes.extend([0; 4]);
    postcard::to_extend(message, &mut bytes).map_err(io::Error::other)?;
    closed(bytes)
}

/// Encodes a handshake as a frame.
pub(crate) fn greeting(hello: &Hello) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; 4];
    postcard::to_extend(&(hello, &hello.more), &mut bytes).map_err(io::Error::other)?;
    closed(bytes)
}

fn closed(mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    let length = u32::try_from(bytes.len() - 4).map_err(io::Error::other)?;
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    Ok(bytes)
}

/// Writes frames as they arrive, combining queued ones into a single write.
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

/// Reads a handshake, including one from an earlier version.
pub(crate) async fn read_greeting(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Hello> {
    let mut buffer = Vec::new();
    read_frame(from, &mut buffer, HELLO_LIMIT).await?;
    let (mut hello, rest): (Hello, _) = postcard::take_from_bytes(&buffer).map_err(invalid)?;
    if !rest.is_empty() {
        // A handshake of format 3 ends before `newest`.
        hello.more = postcard::from_bytes(&[rest, &[0]].concat()).map_err(invalid)?;
    }
    Ok(hello)
}

fn invalid(error: impl std::error::Error + Send + Sync + 'static) -> io::Error {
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
            format!("a frame of {length} bytes exceeds the limit of {limit}"),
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
        // An earlier version reads and writes only the fields that serde serialises.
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
