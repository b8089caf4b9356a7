//! The controller's side of the protocol with one worker. It numbers the requests, and pairs them
//! with responses.
//!
//! No worker's clock is used. To date an event such as a background renewal, a worker gives the id
//! of the last request that it had read by then (the `after` field). The session converts that id
//! into the time at which the controller sent the request.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::sync::Arc;

use fencepost_history::{Refusal, Stamp};
use fencepost_reports::words::clip;
use fencepost_secrets::passwords;
use fencepost_workloads::protocol::{
    Answer, Claim, FromWorker, Hello, MAX_LINE, Op, OpName, Reply, Request, ToWorker, WorkerEvent,
};
use foldhash::HashMap;

use super::error::{WorkerError, greeting, shown};
use super::link::{Link, Reading};
use super::negative_token;
use super::stack::{self, STACK, Stack};

/// How many of the latest requests' stamps are kept to resolve a worker's `after` field. An older
/// request is dated to the run's start, which can only shorten the time a grant is provably held.
const STAMPS: usize = 1 << 16;

/// The most lines that a worker may print in a burst. Each request allows further lines, so the
/// load limits the size of the history. Dropping lines instead could hide a violation.
const BURST: usize = 100_000;
const LINES_PER_REQUEST: usize = 16;
/// The further lines that each request allows for each of the worker's clients, because every
/// client may report renewals between two pings.
const LINES_PER_CLIENT: usize = 4;
/// A long line counts as one extra line for every this many bytes.
const LINE_BYTES: usize = 256;

/// The most characters of a worker's error that are recorded.
const LONGEST_ERROR: usize = 2000;
/// An error of this many bytes may have been cut off by the worker or its library.
const POSSIBLY_CUT: usize = 80;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// A request that is waiting for its response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Asked {
    pub op: OpName,
    /// The index of the client that waits for the response, or `None` for init, ping and close.
    pub slot: Option<usize>,
    /// The index and time of the request's invocation event. If it has no such event, this is the
    /// preceding event's index with the time of sending.
    pub stamp: Stamp,
    /// The timeout in nanoseconds, after which a worker that is not paused counts as hung.
    pub budget: i64,
}

impl Asked {
    pub fn new(op: &Op, slot: Option<usize>, stamp: Stamp, budget: i64) -> Asked {
        Asked {
            op: op.name(),
            slot,
            stamp,
            budget,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Heard {
    /// A valid response to `init`.
    Hello(Hello),
    /// The response to a ping that was sent at `pinged`.
    Claims { claims: Vec<Claim>, pinged: Stamp },
    /// The response to a request. For a grant, `after` is the earliest time at which the successful
    /// attempt can have been sent.
    Answer {
        asked: Asked,
        answer: Answer,
        after: Option<Stamp>,
    },
    /// A `renew` or `lost` event. `after` is the stamp of the last request that the worker read.
    Event { event: WorkerEvent, after: Stamp },
    /// A response that is not recorded, because its request was `stack` or was abandoned.
    Late,
    /// A `point`, `queued` or `woken` event. `slot` is the client whose operation it refers to.
    Of { event: WorkerEvent, slot: usize },
}

/// The protocol state of the connection to one running worker.
pub struct Session {
    pub worker: usize,
    link: Link,
    first_id: u64,
    next_id: u64,
    pending: HashMap<u64, Asked>,
    /// The requests that wait at a pause point until the controller resumes them.
    suspended: Vec<u64>,
    /// The ids of abandoned requests, whose late responses are ignored.
    abandoned: HashSet<u64>,
    stamps: VecDeque<Stamp>,
    lines: u64,
    /// How many more lines the worker may print before it is stopped for printing too much.
    allowance: usize,
    /// How many lines each request adds to `allowance`.
    refill: usize,
    closed: bool,
    output_empty: Option<Stamp>,
    is_ping_open: bool,
    /// When the last ping that the worker answered was sent.
    pub responsive_at: i64,
    /// The id of the open `stack` request.
    stack_request: Option<u64>,
    /// The response to the last `stack` request, once it has come.
    pub stacks: Option<Vec<Stack>>,
}

impl Session {
    pub fn new(worker: usize, link: Link) -> Self {
        Session::beginning_at(1, worker, link)
    }

    /// Creates a session whose first request gets the id `first_id`.
    pub(crate) fn beginning_at(first_id: u64, worker: usize, link: Link) -> Self {
        Session {
            worker,
            link,
            first_id,
            next_id: first_id,
            suspended: Vec::new(),
            pending: HashMap::default(),
            abandoned: HashSet::new(),
            stamps: VecDeque::new(),
            lines: 0,
            allowance: BURST,
            refill: LINES_PER_REQUEST,
            closed: false,
            output_empty: None,
            is_ping_open: false,
            responsive_at: 0,
            stack_request: None,
            stacks: None,
        }
    }

    pub fn link(&self) -> &Link {
        &self.link
    }

    /// The requests that are staged but not yet written to the pipe.
    pub(crate) fn outbox(&mut self) -> &mut Vec<u8> {
        self.link.outbox()
    }

    pub fn send(&mut self) {
        self.link.send();
    }

    pub fn hang_up(&mut self) {
        self.link.hang_up();
    }

    pub fn lines(&self) -> u64 {
        self.lines
    }

    /// Stages a request for the next [`send`](Self::send).
    pub fn ask(&mut self, op: Op, asked: Asked) -> u64 {
        if let Op::Init(init) = &op {
            self.refill = LINES_PER_REQUEST + LINES_PER_CLIENT * init.clients as usize;
        }
        let id = self.new_id(asked.stamp);
        self.pending.insert(id, asked);
        ToWorker::Request(Request { id, op }).write_line(self.link.outbox());
        id
    }

    /// Stages a `stack` request. A response to an earlier one is then ignored.
    pub fn ask_stacks(&mut self, stamp: Stamp, with_clients: bool) {
        let id = self.new_id(stamp);
        self.abandoned.extend(self.stack_request.replace(id));
        self.stacks = None;
        let mut request = serde_json::json!({ "id": id, "op": STACK });
        if with_clients {
            request["with_clients"] = true.into();
        }
        self.link.outbox().extend(format!("{request}\n").bytes());
    }

    fn new_id(&mut self, stamp: Stamp) -> u64 {
        self.allowance = BURST.min(self.allowance + self.refill);
        if self.stamps.len() == STAMPS {
            self.stamps.pop_front();
        }
        self.stamps.push_back(stamp);
        self.next_id += 1;
        self.next_id - 1
    }

    /// Stages a ping unless one is unanswered, so that pings cannot fill a paused worker's pipe.
    pub fn ping(&mut self, stamp: Stamp, budget: i64) {
        if !std::mem::replace(&mut self.is_ping_open, true) {
            self.ask(Op::Ping, Asked::new(&Op::Ping, None, stamp, budget));
        }
    }

    /// The id that the next request will get.
    pub fn next_id(&self) -> u64 {
        self.next_id
    }

    /// Asks a worker that declares `cancellable` to cancel an acquire.
    pub fn cancel(&mut self, id: u64) {
        let line = format!("{}\n", serde_json::json!({ "cancel": id }));
        self.link.outbox().extend(line.bytes());
    }

    /// Makes the callback of `client` fail at its next release, if the worker declares `throw`.
    pub fn throw(&mut self, client: u32) {
        let line = format!("{}\n", serde_json::json!({ "throw": client }));
        self.link.outbox().extend(line.bytes());
    }

    /// Resumes the operation `id`, which the worker has suspended at a named pause point.
    pub fn go(&mut self, id: u64) {
        self.suspended.retain(|other| *other != id);
        ToWorker::Go(id).write_line(self.link.outbox());
    }

    /// Starts the timeout of a request again at `now`.
    pub fn restart_timeout(&mut self, id: u64, now: i64) {
        if let Some(asked) = self.pending.get_mut(&id) {
            asked.budget = asked.budget.saturating_add(now - asked.stamp.time);
        }
    }

    pub fn is_closed(&self) -> bool {
        self.closed
    }

    /// Notes that the worker has closed its output; nothing is read any more.
    pub fn close_output(&mut self) {
        self.closed = true;
    }

    /// Notes that there was nothing to read from the worker at some moment after `at`.
    pub fn found_empty(&mut self, at: Stamp) {
        if !self.closed && self.link.is_caught_up() {
            self.output_empty = Some(at);
        }
    }

    /// The last moment at which the worker's output was known to be empty. Every line read since
    /// then was written after it.
    pub fn output_empty(&self) -> Option<Stamp> {
        self.output_empty
    }

    /// The oldest request that `select` accepts and that should have been answered by `now`. The
    /// time before `resumed` does not count, because the worker could not run then.
    pub fn overdue(
        &self,
        now: i64,
        resumed: i64,
        select: fn(OpName) -> bool,
    ) -> Option<(u64, Asked)> {
        let late = |a: &Asked| now.saturating_sub(a.stamp.time.max(resumed)) > a.budget;
        self.pending
            .iter()
            .filter(|(id, a)| select(a.op) && late(a) && !self.suspended.contains(id))
            .map(|(id, a)| (*id, *a))
            .min_by_key(|(id, _)| *id)
    }

    pub fn asked(&self, id: u64) -> Option<&Asked> {
        self.pending.get(&id)
    }

    /// Stops waiting for one request. A response that still arrives is ignored.
    pub fn abandon_one(&mut self, id: u64) {
        self.pending.remove(&id);
        self.abandoned.insert(id);
    }

    /// Abandons all pending requests, and returns them oldest first.
    pub fn abandon(&mut self) -> Vec<(u64, Asked)> {
        let mut left: Vec<_> = self.pending.drain().collect();
        left.sort_unstable_by_key(|(id, _)| *id);
        self.abandoned.extend(left.iter().map(|(id, _)| *id));
        left
    }

    /// Reads the available output, and passes each complete message to `each` in order.
    ///
    /// # Errors
    /// The first protocol error. The messages before it have been passed on.
    pub fn read(&mut self, mut each: impl FnMut(Heard)) -> Result<Reading, WorkerError> {
        let reading = match self.link.fill() {
            Ok(r) => r,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => Reading::Drained,
            Err(_) => Reading::Closed,
        };
        while let Some(line) = self.link.next_line() {
            self.lines += 1;
            let Some(left) = self.allowance.checked_sub(1 + line.len() / LINE_BYTES) else {
                return Err(WorkerError::Flood {
                    worker: self.worker,
                    line: self.lines,
                    text: shown(line),
                });
            };
            self.allowance = left;
            let line = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(line);
            if line.trim_ascii().is_empty() {
                continue;
            }
            let op_of = |id| self.pending.get(&id).map(|asked| asked.op);
            let parsed = FromWorker::parse(line, op_of)
                .or_else(|e| negative_token::parse(line, op_of).ok_or(e));
            match parsed {
                Ok(said) => each(self.take(said)?),
                Err(e) => return Err(self.rubbish(e.to_string())),
            }
        }
        if self.link.unfinished().len() > MAX_LINE {
            return Err(WorkerError::Rubbish {
                worker: self.worker,
                line: self.lines + 1,
                why: format!("longer than {MAX_LINE} bytes"),
                text: shown(self.link.unfinished()),
            });
        }
        Ok(reading)
    }

    fn take(&mut self, said: FromWorker) -> Result<Heard, WorkerError> {
        match said {
            FromWorker::Reply(reply) => self.answer(reply),
            FromWorker::Event(event) => self.event(event),
            FromWorker::Unasked(id) if self.abandoned.remove(&id) => Ok(Heard::Late),
            FromWorker::Unasked(id) if self.stack_request.take_if(|open| *open == id).is_some() => {
                let stacks = stack::parse(self.link.last_line());
                self.stacks = Some(
                    stacks.map_err(|e| self.rubbish(format!("in the response to stack: {e}")))?,
                );
                Ok(Heard::Late)
            }
            FromWorker::Unasked(id) => Err(self.unasked(id)),
        }
    }

    fn answer(&mut self, Reply { id, mut answer }: Reply) -> Result<Heard, WorkerError> {
        match &mut answer {
            Answer::Fail(error) | Answer::Info(error) => mask_error(error),
            Answer::Hello(hello) => mask_names(hello),
            _ => {}
        }
        let Some(asked) = self.pending.remove(&id) else {
            return Err(self.unasked(id));
        };
        let said = match &answer {
            Answer::Granted(g) => g.after,
            _ => None,
        };
        if let Some(late) = said.filter(|id| *id >= self.next_id) {
            return Err(self.unasked(late));
        }
        let (worker, after) = (self.worker, said.map(|id| self.stamp(id)));
        self.is_ping_open &= asked.op != OpName::Ping;
        match (asked.slot, asked.op, answer) {
            (None, OpName::Init, answer) => (greeting(answer).map(Heard::Hello))
                .map_err(|why| WorkerError::Greeting { worker, why }),
            (None, _, Answer::Claims(claims)) => {
                self.responsive_at = asked.stamp.time;
                Ok(Heard::Claims {
                    claims,
                    pinged: asked.stamp,
                })
            }
            (.., answer) => Ok(Heard::Answer {
                asked,
                answer,
                after,
            }),
        }
    }

    fn event(&mut self, mut event: WorkerEvent) -> Result<Heard, WorkerError> {
        if let WorkerEvent::Lost { reason, .. } = &mut event {
            mask_error(reason);
        }
        match &event {
            WorkerEvent::Renew { after, .. } | WorkerEvent::Lost { after, .. } => {
                if *after >= self.next_id {
                    return Err(self.unasked(*after));
                }
                let after = self.stamp(*after);
                Ok(Heard::Event { event, after })
            }
            WorkerEvent::Queued { id }
            | WorkerEvent::Woken { id }
            | WorkerEvent::Point { id, .. } => match self.pending.get(id).and_then(|a| a.slot) {
                Some(slot) => {
                    if matches!(event, WorkerEvent::Point { .. }) {
                        self.suspended.push(*id);
                    }
                    Ok(Heard::Of { event, slot })
                }
                None if self.abandoned.contains(id) => Ok(Heard::Late),
                None => Err(self.unasked(*id)),
            },
        }
    }

    /// Returns a request's stamp, or the start of the run if the request is too old to be kept.
    fn stamp(&self, id: u64) -> Stamp {
        let first = self.next_id - self.stamps.len() as u64;
        id.checked_sub(first)
            .and_then(|n| self.stamps.get(n as usize))
            .copied()
            .unwrap_or_default()
    }

    fn unasked(&self, id: u64) -> WorkerError {
        let (worker, line, text) = (self.worker, self.lines, shown(self.link.last_line()));
        if id >= self.first_id && id < self.next_id {
            WorkerError::Twice {
                worker,
                line,
                id,
                text,
            }
        } else {
            WorkerError::NotAsked {
                worker,
                line,
                id,
                text,
            }
        }
    }

    fn rubbish(&self, why: String) -> WorkerError {
        let (worker, line, text) = (self.worker, self.lines, shown(self.link.last_line()));
        WorkerError::Rubbish {
            worker,
            line,
            why: passwords::mask(&why),
            text,
        }
    }
}

fn mask_names(hello: &mut Hello) {
    hello.name = passwords::mask(&hello.name).into();
    if let Some(store) = &mut hello.store {
        store.name = passwords::mask(&store.name);
    }
}

/// Masks the secrets in a worker's error, and only then shortens it.
fn mask_error(error: &mut Arc<str>) {
    // Verdicts depend on the name of a refusal, which a password could equal.
    let name = error.split(':').next().unwrap_or_default();
    let is_refusal = Refusal::ALL.iter().any(|refusal| refusal.name() == name);
    let (name, details) = error.split_at(if is_refusal { name.len() } else { 0 });
    if details.is_empty() {
        return;
    }

    let details = if error.len() >= POSSIBLY_CUT {
        passwords::mask_cut(details)
    } else {
        passwords::mask(details)
    };
    *error = format!("{name}{}", clip(&details, LONGEST_ERROR)).into();
}
