//! A simulated client. It acquires, holds and releases locks, and occasionally misbehaves, for
//! example by releasing another client's grant.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use fencepost_history::body::{Call, Granted};
use fencepost_history::{Body, EventType, F, Mode};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::record;
use super::session::{Held, Session, TTL_MS, Told};
use super::shape::{LOCKS, Shape};
use crate::{chance, host};

const CALL: Duration = Duration::from_millis(500);

thread_local! {
    /// The latest token granted for each lock. Clients use it to try releasing a lock that they do
    /// not hold.
    static SEEN: RefCell<BTreeMap<String, u64>> = const { RefCell::new(BTreeMap::new()) };
}

/// Clears the tokens of the previous run.
pub(crate) fn reset() {
    SEEN.with_borrow_mut(BTreeMap::clear);
}

pub(crate) struct Client {
    session: Session,
    shape: Shape,
    process: u64,
    request: u64,
    /// The fault-free period has begun, so the client waits for every response.
    calm: bool,
}

fn below(limit: u64) -> u64 {
    chance::random() % limit
}

fn soon(ms: u64) -> Instant {
    host::now() + Duration::from_millis(ms)
}

/// Runs a client forever. Once `calm` is set, it stops giving up early.
pub(crate) async fn run(
    worker: u32,
    node: u64,
    shape: Shape,
    calm: tokio::sync::watch::Receiver<bool>,
) {
    let mut client = Client {
        session: Session::new(worker, node),
        shape,
        process: record::process(),
        request: 0,
        calm: false,
    };
    loop {
        client.calm = *calm.borrow();
        client.round().await;
    }
}

impl Client {
    async fn round(&mut self) {
        let calm = self.calm;
        if !self.session.valid() && !self.session.open().await {
            self.session.idle(soon(20 + below(40))).await;
            return;
        }
        let lock = format!("lock-{}", below(LOCKS));
        let wait_ms = if calm {
            [800, 3000][below(2) as usize]
        } else {
            [0, 300, 2500][below(3) as usize]
        };
        self.acquire(lock, wait_ms).await;
        if !self.session.held.is_empty() && below(5) == 0 {
            self.acquire(format!("lock-{}", below(LOCKS)), 0).await;
        }
        let hold = match below(8) {
            0 => 0,
            1 if !calm => below(4 * TTL_MS),
            _ => below(300),
        };
        self.session.idle(soon(hold)).await;
        if !calm && below(20) == 0 {
            // Stop sending keepalives, so that the session expires.
            self.session.alive = false;
            self.session.idle(soon(TTL_MS + below(500))).await;
            self.session.alive = true;
        }
        while let Some(held) = self.session.held.first().cloned() {
            if !self.session.valid() && below(2) == 0 {
                return;
            }
            self.check(&held, true).await;
            if below(6) == 0 {
                self.trespass(&held.lock).await;
            }
            self.release(&held).await;
        }
        self.session.idle(soon(below(60))).await;
    }

    /// Acquires, repeating the same request while its outcome is unknown and the session lives.
    async fn acquire(&mut self, lock: String, wait_ms: u64) {
        let Some(id) = self.session.id.clone() else {
            return;
        };
        if self.session.held.iter().any(|held| held.lock == lock) {
            return;
        }
        self.request += 1;
        let worker = self.session.worker;
        let begun = host::now();
        let call = Call {
            f: F::Acquire,
            worker: Some(worker),
            mode: self.shape.mode,
            ttl_ms: Some(TTL_MS as f64),
            wait_ms: wait_ms as f64,
            ..Call::default()
        };
        self.invoke(&lock, call);
        let mut ask = json!({"op": "acquire", "session": id, "lock": lock, "wait_ms": wait_ms, "request_id": self.request});
        if self.shape.mode != Mode::Exclusive {
            ask["mode"] = json!(self.shape.mode);
        }
        if self.shape.mode == Mode::Semaphore {
            ask["permits"] = json!(self.shape.permits);
        }
        let process = Some(self.process);
        let queued = || {
            record::note(
                &format!("w{worker}"),
                F::Queued,
                None,
                Body::Queued { process },
            )
        };
        let (told, unsure) = self.ask_until_sure(&ask, wait_ms, begun, queued).await;
        match told {
            Told::Ok(answer) => {
                self.granted(lock, &id, answer["token"].as_u64().unwrap_or(0), begun)
            }
            Told::No(code) if !unsure => {
                let error = match &*code {
                    "wait_timeout" => "busy",
                    code => code,
                };
                self.not_granted(EventType::Fail, &lock, error);
                if code == "session_unknown" {
                    self.session.unknown_session();
                } else if code == "wrong_group" && self.session.held.is_empty() {
                    self.session.drop_session("the locks have moved");
                }
            }
            _ => {
                self.not_granted(EventType::Info, &lock, "unknown");
                self.process = record::process();
                if !self.withdraw(&lock, &ask).await {
                    // The client may hold the lock without knowing, so it lets the session expire.
                    self.session.drop_session("an acquire of unknown outcome");
                }
            }
        }
    }

    fn invoke(&self, lock: &str, call: Call) {
        record::op(
            self.process,
            EventType::Invoke,
            call.f,
            lock,
            Body::Call(call),
            None,
        );
    }

    fn not_granted(&self, how: EventType, lock: &str, error: &str) {
        record::op(self.process, how, F::Acquire, lock, Body::Done, Some(error));
    }

    /// Retries a request until its outcome is known. Returns the last response, and whether an
    /// earlier response may have been lost.
    async fn ask_until_sure(
        &mut self,
        ask: &Value,
        wait_ms: u64,
        begun: Instant,
        queued: impl Fn() + Copy,
    ) -> (Told, bool) {
        let mut unsure = false;
        // Some clients give up before the response arrives. They only do so after the first fault,
        // because before it the service would look unresponsive.
        let hasty = below(8) == 0 && record::faulted() && !self.calm;
        let limit = match hasty {
            true => Duration::from_millis(below(60)),
            false => CALL + Duration::from_millis(wait_ms),
        };
        loop {
            let told = self.session.ask_queued(ask.clone(), limit, queued).await;
            match &told {
                Told::Unknown => unsure = true,
                // The client has lost its place in the queue, so its next request is a new acquire.
                Told::No(code) if code == "moving" => return (told, unsure),
                Told::No(code) if elsewhere(code) => self.session.idle(soon(20)).await,
                _ => return (told, unsure),
            }
            if hasty && unsure {
                return (Told::Unknown, unsure);
            }
            let patience = Duration::from_millis(wait_ms + 3 * TTL_MS);
            if !self.session.valid() || host::now() > begun + patience {
                return (if unsure { Told::Unknown } else { told }, unsure);
            }
        }
    }

    /// Withdraws an acquire whose outcome is unknown. Returns false if the withdrawal's outcome is
    /// unknown too.
    async fn withdraw(&mut self, lock: &str, acquire: &Value) -> bool {
        let ask = json!({
            "op": "withdraw", "lock": lock, "session": acquire["session"], "request_id": acquire["request_id"],
        });
        while self.session.valid() {
            match self.session.ask(ask.clone(), CALL).await {
                Told::Ok(_) => break,
                Told::No(code) if elsewhere(&code) => self.session.idle(soon(20)).await,
                Told::No(_) => return false,
                Told::Unknown => {}
            }
        }
        if !self.session.valid() {
            return false;
        }
        if let Told::Ok(answer) = self.session.ask(acquire.clone(), CALL).await {
            record::broken(format!(
                "worker {} withdrew an acquire of {lock}, and it was granted after that: {answer}",
                self.session.worker
            ));
        }
        true
    }

    fn granted(&mut self, lock: String, session: &str, token: u64, begun: Instant) {
        let owner = format!("{session}#{token}");
        let valid = self.session.id.as_deref() == Some(session) && self.session.valid();
        let end = if valid {
            host::now() + self.session.left()
        } else {
            begun
        };
        let ttl_ms = end.saturating_duration_since(begun).as_millis() as u64;
        let granted = Body::Granted(Granted {
            owner: fencepost_history::Value::Str(owner.as_str().into()),
            fence: Some(token),
            negative_fence: None,
            ttl_ms: Some(Some(ttl_ms as f64)),
            after: None,
        });
        record::op(
            self.process,
            EventType::Ok,
            F::Acquire,
            &lock,
            granted,
            None,
        );
        SEEN.with_borrow_mut(|seen| seen.insert(lock.clone(), token));
        let held = Held { lock, owner, token };
        self.session.held.push(held);
        if !valid {
            self.session.drop_session("granted too late");
        }
    }

    async fn release(&mut self, held: &Held) {
        self.begin_release(held);
        self.session.held.retain(|other| other.token != held.token);
        let mut unsure = false;
        let told = loop {
            let told = self.say_release(held).await;
            match &told {
                Told::Unknown => unsure = true,
                // The remembered response to a release that freed the lock does not move with the
                // bucket.
                Told::No(code)
                    if unsure
                        && self.shape.groups > 1
                        && matches!(&**code, "not_held" | "wrong_group") =>
                {
                    break Told::Unknown;
                }
                Told::No(code) if elsewhere(code) => self.session.idle(soon(20)).await,
                _ => break told,
            }
            if !self.session.valid() {
                break Told::Unknown;
            }
        };
        let valid = self.session.valid();
        let outcome = match told {
            Told::Ok(_) => Some(true),
            Told::No(code) => {
                if valid
                    && matches!(
                        code.as_str(),
                        "not_held" | "session_unknown" | "wrong_group"
                    )
                {
                    record::broken(format!(
                        "worker {} released {} with token {} within its lease, but received {code}",
                        self.session.worker, held.lock, held.token
                    ));
                }
                Some(false)
            }
            Told::Unknown => None,
        };
        self.end_release(&held.lock, outcome);
        match outcome {
            None => self.session.drop_session("a release of unknown outcome"),
            Some(true) if below(4) == 0 => {
                self.check(held, false).await;
                self.release_again(held).await;
            }
            _ => {}
        }
    }

    fn begin_release(&mut self, held: &Held) {
        self.request += 1;
        let grant = held.claim();
        let call = Call {
            f: F::Release,
            worker: Some(self.session.worker),
            owner: grant.owner,
            fence: grant.fence,
            ..Call::default()
        };
        self.invoke(&held.lock, call);
    }

    async fn say_release(&mut self, held: &Held) -> Told {
        let session = held.owner.split('#').next();
        let ask = json!({"op": "release", "session": session, "lock": held.lock, "token": held.token, "request_id": self.request});
        self.session.ask(ask, CALL).await
    }

    fn end_release(&mut self, lock: &str, held: Option<bool>) {
        let (kind, body) = match held {
            Some(_) => (EventType::Ok, Body::Released { held }),
            None => (EventType::Info, Body::Done),
        };
        record::op(self.process, kind, F::Release, lock, body, None);
        if held.is_none() {
            self.process = record::process();
        }
    }

    /// Releases an already released grant again, with a new request id.
    async fn release_again(&mut self, held: &Held) {
        self.begin_release(held);
        let told = self.say_release(held).await;
        let outcome = match told {
            Told::Ok(_) => Some(true),
            Told::No(_) => Some(false),
            Told::Unknown => None,
        };
        self.end_release(&held.lock, outcome);
    }

    /// Tries to release another client's grant.
    async fn trespass(&mut self, lock: &str) {
        let Some(session) = self.session.id.clone() else {
            return;
        };
        let other = format!("lock-{}", below(LOCKS));
        let lock = if below(2) == 0 { lock } else { &other };
        let Some(token) = SEEN.with_borrow(|seen| seen.get(lock).copied()) else {
            return;
        };
        if self.session.held.iter().any(|held| held.token == token) {
            return;
        }
        let owner = format!("{session}#{token}");
        let lock = lock.to_owned();
        self.release_again(&Held { lock, owner, token }).await;
    }

    /// Checks that the service reports a held token as current, and a released token as not
    /// current.
    async fn check(&mut self, held: &Held, current: bool) {
        if below(3) != 0 || !self.session.valid() {
            return;
        }
        let ask = json!({"op": "check", "lock": held.lock, "token": held.token});
        if let Told::Ok(answer) = self.session.ask(ask, CALL).await
            && answer["current"] != current
            && (!current || self.session.valid())
        {
            let (worker, lock, token) = (self.session.worker, &held.lock, held.token);
            let word = if current { "held" } else { "given back" };
            record::broken(format!(
                "worker {worker}: a read after token {token} of {lock} was {word} does not \
                 reflect that"
            ));
        }
    }
}

/// Returns true if the request was not accepted, and should be retried later or at another replica.
fn elsewhere(code: &str) -> bool {
    matches!(
        code,
        "not_leader"
            | "no_leader"
            | "no_map"
            | "no_connection"
            | "stopping"
            | "overloaded"
            | "moving"
    )
}
