//! Defines the state of one session, which is the lease under which a client holds and waits for
//! locks. A session also remembers the responses to its recent requests, so that a retried request
//! gets the same response and is not applied twice.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::types::{DRAWN, Name, Refusal, Reply, RequestId, Token};
use crate::flaw::{self, Flaw};

/// How many responses each session remembers, so that a retry gets the same response.
const REMEMBERED: usize = 128;

/// A checksum of a request's arguments. It detects a request id that is reused for another
/// operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Asked(u32);

impl Asked {
    pub(super) fn acquire(name: &str) -> Self {
        Self(crc32fast::hash(name.as_bytes()))
    }

    pub(super) fn release(name: &str, token: Token) -> Self {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(name.as_bytes());
        hasher.update(&[0]);
        hasher.update(&token.to_le_bytes());
        Self(hasher.finalize())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Answered {
    request: RequestId,
    asked: Asked,
    reply: Reply,
}

/// A client's session in one group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The granted TTL, in milliseconds.
    pub ttl_ms: u32,
    /// The client's self-chosen name, for display.
    pub label: Arc<str>,
    /// The namespace of its locks.
    pub namespace: Name,
    /// Its grants, by token (in order of the grants).
    pub held: BTreeMap<Token, Name>,
    /// Its queued acquires. Maps the request id to the lock and the key in its queue.
    pub waits: BTreeMap<RequestId, (Name, u64)>,
    /// The request id of each current grant. A retry gets its response for as long as the grant is
    /// held, however many requests have come since.
    pub(super) granted: BTreeMap<RequestId, Token>,
    answered: VecDeque<Answered>,
}

impl Session {
    pub(super) fn new(ttl_ms: u32, label: &Arc<str>, namespace: &Name) -> Self {
        Session {
            ttl_ms,
            label: Arc::clone(label),
            namespace: namespace.clone(),
            ..Session::default()
        }
    }

    /// Returns the earlier response to this request id, if any. If the id was used with other
    /// arguments, it returns `RequestReused`.
    pub(super) fn answer_to(&self, request: RequestId, asked: Asked) -> Option<Reply> {
        if flaw::active(Flaw::NoDedup) {
            return None;
        }
        let reused = Reply::Refused(Refusal::RequestReused);
        if let Some(known) = self
            .answered
            .iter()
            .rev()
            .find(|one| one.request == request)
        {
            return Some(if known.asked == asked {
                known.reply
            } else {
                reused
            });
        }
        let token = *self.granted.get(&request)?;
        let same = self
            .held
            .get(&token)
            .is_some_and(|name| Asked::acquire(name) == asked);
        Some(if same {
            Reply::Granted { token, count: 1 }
        } else {
            reused
        })
    }

    /// Returns the remembered response to this request id, without comparing arguments.
    pub(super) fn outcome_of(&self, request: RequestId) -> Option<Reply> {
        let known = self
            .answered
            .iter()
            .rev()
            .find(|one| one.request == request);
        known.map(|one| one.reply)
    }

    /// Records that a grant was revoked, so that a retry of its acquire is not told that the lock
    /// is held.
    pub(super) fn overrule(&mut self, request: RequestId, asked: Asked, broken: Token) {
        let reply = Reply::Refused(Refusal::Broken);
        let mut known = false;
        for one in &mut self.answered {
            if matches!(one.reply, Reply::Granted { token, .. } if token == broken) {
                one.reply = reply;
                known |= one.request == request;
            }
        }
        if !known {
            self.remember(request, asked, reply);
        }
    }

    /// Removes a grant that is moving to another group, together with the related responses.
    pub(super) fn split_off(&mut self, name: &Name, token: Token, request: RequestId) -> Session {
        let mut part = Session::new(self.ttl_ms, &self.label, &self.namespace);
        part.held.extend(self.held.remove_entry(&token));
        part.granted.extend(self.granted.remove_entry(&request));
        let (acquire, release) = (Asked::acquire(name), Asked::release(name, token));
        for one in &mut self.answered {
            match one.reply {
                Reply::Granted { token: other, .. } if other != token => {}
                Reply::Granted { .. } => {
                    part.answered.push_back(one.clone());
                    // This response applies if the bucket later returns without the grant.
                    one.reply = Reply::Refused(Refusal::NotHeld);
                }
                Reply::Refused(Refusal::NotHeld) => {}
                _ if [acquire, release].contains(&one.asked) => {
                    part.answered.push_back(one.clone())
                }
                _ => {}
            }
        }
        part
    }

    /// Merges in what [`Session::split_off`] removed in another group.
    pub(super) fn join(&mut self, part: &Session) {
        self.held.extend(part.held.clone());
        self.granted.extend(&part.granted);
        for one in &part.answered {
            match self
                .answered
                .iter_mut()
                .rfind(|known| known.request == one.request)
            {
                Some(known) => *known = one.clone(),
                None => self.remember(one.request, one.asked, one.reply),
            }
        }
    }

    pub(super) fn remember(&mut self, request: RequestId, asked: Asked, reply: Reply) {
        if request >= DRAWN {
            return;
        }
        if self.answered.len() == REMEMBERED {
            self.answered.pop_front();
        }
        self.answered.push_back(Answered {
            request,
            asked,
            reply,
        });
    }
}
