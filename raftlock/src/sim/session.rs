//! Manages a simulated client's session, the lease under which it holds locks. It sends the
//! client's requests, sends keepalives between and during them, and tracks by the client's own
//! clock when the session must be treated as lost.

use std::time::Duration;

use fencepost_history::body::Claim;
use fencepost_history::{Body, F, Stamp};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::wire::Wire;
use super::{operator, record};
use crate::host;

/// The TTL that clients request.
pub(crate) const TTL_MS: u64 = 1000;
/// The timeout for a keepalive response.
const PATIENCE: Duration = Duration::from_millis(250);

/// A lock that a client holds, as far as it knows.
#[derive(Clone)]
pub(crate) struct Held {
    pub lock: String,
    pub owner: String,
    pub token: u64,
}

impl Held {
    /// The grant as the history records it.
    pub(crate) fn claim(&self) -> Claim {
        Claim {
            key: None,
            owner: fencepost_history::Value::Str(self.owner.as_str().into()),
            fence: Some(self.token),
        }
    }
}

struct Ping {
    line: u64,
    sent: Instant,
    stamp: Stamp,
    /// The newest epoch on any replica when the keepalive was sent. A real client cannot know
    /// this.
    epoch: u64,
}

/// The outcome of a request.
pub(crate) enum Told {
    Ok(Value),
    /// The request provably had no effect. The string is the error code.
    No(String),
    Unknown,
}

/// A client's session and connection.
pub(crate) struct Session {
    pub worker: u32,
    pub id: Option<String>,
    pub held: Vec<Held>,
    wire: Wire,
    deadline: Instant,
    ping: Option<Ping>,
    next_ping: Instant,
    line: u64,
    /// Whether keepalives are being sent.
    pub alive: bool,
}

impl Session {
    /// Creates a client that has no session yet.
    pub(crate) fn new(worker: u32, node: u64) -> Self {
        let now = host::now();
        Session {
            worker,
            id: None,
            held: Vec::new(),
            wire: Wire::new(node),
            deadline: now,
            ping: None,
            next_ping: now,
            line: 1,
            alive: true,
        }
    }

    fn named(&self) -> String {
        format!("w{}", self.worker)
    }

    /// The lease that the client relies on. It is shorter than the TTL to allow for clock drift.
    fn lease() -> Duration {
        Duration::from_millis(TTL_MS).mul_f64(0.98)
    }

    /// Time left by the client's own clock.
    pub(crate) fn left(&self) -> Duration {
        self.deadline.saturating_duration_since(host::now())
    }

    /// Returns true if there is a session and it has not expired by this client's clock.
    pub(crate) fn valid(&self) -> bool {
        self.id.is_some() && !self.left().is_zero()
    }

    /// Opens a session. Returns false on failure.
    pub(crate) async fn open(&mut self) -> bool {
        self.drop_session("expired by the client's own clock");
        let sent = host::now();
        let ask = json!({"op": "open", "ttl_ms": TTL_MS, "lock": "lock-0"});
        let Told::Ok(answer) = self.ask(ask, Duration::from_millis(600)).await else {
            return false;
        };
        self.id = answer["session"].as_str().map(str::to_owned);
        self.deadline = sent + Self::lease();
        self.next_ping = sent + Duration::from_millis(TTL_MS / 3);
        true
    }

    /// Forgets a session that has ended or is abandoned, and records its locks as lost.
    pub(crate) fn drop_session(&mut self, why: &str) {
        self.id = None;
        self.ping = None;
        let after = record::stamp();
        for held in std::mem::take(&mut self.held) {
            let lost = Body::Lost {
                grant: held.claim(),
                reason: Some(why.into()),
                after: Some(after),
            };
            record::note(&self.named(), F::Lost, Some(&held.lock), lost);
        }
    }

    /// Handles the service's report that the session does not exist.
    fn ended(&mut self, how: &str) {
        if self.valid() {
            let (worker, left) = (self.worker, self.left());
            record::broken(format!(
                "the session of worker {worker} ended {left:?} before its lease did: {how}"
            ));
        }
        self.drop_session("the service ended it");
    }

    /// Keeps the session alive until `until` by this client's clock.
    pub(crate) async fn idle(&mut self, until: Instant) {
        while host::now() < until {
            self.pump(until, None, |_| {}).await;
        }
    }

    /// Sends a request once and waits for its response.
    pub(crate) async fn ask(&mut self, ask: Value, limit: Duration) -> Told {
        self.ask_queued(ask, limit, || {}).await
    }

    /// Like [`Session::ask`], but calls `queued` if the service reports that the request is queued.
    pub(crate) async fn ask_queued(
        &mut self,
        mut ask: Value,
        limit: Duration,
        queued: impl Fn(),
    ) -> Told {
        self.line += 1;
        let line = self.line;
        ask["id"] = json!(line);
        let until = host::now() + limit;
        if !self.wire.send(&ask).await {
            host::sleep_until(host::now() + Duration::from_millis(20)).await;
            return Told::No("no_connection".to_owned());
        }
        let turns = self.wire.turns();
        while host::now() < until {
            // A keepalive may have found that another replica leads.
            if self.wire.turns() != turns {
                return Told::Unknown;
            }
            let seen = |value: &Value| {
                if value["id"] == line && value.get("queued").is_some() {
                    queued();
                }
            };
            match self.pump(until, Some(line), seen).await {
                Pumped::Answer(answer) => return self.told(answer),
                Pumped::Broken => return Told::Unknown,
                Pumped::Nothing => {}
            }
        }
        self.wire.turn();
        Told::Unknown
    }

    fn told(&mut self, answer: Value) -> Told {
        let Some(error) = answer.get("error") else {
            return Told::Ok(answer);
        };
        let code = error["code"].as_str().unwrap_or("?").to_owned();
        let leader = error["leader"]
            .as_str()
            .and_then(|url| url.split(':').next()?.parse().ok());
        match leader {
            Some(node) => self.wire.turn_to(node),
            None if matches!(code.as_str(), "no_leader" | "unknown_outcome" | "stopping") => {
                self.wire.turn()
            }
            None => {}
        }
        if error["effect"] == "none" {
            Told::No(code)
        } else {
            Told::Unknown
        }
    }

    /// Waits for one event: a line arrives, a keepalive is due, or `until` is reached.
    async fn pump(&mut self, until: Instant, want: Option<u64>, seen: impl Fn(&Value)) -> Pumped {
        let pinging = self.alive && self.id.is_some();
        let wake = if pinging {
            self.next_ping.min(until)
        } else {
            until
        };
        tokio::select! {
            biased;
            line = self.wire.next() => {
                let Some(line) = line else {
                    self.ping = None;
                    return Pumped::Broken;
                };
                seen(&line);
                return self.heard(line, want);
            }
            () = host::sleep_until(wake) => {}
        }
        if pinging && host::now() >= self.next_ping {
            self.send_ping().await;
        }
        Pumped::Nothing
    }

    fn heard(&mut self, line: Value, want: Option<u64>) -> Pumped {
        let id = line["id"].as_u64();
        if id.is_some() && id == want && line.get("queued").is_none() {
            return Pumped::Answer(line);
        }
        if let Some(ping) = self.ping.take_if(|ping| Some(ping.line) == id) {
            self.pinged(ping, line);
        } else if let Some(lost) = line.get("lost")
            && lost["session"].as_str() == self.id.as_deref()
            && self.id.is_some()
        {
            self.ended("a lost notice");
        }
        Pumped::Nothing
    }

    async fn send_ping(&mut self) {
        let Some(id) = self.id.clone() else { return };
        if self.ping.take().is_some() {
            // The previous keepalive got no response.
            self.wire.turn();
        }
        self.line += 1;
        let ping = Ping {
            line: self.line,
            sent: host::now(),
            stamp: record::stamp(),
            epoch: operator::epoch(&id),
        };
        let sent = self
            .wire
            .send(&json!({"id": self.line, "op": "keepalive", "session": id}))
            .await;
        self.next_ping = host::now()
            + if sent {
                PATIENCE
            } else {
                Duration::from_millis(30)
            };
        self.ping = sent.then_some(ping);
    }

    fn pinged(&mut self, ping: Ping, line: Value) {
        self.next_ping = ping.sent + Duration::from_millis(TTL_MS / 3);
        if let Some(epoch) = line["epoch"].as_u64().filter(|epoch| *epoch < ping.epoch) {
            record::broken(format!(
                "a deposed leader prolonged a lease in epoch {epoch}, for a request sent in epoch \
                 {}",
                ping.epoch
            ));
        }
        match self.told(line) {
            Told::Ok(_) if self.valid() => {
                self.deadline = self.deadline.max(ping.sent + Self::lease());
                let ttl_ms = Self::lease().as_millis() as u64;
                for held in &self.held {
                    let renewal = Body::OwnRenewal {
                        grant: held.claim(),
                        ok: Some(true),
                        ttl_ms: Some(ttl_ms as f64),
                        after: Some(ping.stamp),
                    };
                    record::note(&self.named(), F::Renew, Some(&held.lock), renewal);
                }
            }
            Told::No(code) if code == "session_unknown" => self.ended("a keepalive found none"),
            Told::Ok(_) => {}
            Told::No(_) | Told::Unknown => self.next_ping = host::now() + Duration::from_millis(20),
        }
    }

    /// Handles a `session_unknown` response to a request.
    pub(crate) fn unknown_session(&mut self) {
        self.ended("a request found none");
    }
}

enum Pumped {
    Answer(Value),
    Broken,
    Nothing,
}
