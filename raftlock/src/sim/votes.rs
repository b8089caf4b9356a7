//! Checks the votes that replicas send. A replica must not vote for two candidates in one term of a
//! group. After a restart, it must not vote or request pre-votes in a term below that of its last
//! vote.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::process::{self, Process};
use super::{leads, record};
use crate::consensus::{Body, Message};
use crate::raft::wire::{Ask, Hello, Request, Response, Tell};
use crate::transport::Stream;

/// The prefix of every message about a vote violation.
pub(crate) const BROKEN: &str = "a vote was forgotten";

thread_local! {
    static CAST: RefCell<Cast> = const { RefCell::new(Cast(BTreeMap::new())) };
}

/// What each replica voted in each group.
struct Cast(BTreeMap<(u64, u32), Voter>);

#[derive(Default)]
struct Voter {
    process: Option<Arc<Process>>,
    /// The highest term in which an earlier process of this replica voted.
    before: u64,
    /// The candidate that it voted for in each term.
    votes: BTreeMap<u64, u64>,
}

impl Cast {
    /// Records a vote and returns any violation. Without a candidate, it only checks the term.
    fn vote(
        &mut self,
        process: &Arc<Process>,
        group: u32,
        term: u64,
        candidate: impl Into<Option<u64>>,
    ) -> Option<String> {
        let id = process.replica;
        let voter = self.0.entry((id, group)).or_default();
        let goes_on = |known: &Arc<Process>| Arc::ptr_eq(known, process);
        if !voter.process.as_ref().is_some_and(goes_on) {
            voter.process = Some(Arc::clone(process));
            voter.before = voter.votes.last_key_value().map_or(0, |(term, _)| *term);
        }
        if let Some(candidate) = candidate.into()
            && let first = *voter.votes.entry(term).or_insert(candidate)
            && first != candidate
        {
            return Some(format!(
                "{BROKEN}: replica {id} voted for {first} and for {candidate} in term {term} of group {group}"
            ));
        }
        let before = voter.before;
        (term < before).then(|| {
            format!(
                "{BROKEN}: replica {id} is in term {term} of group {group}; before its restart it \
                 voted in {before}"
            )
        })
    }
}

/// Clears the state of the previous run.
pub(crate) fn reset() {
    CAST.with_borrow_mut(|cast| cast.0.clear());
}

/// Decodes the bytes sent in one direction of a connection between replicas.
#[derive(Default)]
struct Passed {
    bytes: Vec<u8>,
    greeting: Option<Hello>,
}

impl Passed {
    /// Appends `more`, and returns the messages that are now complete.
    fn messages<T: DeserializeOwned>(&mut self, more: &[u8]) -> Vec<T> {
        self.bytes.extend_from_slice(more);
        let (mut messages, mut at) = (Vec::new(), 0);
        while let Some((length, rest)) = self.bytes[at..].split_first_chunk()
            && let Some(frame) = rest.get(..u32::from_le_bytes(*length) as usize)
        {
            at += 4 + frame.len();
            if self.greeting.is_none() {
                self.greeting = postcard::from_bytes(frame).ok();
            } else if let Ok(message) = postcard::from_bytes(frame) {
                messages.push(message);
            }
        }
        self.bytes.drain(..at);
        messages
    }
}

/// A replica's end of a peer connection, which records the votes that the replica sends.
pub(crate) struct Watched {
    stream: Box<dyn Stream>,
    process: Option<Arc<Process>>,
    dialled: bool,
    sent: Passed,
}

impl Watched {
    /// Wraps a stream. `dialled` is true at the end that opened the connection.
    pub(crate) fn new(stream: Box<dyn Stream>, dialled: bool) -> Self {
        Watched {
            stream,
            process: process::owner(),
            dialled,
            sent: Passed::default(),
        }
    }

    fn sent(&mut self, bytes: &[u8]) {
        if self.dialled {
            for Request { group, ask, .. } in self.sent.messages(bytes) {
                if let Ask::Raft(message) = ask {
                    self.note(group, &message);
                }
            }
            return;
        }
        for Response { tell, .. } in self.sent.messages(bytes) {
            if let Tell::Raft(group, message) = tell {
                self.note(group, &message);
            }
        }
    }

    fn note(&self, group: u32, message: &Message) {
        let (Some(process), Some(hello)) = (&self.process, &self.sent.greeting) else {
            return;
        };
        let term = message.term;
        let candidate = match message.body {
            // A candidate that requests votes has voted for itself.
            Body::Vote(_) => Some(hello.from),
            Body::Voted => Some(hello.to),
            Body::PreVote(_) => None,
            Body::Append { .. } | Body::Heartbeat { .. } => {
                return leads::acts(hello.from, group, term);
            }
            _ => return,
        };
        let broken = CAST.with_borrow_mut(|cast| cast.vote(process, group, term, candidate));
        broken.into_iter().for_each(record::broken);
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.stream).poll_write(cx, bytes);
        if let Poll::Ready(Ok(count)) = polled {
            self.sent(&bytes[..count]);
        }
        polled
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::Instant;

    use super::super::process::Clock;
    use super::*;

    #[test]
    fn a_vote_is_given_once_in_a_term_and_never_in_an_earlier_one_after_a_restart() {
        let clock = Clock {
            rate: 1.0,
            wall_ms: 0,
            behind: Duration::ZERO,
        };
        let start = || Process::new(1, 1, Instant::now(), clock);
        let (first, second) = (start(), start());
        let mut cast = Cast(BTreeMap::new());
        assert_eq!(cast.vote(&first, 0, 5, 2), None);
        assert_eq!(cast.vote(&first, 0, 4, 3), None, "on its way for longer");
        assert_eq!(cast.vote(&first, 1, 5, 3), None, "another group");
        assert!(cast.vote(&first, 0, 5, 3).is_some());
        assert_eq!(cast.vote(&second, 0, 5, 2), None, "told again");
        assert!(cast.vote(&second, 0, 5, 1).is_some());
        assert!(cast.vote(&second, 0, 3, 2).is_some());
        assert_eq!(cast.vote(&second, 0, 6, 2), None);
    }
}
