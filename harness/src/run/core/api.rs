//! The types through which the rest of `fencepost run` uses its event loop (the core): the loop's
//! settings, the commands that it accepts, and its results.

use std::num::NonZeroU32;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use fencepost_nemesis::schedule::Span;
use fencepost_workloads::protocol::{Init, Mode};
use tokio::sync::oneshot;

use super::figures::Figures;
use super::poll::Waker;
use crate::record::Recorder;
use crate::record::events::Ended;
use crate::run::promised::Promised;
use crate::scenario::{Workload, longest};
use crate::worker::Link;

/// What the core needs to know of a scenario. Times in nanoseconds.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub seed: u64,
    pub workers: usize,
    pub clients: u32,
    /// How the story's lock is taken.
    pub mode: Mode,
    pub permits: Option<u32>,
    /// What is asked of locks depends on what they promise.
    pub promised: Arc<Promised>,
    /// Of the story's lock; sets the pace of pings as well.
    pub ttl: Duration,
    pub timeout: Duration,
    /// How long an operation may wait for a grant that is in jeopardy.
    pub grace: Duration,
    /// Longest time until every worker has answered `init`, and until a restarted one has.
    pub start_timeout: i64,
    pub rate: f64,
    pub locks: u32,
    pub workload: Workload,
    /// What cycles of the load are like; never none.
    pub kinds: Vec<Kind>,
    pub duration: i64,
    pub calm: i64,
    /// Longest time that a service may take to grant again once every fault is healed.
    pub recovery: i64,
    pub story: Option<StoryClients>,
    /// Whether each worker has a keeper and a prober.
    pub held: bool,
    /// Where the standard error of workers goes, for messages.
    pub log_dir: std::path::PathBuf,
}

/// A kind of cycle of the load.
#[derive(Clone, Debug)]
pub(crate) struct Kind {
    /// In proportion to the other kinds'.
    pub share: f64,
    pub mode: Mode,
    pub ttl_ms: u64,
    pub work: Span,
    pub wait: Duration,
    /// Locks held at once, and whether they are taken in the order of their numbers.
    pub holds: usize,
    pub ordered: bool,
    /// How often each is taken.
    pub takes: usize,
    /// What was released is released once more.
    pub again: bool,
}

/// Clients set aside for one lock: one of worker 0, one each of the next workers.
#[derive(Clone, Debug)]
pub(crate) struct StoryClients {
    pub lock: Arc<str>,
    pub rivals: usize,
    /// Under one grant.
    pub writes: NonZeroU32,
    pub work: Span,
    pub wait: Duration,
    pub pause: Span,
    /// What was released is released once more, before the next cycle.
    pub again: bool,
    /// A holder works until it loses the lock or the load ends.
    pub election: bool,
}

impl Settings {
    /// Longest time that any one operation may take before its worker counts as hung, in
    /// nanoseconds.
    pub(crate) fn patience(&self) -> i64 {
        let waits = self.kinds.iter().map(|k| k.wait);
        let waits = waits.chain(self.story.iter().map(|s| s.wait));
        let wait = waits.max().unwrap_or_default();
        let works = self.kinds.iter().map(|k| longest(&k.work, self.ttl));
        let work = works.max().unwrap_or_default();
        (wait + work + self.grace + self.timeout * 3 + Duration::from_secs(2)).as_nanos() as i64
    }

    /// Time in which some acquire is granted where locks work at all, in nanoseconds: one that
    /// waits does not fail.
    pub(crate) fn first_grant(&self) -> i64 {
        (self.timeout + Duration::from_secs(1)).as_nanos() as i64
    }
}

/// What others ask of the core.
pub(crate) enum Command {
    /// A worker was started (again).
    Attach {
        worker: usize,
        link: Link,
        init: Box<Init>,
    },
    /// A fault's report, to be recorded; `holds` says whether something has to be healed later.
    Report {
        report: Box<fencepost_nemesis::Report>,
        holds: bool,
        recorded: Option<oneshot::Sender<()>>,
    },
    /// Nothing holds under this id any more.
    NothingToHeal {
        id: String,
    },
    /// This worker is about to be killed by a fault.
    ExpectExit {
        worker: usize,
    },
    Exited {
        worker: usize,
        how: String,
    },
    /// A server ended, and no fault ended it.
    NodeEnded(Box<Ended>),
    /// Another server leads, or none.
    Leads(fencepost_nemesis::env::LeaderClaims),
    /// End in order, now.
    Interrupt,
    /// This entry is surely violated, and the scenario wants to end then.
    Violated(&'static str),
    /// Something that the run rests on has failed: end in order.
    Fail(String),
}

/// The way to the core.
#[derive(Clone)]
pub(crate) struct CoreHandle {
    commands: mpsc::Sender<Command>,
    waker: Waker,
}

impl CoreHandle {
    pub(super) fn new(commands: mpsc::Sender<Command>, waker: Waker) -> Self {
        CoreHandle { commands, waker }
    }

    /// Hands a command over; after the core's end it has no effect.
    pub(crate) fn tell(&self, command: Command) {
        if self.commands.send(command).is_ok() {
            self.waker.wake();
        }
    }
}

/// Why a run ends before its time.
#[derive(Default)]
pub(crate) struct Early {
    pub interrupted: bool,
    /// The violated check that ends it.
    pub stopped_by: Option<&'static str>,
    /// The first thing that went wrong with the harness or a worker.
    pub failure: Option<String>,
}

impl Early {
    pub(crate) fn any(&self) -> bool {
        self.interrupted || self.stopped_by.is_some() || self.failure.is_some()
    }

    /// The run ends in order; the first reason is the one that is told.
    pub(crate) fn fail(&mut self, why: String) {
        self.failure.get_or_insert(why);
    }
}

/// How a run ended.
pub(crate) struct Ending {
    pub recorder: Recorder,
    pub figures: Figures,
    pub early: Early,
    /// Per worker, what it called itself.
    pub names: Vec<String>,
    pub next_process: u64,
}
