//! Defines the state of one session, which is the lease under which a client holds and waits for
//! locks. A session also remembers the responses to its recent requests, so that a retried request
//! gets the same response and is not applied twice.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::types::{DRAWN, Name, Refusal, Reply, RequestId, Token};
use crate::flaw::{self, Flaw};

/// Answers remembered for each session, so that a repeated request gets the same one.
const REMEMBERED: usize = 128;

/// What a request asked for, as far as its answer must not be taken for that of another.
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
    /// Granted TTL, ms.
    pub ttl_ms: u32,
    /// The client's own name, for people who look.
    pub label: Arc<str>,
    /// The namespace of its locks.
    pub namespace: Name,
    /// Its grants, by token (in order of the grants).
    pub held: BTreeMap<Token, Name>,
    /// Its places in queues: request → (lock, place).
    pub waits: BTreeMap<RequestId, (Name, u64)>,
    /// The requests of its grants: they are answered as long as they are held, however many others
    /// were since.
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

    /// The answer that this request got before, if it asked for the same.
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

    /// What became of a request, whatever it asked for.
    pub(super) fn outcome_of(&self, request: RequestId) -> Option<Reply> {
        let known = self
            .answered
            .iter()
            .rev()
            .find(|one| one.request == request);
        known.map(|one| one.reply)
    }

    /// This grant was taken away: whoever asks again for what it was the answer to is not told that
    /// it is held.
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

    /// Takes out a grant that goes to another group, with the answers that concern it.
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
                    // For when the bucket comes back without it.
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

    /// Takes in what [`Session::split_off`] took out elsewhere.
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
