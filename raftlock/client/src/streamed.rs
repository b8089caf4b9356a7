//! The single calls of `Api` that use a stream instead of HTTP. Like every single call, they are
//! retried only if a node did nothing and named the leader.

use std::time::Duration;

use parking_lot::Mutex;

use crate::api::{Api, REDIRECTS};
use crate::clock;
use crate::error::{CallError, Outcome, Retry};
use crate::routes::group_of_session;
use crate::stream::Stream;
use crate::types::{AcquireOptions, Alive, Grant};

impl Api {
    /// Like [`Api::acquire`], but calls `queued` with the number of waiters ahead if the request is
    /// queued. Only a stream reports that.
    pub async fn acquire_queued(
        &self,
        name: &str,
        session: &str,
        options: &AcquireOptions,
        queued: impl FnMut(u64),
    ) -> Outcome<Grant> {
        let queued = &Mutex::new(queued);
        let acquire = |stream: Stream| async move {
            let queued = |ahead| queued.lock()(ahead);
            stream.acquire_queued(name, session, options, queued).await
        };
        let group = self.group_for(name, session);
        self.on_stream(group, options.wait_ms, acquire).await
    }

    /// Like [`Api::release`], over a stream.
    pub async fn release_streamed(
        &self,
        name: &str,
        session: &str,
        token: u64,
        request_id: Option<u64>,
    ) -> Outcome<u32> {
        let release =
            |stream: Stream| async move { stream.release(name, session, token, request_id).await };
        let group = self.group_for(name, session);
        self.on_stream(group, 0, release).await
    }

    /// Like [`Api::keepalive`], over a stream.
    pub async fn keepalive_streamed(&self, session: &str) -> Outcome<Alive> {
        let keepalive = |stream: Stream| async move { stream.keepalive(session).await };
        let group = group_of_session(session);
        self.on_stream(group, 0, keepalive).await
    }

    /// Makes `call` on the stream to the leader of `group`.
    async fn on_stream<T, Call: Future<Output = Outcome<T>>>(
        &self,
        group: Option<u32>,
        wait_ms: u64,
        call: impl Fn(Stream) -> Call,
    ) -> Outcome<T> {
        let limit = self.timeout() + Duration::from_millis(wait_ms);
        let mut sent_on = None;
        let attempts = async {
            for _ in 0..REDIRECTS {
                let node = self.routes().node(group).to_owned();
                let stream = match self.streams.to(&node, self.security()).await {
                    Ok(stream) => stream,
                    Err(error) => {
                        self.routes().failed(group);
                        return Outcome::DefiniteFail(error);
                    }
                };

                sent_on = Some(stream.clone());
                match self.next_step(call(stream).await, group) {
                    Some(outcome) => return outcome,
                    None => sent_on = None,
                }
            }
            let why = "the nodes keep redirecting to each other; no leader was found";
            Outcome::DefiniteFail(CallError::local("no_leader", why, Retry::Later))
        };
        if let Some(outcome) = clock::timeout(limit, attempts).await {
            return outcome;
        }

        self.routes().failed(group);
        let why = format!("no answer in {limit:?}");
        let error = CallError::local("timeout", why, Retry::SameRequest);
        let Some(stream) = sent_on else {
            return Outcome::DefiniteFail(error);
        };
        // After a partition, TCP would delay every call on this stream by its backoff.
        self.streams.discard(&stream);
        Outcome::Unknown(error)
    }

    /// Returns the outcome, or `None` if the request should be redirected to the leader.
    fn next_step<T>(&self, outcome: Outcome<T>, group: Option<u32>) -> Option<Outcome<T>> {
        match &outcome {
            Outcome::DefiniteFail(error) => {
                if let Some(version) = error.map {
                    self.routes().told_of_map(version);
                }
                if let Some(leader) = &error.leader {
                    let leader = self.security().url_of(leader);
                    self.routes().led_by(group, leader);
                    return None;
                }
                if error.blames_the_node() {
                    self.routes().failed(group);
                }
            }
            Outcome::Unknown(_) => self.routes().failed(group),
            Outcome::Ok(_) => {}
        }
        Some(outcome)
    }
}
