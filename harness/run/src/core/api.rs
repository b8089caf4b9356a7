//! The types through which the rest of `fencepost run` uses its event loop (the core): the loop's
//! settings, the commands that it accepts, and its results.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use fencepost_nemesis::schedule::Span;
use fencepost_systems::scenario::situation::Situation;
use fencepost_systems::scenario::{Workload, longest};
use fencepost_testbed::record::Recorder;
use fencepost_testbed::record::events::Ended;
use fencepost_testbed::worker::Link;
use fencepost_workloads::protocol::{Init, Mode};
use tokio::sync::oneshot;

use super::figures::Figures;
use super::poll::Waker;
use crate::promised::Promised;

/// The scenario settings that the event loop (the core) needs. Integer times are in nanoseconds.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub seed: u64,
    pub workers: usize,
    pub clients: u32,
    /// The mode in which the `[story]` lock is acquired.
    pub mode: Mode,
    pub permits: Option<u32>,
    /// The permits of each lock that a situation uses as a semaphore.
    pub semaphores: BTreeMap<String, u32>,
    /// The longest time for which an acquire of a situation may wait.
    pub scripted_wait: Duration,
    /// The guarantees that the lock declares, which decide what the load requests, such as a
    /// lease.
    pub promised: Arc<Promised>,
    /// The lease of the `[story]` lock. It also sets the interval between pings.
    pub ttl: Duration,
    pub timeout: Duration,
    /// How long an operation may wait while the client is unsure whether its grant is still valid.
    pub grace: Duration,
    /// The timeout for a worker's response to `init`, at the start and after a restart.
    pub start_timeout: i64,
    pub rate: f64,
    pub locks: u32,
    pub workload: Workload,
    /// The kinds of cycle in the load. There is at least one.
    pub kinds: Vec<Kind>,
    pub duration: i64,
    pub calm: i64,
    /// The time within which the service must grant a lock again after all faults are healed.
    pub recovery: i64,
    pub story: Option<StoryClients>,
    /// Whether each worker has two extra clients (`load.held`): one that keeps a lock throughout
    /// the run, and one that tries to acquire the locks that the other workers keep.
    pub held: bool,
    /// Whether the run has a warm-up and an audit.
    pub audited: bool,
    pub situations: Vec<Situation>,
    /// How many clients each worker keeps for the situations and the audit.
    pub scripted: Vec<u32>,
    /// A dead holder's lock must be free within this multiple of its lease.
    pub freed_factor: f64,
    /// Whether the faults take turns, in which case the rate is measured between them.
    pub takes_turns: bool,
    /// The folder with the workers' logs, for use in messages.
    pub log_dir: std::path::PathBuf,
}

/// One kind of acquire-release cycle in the background load.
#[derive(Clone, Debug)]
pub(crate) struct Kind {
    /// The frequency of this kind, relative to the other kinds.
    pub share: f64,
    pub mode: Mode,
    pub ttl_ms: u64,
    pub work: Span,
    pub wait: Duration,
    /// How many different locks a cycle holds at once.
    pub holds: usize,
    /// Whether the locks of a cycle are acquired in numerical order.
    pub ordered: bool,
    /// How many times a cycle acquires each of its locks. More than 1 needs a re-entrant lock.
    pub takes: usize,
    /// Whether the client sends its last release a second time, before its next cycle.
    pub again: bool,
}

/// The clients that compete for the `[story]` lock: one in worker 0, and one in each of the next
/// `rivals` workers.
#[derive(Clone, Debug)]
pub(crate) struct StoryClients {
    pub lock: Arc<str>,
    pub rivals: usize,
    /// How many times a client writes to the store each time it holds the lock.
    pub writes: NonZeroU32,
    pub work: Span,
    pub wait: Duration,
    pub pause: Span,
    /// Whether a client sends its last release a second time, before its next cycle.
    pub again: bool,
    /// Whether a holder keeps working until it loses the lock or the load ends.
    pub election: bool,
}

impl Settings {
    /// How long an operation may take before its worker counts as hung, in nanoseconds.
    pub(crate) fn patience(&self) -> i64 {
        let waits = self.kinds.iter().map(|k| k.wait);
        let waits = waits.chain(self.story.iter().map(|s| s.wait));
        let wait = waits.fold(self.scripted_wait, Duration::max);
        let works = self.kinds.iter().map(|k| longest(&k.work, self.ttl));
        let work = works.max().unwrap_or_default();
        (wait + work + self.grace + self.timeout * 3 + Duration::from_secs(2)).as_nanos() as i64
    }

    /// The time within which a working service must grant its first lock, in nanoseconds. Until
    /// then, a waiting acquire has not failed.
    pub(crate) fn first_grant(&self) -> i64 {
        (self.timeout + Duration::from_secs(1)).as_nanos() as i64
    }
}

/// A command from another task to the run's event loop (the core).
pub(crate) enum Command {
    /// A worker was started or restarted.
    Attach {
        worker: usize,
        link: Link,
        init: Box<Init>,
    },
    /// Record a report about a fault. `holds` is true if the fault is active and needs healing.
    Report {
        report: Box<fencepost_nemesis::Report>,
        holds: bool,
        recorded: Option<oneshot::Sender<()>>,
    },
    /// The fault with this id is no longer active.
    NothingToHeal {
        id: String,
    },
    /// The relay holds back a response to a write, so that its worker can be paused there.
    StoreResponseHeld,
    /// This worker is about to be killed by a fault.
    ExpectExit {
        worker: usize,
    },
    Exited {
        worker: usize,
        how: String,
    },
    /// A server exited, and no fault caused that.
    NodeEnded(Box<Ended>),
    /// Every server has exited by itself, and no fault restarts such a server.
    NoServerLeft,
    /// The set of servers that claim to lead has changed.
    Leads(fencepost_nemesis::env::LeaderClaims),
    /// Shut down cleanly, starting now.
    Interrupt,
    /// This check is provably violated, and the scenario sets `fail_fast`.
    Violated(&'static str),
    /// Something that the run depends on has failed, so shut down cleanly.
    Fail(String),
}

#[derive(Clone)]
pub(crate) struct CoreHandle {
    commands: mpsc::Sender<Command>,
    waker: Waker,
}

impl CoreHandle {
    pub(super) fn new(commands: mpsc::Sender<Command>, waker: Waker) -> Self {
        CoreHandle { commands, waker }
    }

    /// Sends a command to the event loop. It has no effect if the loop has ended.
    pub(crate) fn tell(&self, command: Command) {
        if self.commands.send(command).is_ok() {
            self.waker.wake();
        }
    }
}

/// The reasons, if any, for which a run ends early.
#[derive(Default)]
pub(crate) struct Early {
    pub interrupted: bool,
    /// The violated check that ends the run.
    pub stopped_by: Option<&'static str>,
    /// The first thing that went wrong with the harness or a worker.
    pub failure: Option<String>,
}

impl Early {
    pub(crate) fn any(&self) -> bool {
        self.interrupted || self.stopped_by.is_some() || self.failure.is_some()
    }

    /// Ends the run cleanly as a failure. Only the first reason is reported.
    pub(crate) fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }
}

/// How a run ended.
pub(crate) struct Ending {
    pub recorder: Recorder,
    pub figures: Figures,
    pub early: Early,
    /// The name that each worker reported for itself.
    pub names: Vec<String>,
    pub next_process: u64,
}
