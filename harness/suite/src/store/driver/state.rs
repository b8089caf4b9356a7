//! Holds the state of a store case, and lets each of its two holders work through its calls.
//!
//! A *holder* is A or B, each in a process of its own. It makes its calls one after another, until
//! it has none left, the proxy stops one of its requests, or it has to wait for the other holder.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_history::{F, Mode, Refusal};
use fencepost_nemesis::Handle;
use fencepost_proxy::{Background, RequestId, StopAt};
use fencepost_reports::suite::Frame;
use fencepost_workloads::protocol::{Answer, Item, Tokens};

use super::blocked::{BLOCKED_AFTER, POLLING_REQUESTS, SLOWDOWN, Sign, Watch};
use crate::lock::Actor::{A, B};
use crate::lock::{Actor, Lock, Name};
use crate::store::cases::{Move, Requests, WriteKind};
use crate::workers::proof::Stop;
use crate::workers::recorder::{Call, CallRecord, Outcome, Recorder, Request};
use crate::workers::trace::OTHER;
use crate::workers::{Cluster, Process, Worker, WorkerSpec, now};

/// The longest time for one call to the store. Workers get it as their timeout, so that a stopped
/// request is not given up.
const CALL_LIMIT: Duration = Duration::from_secs(30);
/// The longest time for a call that nothing disturbs.
const UNDISTURBED_LIMIT: Duration = Duration::from_secs(10);
/// The message with which a client of PostgreSQL closes its connection. The client does not wait
/// for it, so it may pass the proxy only after its call has returned.
const GOODBYE: &str = "TERMINATE";
/// How often the proxies are looked at while no worker reports anything.
const TICK: Duration = Duration::from_millis(2);

/// The processes of the two holders. They serve one case at a time.
pub(crate) struct Holders {
    pub tokens: Tokens,
    workers: [Arc<Worker>; 2],
}

impl Holders {
    /// Starts both processes. `logs` are the paths of their logs.
    pub(crate) async fn start(
        cluster: &Cluster,
        lock: &Lock,
        tokens: Tokens,
        logs: [std::path::PathBuf; 2],
    ) -> Result<Holders, String> {
        let start = async |actor: Actor| {
            let spec = WorkerSpec {
                number: actor.worker(),
                clients: 1,
                ttl: lock
                    .ttl
                    .or((tokens == Tokens::Chosen).then_some(lock.lease)),
                timeout: CALL_LIMIT,
                log: logs[actor.worker()].clone(),
                // A pause can come just after any check of the deadline, so only the store counts.
                params: [("deadline_check".into(), false.into())]
                    .into_iter()
                    .collect(),
                own_store: Some(tokens),
                ..WorkerSpec::default()
            };
            let (worker, _) = cluster.start_worker(spec).await?;
            Ok::<_, String>(worker)
        };
        let (a, b) = tokio::try_join!(start(A), start(B))?;
        Ok(Holders {
            tokens,
            workers: [a, b],
        })
    }

    pub(crate) fn can_serve_again(&self) -> bool {
        self.workers.iter().all(|worker| worker.can_serve_again())
    }

    pub(crate) fn of(&self, actor: Actor) -> &Arc<Worker> {
        &self.workers[actor.worker()]
    }
}

/// One of a store's writes, and the requests of each access while A uses it.
pub(crate) struct Surveyed {
    pub write: WriteKind,
    /// It is empty until the survey has recorded them.
    pub requests: Requests,
    /// Whether the store must be told of each grant.
    pub begins: bool,
    /// How long the slowest call took while nothing disturbed it.
    pub slowest_call: Duration,
}

/// A call that a holder has yet to make.
pub(super) struct Planned {
    pub call: Move,
    pub name: Name,
    /// The request at which the proxy stops it.
    pub trap: Option<(RequestId, StopAt)>,
}

impl Planned {
    /// A call on the main lock that nothing stops.
    pub(super) fn plain(call: Move) -> Planned {
        Planned {
            call,
            name: Name::Lock,
            trap: None,
        }
    }
}

#[derive(Default)]
pub(super) struct Holder {
    pub planned: VecDeque<Planned>,
    pub open: Option<Call>,
    /// The value of its last write.
    written: Option<Item>,
    /// The value that it last read or wrote.
    value: Option<Item>,
    /// Its last response from the store.
    pub response: Option<Answer>,
    /// The fault that holds its traffic back, and the fault that has paused it.
    pub delay: Option<usize>,
    pub pause: Option<usize>,
}

/// Why a holder makes no further call.
pub(super) enum Halt {
    Finished,
    /// The proxy holds back this exchange.
    Trapped(usize),
    /// It waits for the other holder, which is in the middle of a call.
    Blocked,
}

pub(crate) struct StoreDriver<'a> {
    pub recorder: Recorder,
    /// The requests of each read and write that has returned, in order.
    pub sent: Vec<Vec<RequestId>>,
    /// If this is `Some`, it gets the call stack with which A stops at a request.
    pub stack: Option<Vec<Frame>>,
    /// Whether an error of the store is only a note, because the case's tokens are huge.
    pub has_huge_tokens: bool,
    /// The writes count up to this value, and then repeat it.
    pub highest_value: i64,
    pub(super) cluster: &'a Cluster,
    pub(super) lock: &'a Lock,
    pub(super) processes: &'a Holders,
    pub surveyed: &'a Surveyed,
    /// The jump of the store's clock, while it lasts.
    pub(super) skew: Option<Box<dyn Handle>>,
    /// When the proxy closed all connections of A but that of its stopped request.
    pub(super) disconnected: Option<Instant>,
    call_limit: Duration,
    holders: [Holder; 2],
    /// The tokens of the next grants, if Fencepost chooses them.
    tokens: VecDeque<u64>,
    last_value: i64,
}

impl<'a> StoreDriver<'a> {
    /// Prepares a case whose lock has the name `prefix`. `tokens` are those of its grants, in
    /// order.
    pub(crate) fn new(
        (cluster, lock): (&'a Cluster, &'a Lock),
        processes: &'a Holders,
        surveyed: &'a Surveyed,
        prefix: &str,
        tokens: VecDeque<u64>,
    ) -> StoreDriver<'a> {
        let granularity = Duration::from_millis(lock.facts.granularity_ms);
        let mut recorder = Recorder::new(prefix, Actor::ALL.into(), granularity);
        recorder.keeps_claims = processes.tokens == Tokens::Granted;
        for actor in [A, B] {
            let ttl = lock.ttl.filter(|_| processes.tokens == Tokens::Granted);
            recorder.seat(&[actor], processes.of(actor).clone(), 0, ttl);
        }

        StoreDriver {
            recorder,
            sent: Vec::new(),
            stack: None,
            has_huge_tokens: false,
            highest_value: i64::MAX,
            cluster,
            lock,
            processes,
            surveyed,
            skew: None,
            disconnected: None,
            call_limit: CALL_LIMIT,
            holders: Default::default(),
            tokens,
            last_value: 0,
        }
    }

    /// Makes the driver give up a call sooner, because nothing will disturb it.
    pub(crate) fn undisturbed(self) -> Self {
        StoreDriver {
            call_limit: UNDISTURBED_LIMIT,
            ..self
        }
    }

    pub(super) fn holder(&mut self, actor: Actor) -> &mut Holder {
        &mut self.holders[actor.worker()]
    }

    /// The responses to all reads or to all writes, in the order of their calls.
    pub(crate) fn responses(&self, f: F) -> Vec<Answer> {
        let calls = (self.recorder.calls.iter()).filter(|call| call.f == f && call.is_in_history);
        Vec::from_iter(calls.filter_map(|call| Some(call.result.as_ref()?.1.clone())))
    }

    /// How long the slowest of the calls that have returned took.
    pub(crate) fn slowest_call(&self) -> Duration {
        let calls = self.recorder.calls.iter();
        let times = calls.filter_map(|call| Some(call.result.as_ref()?.0 - call.invoked));
        times.max().unwrap_or_default()
    }

    /// The first acquire, read or write that has ended in an error. A rejection is none.
    pub(crate) fn first_error(&self) -> Option<(&CallRecord, &str)> {
        let mut calls = self
            .recorder
            .calls
            .iter()
            .filter(|call| call.f != F::Release);
        calls.find_map(|call| match &call.result {
            Some((_, Answer::Fail(why) | Answer::Info(why))) if !Refusal::StaleFence.is(why) => {
                Some((call, &**why))
            }
            _ => None,
        })
    }

    /// Waits for a report of a worker, or for a moment.
    pub(super) async fn tick(&mut self) -> Result<(), Stop> {
        let _ = tokio::time::timeout(TICK, poll_fn(|cx| self.recorder.poll_report(cx))).await;
        (self.recorder.failure.clone()).map_or(Ok(()), |why| Err(Stop::Missing(why)))
    }

    /// Lets a holder make its planned calls, for as long as it can.
    pub(super) async fn advance(&mut self, actor: Actor) -> Result<Halt, Stop> {
        loop {
            let call = match self.holder(actor).open {
                Some(call) => call,
                None => match self.holder(actor).planned.pop_front() {
                    Some(planned) => self.begin(actor, planned)?,
                    None => return Ok(Halt::Finished),
                },
            };
            if let Some(halt) = self.follow(actor, call).await? {
                return Ok(halt);
            }
        }
    }

    fn begin(&mut self, actor: Actor, planned: Planned) -> Result<Call, Stop> {
        let key = match planned.name {
            Name::Lock => self.recorder.prefix.to_string(),
            Name::Other => format!("{}{OTHER}1", self.recorder.prefix),
        };
        let proxy = self.processes.of(actor).proxy();
        proxy.capture().scope.background = self.background();
        proxy.set_trap(planned.trap);

        let request = match planned.call {
            Move::Acquire => Request::Acquire {
                mode: Mode::Exclusive,
                leases: 1,
                wait: self.acquire_limit(),
            },
            Move::Begin => Request::Begin,
            Move::Read => Request::Read,
            Move::Write | Move::Rewrite => {
                let known = self.holder(actor).value.clone();
                let value = known
                    .filter(|_| planned.call == Move::Rewrite)
                    .unwrap_or_else(|| {
                        self.last_value += 1;
                        Item::Int(self.last_value.min(self.highest_value))
                    });
                self.holder(actor).written = Some(value.clone());
                Request::Write {
                    value,
                    prev: self.holder(actor).value.clone(),
                    name: self.surveyed.write.name.clone().filter(|_| actor == A),
                    is_slow: false,
                }
            }
            Move::Release => Request::Release,
        };

        let call = match (self.processes.tokens, planned.call) {
            (Tokens::Chosen, Move::Acquire) => {
                let token = self.tokens.pop_front();
                let token = token.expect("invariant: a case has a token for each of its grants");
                self.recorder.grant(actor, &key, request, token)
            }
            (Tokens::Chosen, Move::Release) => self.recorder.end_grant(actor, &key),
            _ => self.recorder.send(actor, &key, request),
        }?;

        if planned.call == Move::Acquire && self.surveyed.begins {
            self.holder(actor).planned.push_front(Planned {
                name: planned.name,
                ..Planned::plain(Move::Begin)
            });
        }
        self.holder(actor).open = Some(call);
        Ok(call)
    }

    /// The requests that are no part of a read or a write: a goodbye, and the lock's renewals and
    /// polls. The store may send the same requests as those, so the survey must record everything.
    fn background(&self) -> Background {
        let mut tasks = vec![vec![GOODBYE.to_owned()]];
        let is_surveyed = !self.surveyed.requests.is_empty();
        let is_beside_lock = is_surveyed && self.processes.tokens == Tokens::Granted;
        if is_beside_lock {
            let renewal = self.lock.renewal.iter();
            tasks.push(Vec::from_iter(renewal.map(|id| id.signature.clone())));
            tasks.push(self.lock.polls.clone());
        }

        let own = self.surveyed.requests.values().flatten();
        Background {
            tasks,
            own: Vec::from_iter(own.map(|id| id.signature.clone())),
            has_unknown_task: is_beside_lock && self.lock.facts.self_renewing,
        }
    }

    /// How long an acquire may wait. That covers the old holder's lease and any wait of the case.
    fn acquire_limit(&self) -> Duration {
        self.lock.timeout() * 4 + Duration::from_secs(2)
    }

    /// Waits for an open call. Returns `None` if it has returned.
    async fn follow(&mut self, actor: Actor, call: Call) -> Result<Option<Halt>, Stop> {
        let other = if actor == A { B } else { A };
        let (began, proxy) = (now(), self.processes.of(actor).proxy());
        let mut watch = Watch::default();
        loop {
            if let Some(answer) = self.recorder.calls.answer(call).cloned() {
                return self.returned(actor, call, answer).map(|()| None);
            }
            if let Some(exchange) = proxy.capture().trapped {
                return Ok(Some(Halt::Trapped(exchange)));
            }

            let (record, waited) = (&self.recorder.calls[call], now() - began);
            // A holder that was waiting for this one may have reached its trap since.
            let is_other_stopped = self.processes.of(other).proxy().capture().trapped.is_some();
            let could_be_blocked = is_other_stopped && waited > self.usual_time() + BLOCKED_AFTER;
            if could_be_blocked
                && watch.is_blocked(self.sign(record, began), || self.busy_with(record))
            {
                return Ok(Some(Halt::Blocked));
            }
            if waited > record.wait + self.call_limit {
                let why = format!("{actor}'s {} did not return within {waited:.0?}", record.f);
                self.recorder.abandon(call, why.clone());
                return Err(Stop::Missing(why));
            }
            self.tick().await?;
        }
    }

    /// How long a call may take although nothing blocks it.
    fn usual_time(&self) -> Duration {
        SLOWDOWN * self.surveyed.slowest_call
    }

    /// What the proxy shows of a call that the driver has followed since `began`.
    fn sign(&self, call: &CallRecord, began: Instant) -> Sign {
        let capture = self.processes.of(call.actor).proxy().capture();
        let exchanges = &capture.exchanges[call.first_exchange..];
        if call.f == F::Acquire {
            let granularity = Duration::from_millis(self.lock.facts.granularity_ms);
            let lease_end = began + self.lock.timeout() + granularity;
            return Sign::of_acquire(exchanges, lease_end + self.usual_time());
        }

        let usual = self.surveyed.requests.values().map(Vec::len).max();
        Sign::of_access(&capture, exchanges, usual.unwrap_or(0) + POLLING_REQUESTS)
    }

    /// The processes that could be working on a call. The next step of a stalled read or write is
    /// the server's, but that of an acquire may be the holder's.
    fn busy_with(&self, call: &CallRecord) -> Vec<i32> {
        let (env, mut pids) = if call.f == F::Acquire {
            let holder = self.processes.of(call.actor).proc(call.actor.worker());
            (
                self.cluster.env.as_deref(),
                holder.pids().unwrap_or_default(),
            )
        } else {
            (self.cluster.store_env(), Vec::new())
        };

        let nodes = env.into_iter().flat_map(|env| env.nodes.iter());
        pids.extend(nodes.flat_map(|node| node.pids()));
        pids
    }

    fn returned(&mut self, actor: Actor, call: Call, answer: Answer) -> Result<(), Stop> {
        let CallRecord {
            f,
            first_exchange,
            is_in_history,
            ..
        } = self.recorder.calls[call];
        self.holder(actor).open = None;
        match (f, &answer) {
            (F::Acquire, Answer::Granted(_)) | (F::Release, _) => return Ok(()),
            (F::Acquire, _) => {
                self.holder(actor)
                    .planned
                    .pop_front_if(|next| next.call == Move::Begin);
                let outcome = Outcome::Returned(answer);
                return Err(Stop::Missing(format!(
                    "{actor} {outcome} when it acquired the lock"
                )));
            }
            _ => {}
        }

        // A holder that the store has not let begin makes no further call to it.
        if !is_in_history {
            if answer != Answer::Done {
                let holder = self.holder(actor);
                (holder.planned).retain(|next| !matches!(next.call, Move::Read | Move::Write));
                holder.response = Some(answer);
            }
            return Ok(());
        }

        let proxy = self.processes.of(actor).proxy();
        self.sent
            .push(proxy.capture().requests(first_exchange, false));

        let holder = self.holder(actor);
        match &answer {
            Answer::Value(value) => holder.value = value.clone(),
            Answer::Done => holder.value = holder.written.take(),
            // Without a value, the holder has nothing to update.
            _ if f == F::Read => holder.planned.retain(|next| next.call != Move::Write),
            _ => {}
        }
        holder.response = Some(answer);
        Ok(())
    }
}
