//! Converts what Raft must persist (entries, votes, truncations and purges) to and from records of
//! the write-ahead log. Values are serialized with the `postcard` crate.
//!
//! An entry is its term and index, one byte for its kind, and its content up to the end of the
//! record. A vote is the term, an optional candidate, and one byte that is no longer read.

use std::convert::Infallible;
use std::fmt::Display;
use std::io;

use crate::consensus::{Blob, Entry, LogId, Payload, Vote, Write};
use crate::wal::{Record, RecordKind};

type EncodeError = postcard::SerializerError<Infallible, Infallible>;

const BLANK: u8 = 0;
const COMMAND: u8 = 1;
const MEMBERSHIP: u8 = 2;

/// Encodes a Raft write that replica `id` makes in a group.
pub(crate) fn encode(id: u64, group: u32, write: &Write) -> Result<Record, EncodeError> {
    let (kind, index, payload) = match write {
        // The format requires a candidate, so "no vote" is stored as a vote for itself. After a
        // restart the replica then grants no vote in that term, which is always safe.
        Write::Vote(vote) => {
            let written = (vote.term, vote.voted_for.or(Some(id)), false);
            (RecordKind::Vote, 0, postcard::to_vec(&written)?)
        }
        Write::Entry(entry) => (RecordKind::Entry, entry.id.index, entry_bytes(entry)?),
        Write::Truncate(from) => (RecordKind::Truncate, *from, Vec::new()),
        Write::Purge(upto) => (RecordKind::Purge, upto.index, postcard::to_vec(upto)?),
    };
    Ok(Record {
        group,
        kind,
        index,
        payload,
    })
}

fn entry_bytes(Entry { id, payload }: &Entry) -> Result<Vec<u8>, EncodeError> {
    match payload {
        Payload::Blank => postcard::to_vec(&(id, BLANK)),
        Payload::Membership(members) => postcard::to_vec(&(id, MEMBERSHIP, members)),
        Payload::Command(command) => {
            let mut bytes = postcard::to_vec(&(id, COMMAND))?;
            bytes.extend_from_slice(&command.0);
            Ok(bytes)
        }
    }
}

/// Decodes a group's records into Raft writes.
pub(crate) fn decode(records: Vec<Record>) -> io::Result<Vec<Write>> {
    let one = |record: Record| {
        let write = write_of(&record).map_err(|error| undecodable(record.index, &error));
        write.transpose()
    };
    records.into_iter().filter_map(one).collect()
}

/// The error for a record that has a valid checksum but cannot be decoded.
pub(crate) fn undecodable(index: u64, error: &impl Display) -> io::Error {
    io::Error::other(format!(
        "record {index} cannot be decoded: {error}; another version wrote it"
    ))
}

fn write_of(record: &Record) -> anyhow::Result<Option<Write>> {
    let bytes = &record.payload[..];
    Ok(Some(match record.kind {
        RecordKind::Vote => {
            let (term, voted_for, _): (_, _, bool) = postcard::from_bytes(bytes)?;
            Write::Vote(Vote { term, voted_for })
        }
        RecordKind::Entry => {
            let ((id, kind), rest) = postcard::take_from_bytes::<(LogId, u8)>(bytes)?;
            let payload = match kind {
                BLANK => Payload::Blank,
                COMMAND => Payload::Command(Blob(rest.into())),
                MEMBERSHIP => Payload::Membership(postcard::from_bytes(rest)?),
                _ => anyhow::bail!("entry kind {kind} is unknown"),
            };
            Write::Entry(Entry { id, payload })
        }
        RecordKind::Truncate => Write::Truncate(record.index),
        RecordKind::Purge => Write::Purge(postcard::from_bytes(bytes)?),
        RecordKind::Committed => return Ok(None),
    }))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::consensus::Membership;

    #[test]
    fn the_bytes_are_those_of_directories_that_there_are() {
        let id = LogId {
            term: 3,
            index: 300,
        };
        let entry = |payload| Write::Entry(Entry { id, payload });
        let members = Membership {
            configs: vec![[1].into()],
            nodes: [1, 4].into(),
        };
        let all: [(Write, &[u8]); 6] = [
            (
                Write::Vote(Vote {
                    term: 3,
                    voted_for: Some(2),
                }),
                &[3, 1, 2, 0],
            ),
            (entry(Payload::Blank), &[3, 172, 2, 0]),
            (
                entry(Payload::Command(Blob([8, 9].into()))),
                &[3, 172, 2, 1, 8, 9],
            ),
            (
                entry(Payload::Membership(members.into())),
                &[3, 172, 2, 2, 1, 1, 1, 2, 1, 4],
            ),
            (Write::Truncate(7), &[]),
            (Write::Purge(id), &[3, 172, 2]),
        ];
        for (write, bytes) in all {
            let record = encode(1, 0, &write).unwrap();
            assert_eq!(record.payload, bytes);
            assert_eq!(decode(vec![record]).unwrap(), [write]);
        }
    }
}
