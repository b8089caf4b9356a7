//! Defines the `Process` trait, through which a test case controls a worker process, and the
//! reports that a worker sends back. `worker.rs` implements it for real workers, and `fake.rs` for
//! unit tests.
//!
//! A worker runs several lock clients. It is pinged regularly, and responds with the locks that it
//! *claims* to hold.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use fencepost_nemesis::Proc;
use fencepost_proxy::Proxy;
use fencepost_testbed::worker::stack::Stack;
use fencepost_workloads::protocol::{Answer, Claim, Op, WorkerEvent};
use tokio::sync::mpsc::UnboundedSender;

/// The handle of one call to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Call(pub(crate) usize);

/// The time on tokio's clock, which a test can pause.
pub(crate) fn now() -> Instant {
    tokio::time::Instant::now().into_std()
}

/// A message from a worker to a case: a response, an event, or the worker's exit.
pub(crate) enum Report {
    /// The response to a call. `after` is a lower bound on when the successful attempt was sent.
    Answer {
        call: Call,
        answer: Answer,
        after: Option<Instant>,
    },
    /// An event about an open call.
    Progress { call: Call, event: WorkerEvent },
    /// A renewal or a lost lock. It happened after the time `after`, and the worker had not yet
    /// reported it at the time `output_empty`.
    Grant {
        event: WorkerEvent,
        after: Instant,
        output_empty: Option<Instant>,
    },
    /// The locks that the worker claims to hold, in response to the ping sent at `pinged`.
    Claims { claims: Vec<Claim>, pinged: Instant },
    /// The worker has ended. `failure` explains why, unless it was killed on purpose.
    Exit {
        /// A phrase such as "closed its output".
        how: String,
        failure: Option<String>,
        /// The last lines of its log, if it exited by itself and was not killed by the harness.
        crash: Option<Vec<String>>,
    },
}

/// A report with the number of its worker, and the time at which it was read.
pub(crate) type Envelope = (usize, Instant, Report);

/// Where a worker sends the reports for one case.
#[derive(Clone)]
pub(crate) struct Subscriber {
    pub(crate) channel: UnboundedSender<Envelope>,
    /// The worker's number in the subscribing case.
    pub(crate) worker: usize,
    /// The prefix of the names of the case's locks.
    pub(crate) prefix: Arc<str>,
}

impl Subscriber {
    /// Sends a report to the case. The report is dropped if the case has ended.
    pub(crate) fn send(&self, report: Report) {
        let _ = self.channel.send((self.worker, now(), report));
    }
}

/// A worker behind its own proxy. It may serve several cases at once.
#[async_trait]
pub(crate) trait Process: Send + Sync {
    fn proxy(&self) -> &Proxy;

    /// Subscribes a case to the worker's claims and events.
    fn join(&self, subscriber: Subscriber);

    /// Whether the worker has served only one case, so that all its requests belong to that case.
    fn is_private(&self) -> bool;

    /// Sends an operation to an idle client, and returns the id of the request.
    fn call(&self, subscriber: &Subscriber, call: Call, op: Op) -> u64;

    /// Stops waiting for a request. A later response to it is ignored.
    fn abandon(&self, id: u64);

    /// Asks the worker to cancel an open acquire.
    fn cancel(&self, id: u64);

    /// Makes this client's next release end its callback with an exception.
    fn throw(&self, client: u32);

    /// Lets a write continue that the worker has stopped just before the store.
    fn go(&self, id: u64);

    /// Asks the worker now which locks it holds, instead of at the next interval.
    fn ping(&self);

    fn ping_interval(&self) -> Duration;

    /// Asks the worker for its stack traces. Returns false if it does not support that.
    fn ask_stacks(&self) -> bool;

    /// The stack traces that the worker has sent after `ask_stacks`, if they have arrived.
    fn stacks(&self) -> Option<Vec<Stack>>;

    /// Describes the worker's processes as the target of a fault. `number` is its number in the
    /// case.
    fn proc(&self, number: usize) -> Proc;

    /// Suspends the worker and all its descendants, and returns the number of processes.
    ///
    /// # Errors
    /// If the kernel does not show one of them as stopped.
    async fn pause(&self) -> Result<usize, String>;

    fn resume(&self);

    /// Kills the worker and all its descendants, and returns the number of processes.
    ///
    /// # Errors
    /// If one of them is still alive.
    async fn kill(&self) -> Result<usize, String>;
}

/// The evidence that a worker's processes are in a `state` such as "stopped".
pub(crate) fn describe_processes(count: usize, state: &str) -> String {
    match count {
        1 => format!("the worker's only process is {state}"),
        _ => format!("all {count} processes of the worker are {state}"),
    }
}
