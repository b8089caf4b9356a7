//! The state machine of one client, which runs lock cycles one operation at a time.

use std::sync::Arc;

use fencepost_history::Refusal;
use fencepost_systems::scenario::Workload;
use fencepost_workloads::protocol::{Acquire, Add, Answer, Hold, Item, Mode, Op, Write};

use super::throughput::Outcome;

/// The kind of cycles that a client runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Role {
    /// Runs the cycles of the background load, as they arrive.
    #[default]
    Load,
    /// Runs one cycle after another on the `[story]` lock.
    Story,
    /// Holds one lock for as long as it can, so that renewals continue through every fault.
    Keeper,
    /// Tries to acquire the lock of each other worker's [`Role::Keeper`] in turn, without waiting.
    Prober,
    /// Does what a situation or the audit tells it to.
    Scripted,
}

impl Role {
    /// Whether statistics and the fault targets `holder` and `waiter` include such a client.
    pub(crate) fn is_counted(self) -> bool {
        matches!(self, Role::Load | Role::Story)
    }
}

/// The client's position in its cycle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Step {
    Idle,
    Acquiring,
    Reading,
    /// The client holds the lock, and simulates work until its timer expires.
    Working,
    Writing,
    Releasing,
    /// The client is repeating an earlier release.
    ReleasingAgain,
    /// The client is waiting for the response to an operation that a script chose.
    Scripted,
    /// The client is inactive: its worker is not running or cannot host it, or its call hangs.
    #[default]
    Parked,
}

/// What a cycle does while it holds the lock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Job {
    #[default]
    Update,
    /// Reads the value, and writes one only if the store has none yet.
    Once,
    Add,
    /// Reads and works, but does not write, because the lock is shared.
    Look,
    Nothing,
}

impl Job {
    /// Chooses what a cycle does. In a mixed workload, the random `coin` picks `Add` or `Update`.
    pub(crate) fn of(workload: Workload, mode: Mode, coin: bool) -> Job {
        match workload {
            Workload::Lock => Job::Nothing,
            _ if mode == Mode::Shared => Job::Look,
            Workload::Register => Job::Update,
            Workload::Jobs => Job::Once,
            Workload::Set => Job::Add,
            Workload::Mixed if coin => Job::Add,
            Workload::Mixed => Job::Update,
        }
    }
}

/// Whether an election candidate or a [`Role::Keeper`] should go on holding its lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Term {
    /// The client repeats its job for as long as it holds the lock.
    Open,
    /// The client has lost the lock or the load has ended, so its next step is to release.
    Over,
}

/// The arguments of a cycle's acquires.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ask {
    pub mode: Mode,
    pub ttl_ms: Option<u64>,
    pub wait_ms: u64,
    pub permits: Option<u32>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Slot {
    pub worker: usize,
    pub client: u32,
    pub role: Role,
    /// The client's process id in the history. It changes after every unknown outcome.
    pub process: u64,
    pub step: Step,
    /// The lock of the client's current operation.
    pub key: Arc<str>,
    pub ask: Ask,
    /// The locks that this cycle has yet to acquire, in reverse order.
    pub more: Vec<Arc<str>>,
    pub job: Job,
    /// How long this cycle works between its read and its write, in nanoseconds.
    pub work: i64,
    /// When the cycle was meant to start.
    pub cycle_start: i64,
    /// When the cycle really started, which is later if no client was idle.
    pub cycle_sent: i64,
    /// The time from which the pending operation's latency counts.
    pub op_start: i64,
    /// The grants that the client holds, oldest first.
    pub held: Vec<Hold>,
    /// The grant that the client released last.
    pub released: Option<Hold>,
    /// Whether the client repeats its last release before its next cycle of the load.
    pub again: bool,
    /// The value that the client last read or wrote.
    pub read: Option<Item>,
    /// How many more times the client works and writes under this grant.
    pub more_writes: u32,
    /// Whether to go on holding the lock. Only a [`Role::Keeper`] or an election candidate has
    /// one.
    pub term: Option<Term>,
    /// How many locks the client has tried as a [`Role::Prober`].
    pub probes: usize,
    /// How the service and the store have treated this cycle so far.
    pub outcome: Outcome,
    /// Whether every acquire and release of this cycle has succeeded so far.
    whole: bool,
}

/// What a client does next.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Next {
    Ask(Op),
    /// Work, and then call [`Slot::worked`].
    Work,
    /// The cycle is over. `whole` is false if one of its acquires or releases did not succeed.
    Over {
        whole: bool,
    },
    /// The client has repeated its last release, and now waits for its next cycle.
    Rest,
}

impl Slot {
    /// Creates an inactive client, whose worker has not started yet.
    pub(crate) fn parked(worker: usize, client: u32, role: Role, key: Arc<str>) -> Self {
        Slot {
            worker,
            client,
            role,
            step: Step::Parked,
            key,
            job: Job::Update,
            whole: true,
            ..Slot::default()
        }
    }

    /// The time for which the load scheduled this operation. Only acquires are scheduled.
    pub(crate) fn due(&self, op: &Op) -> Option<i64> {
        (self.role == Role::Load && matches!(op, Op::Acquire(_))).then_some(self.cycle_start)
    }

    /// Begins a cycle, and returns its first acquire.
    pub(crate) fn begin(&mut self, ask: Ask) -> Op {
        self.ask = ask;
        self.held.clear();
        self.read = None;
        self.whole = true;
        self.outcome = Outcome::Granted;
        self.acquire()
    }

    fn acquire(&mut self) -> Op {
        self.step = Step::Acquiring;
        Op::Acquire(Acquire {
            client: self.client,
            key: self.key.clone(),
            mode: self.ask.mode,
            ttl_ms: self.ask.ttl_ms,
            wait_ms: self.ask.wait_ms,
            permits: self.ask.permits,
            unattended: false,
        })
    }

    /// Handles the response to the pending operation. `fresh` is a value that no other client
    /// writes.
    pub(crate) fn answered(&mut self, answer: &Answer, fresh: i64) -> Next {
        self.note_outcome(answer);
        match (self.step, answer) {
            (Step::Acquiring, Answer::Granted(g)) => {
                self.held.push(Hold {
                    client: self.client,
                    key: self.key.clone(),
                    owner: g.owner.clone(),
                    fence: g.fence,
                });
                match self.more.pop() {
                    Some(key) => {
                        self.key = key;
                        Next::Ask(self.acquire())
                    }
                    None => self.under_grant(fresh),
                }
            }
            (Step::Acquiring, _) => {
                self.whole = false;
                self.release()
            }
            (Step::Reading | Step::Writing, _) if self.term.is_some() => self.lead(answer, fresh),
            (Step::Reading, Answer::Value(Some(_))) if self.job == Job::Once => self.release(),
            (Step::Reading, Answer::Value(item)) => {
                self.read = item.clone();
                self.begin_work(fresh)
            }
            (Step::Writing, Answer::Done) if self.more_writes > 0 => {
                self.more_writes -= 1;
                self.begin_work(fresh)
            }
            (Step::Reading | Step::Writing, _) => self.release(),
            (Step::Releasing, answer) => {
                let given_back = matches!(answer, Answer::Released { .. });
                self.released = self.held.pop().filter(|_| given_back);
                self.whole &= given_back;
                self.release()
            }
            (Step::ReleasingAgain | Step::Scripted, _) => {
                self.step = Step::Idle;
                Next::Rest
            }
            _ => {
                self.whole = false;
                self.over()
            }
        }
    }

    /// A client that gives up at its own deadline was still served, and so was one whose release
    /// fails.
    fn note_outcome(&mut self, answer: &Answer) {
        let (Answer::Fail(why) | Answer::Info(why)) = answer else {
            return;
        };
        self.outcome = match self.step {
            Step::Acquiring if Refusal::Busy.is(why) => Outcome::Busy,
            Step::Reading | Step::Writing if Refusal::StaleFence.is(why) => Outcome::Rejected,
            Step::Reading | Step::Writing if Refusal::ALL.iter().any(|known| known.is(why)) => {
                return;
            }
            Step::Acquiring | Step::Reading | Step::Writing => Outcome::Error,
            _ => return,
        };
    }

    /// The next step of an elected leader, which reads, works and writes until its library ends its
    /// term. A refusal by the store does not stop it, because that would hide how long a stale
    /// leader continues.
    fn lead(&mut self, answer: &Answer, fresh: i64) -> Next {
        match (self.step, answer) {
            _ if self.term == Some(Term::Over) => self.release(),
            (_, Answer::Fail(why)) if Refusal::Deadline.is(why) => self.release(),
            (Step::Reading, Answer::Value(item)) => {
                self.read = item.clone();
                self.begin_work(fresh)
            }
            // It has no value to update, so it reads again after its work.
            (Step::Reading, _) => {
                self.job = Job::Look;
                self.begin_work(fresh)
            }
            _ => self.under_grant(fresh),
        }
    }

    fn begin_work(&mut self, fresh: i64) -> Next {
        self.step = Step::Working;
        if self.work > 0 {
            Next::Work
        } else {
            self.worked(fresh)
        }
    }

    fn under_grant(&mut self, fresh: i64) -> Next {
        let Some(hold) = self.held.last().cloned() else {
            return self.over();
        };
        match self.job {
            Job::Update | Job::Once => {
                self.step = Step::Reading;
                Next::Ask(Op::Read(hold))
            }
            // Readers may arrive in any order, so a store that compared their tokens would refuse
            // some.
            Job::Look => {
                self.step = Step::Reading;
                Next::Ask(Op::Read(Hold {
                    fence: None,
                    ..hold
                }))
            }
            Job::Add => {
                self.step = Step::Writing;
                let work_ms = u64::try_from(self.work / 1_000_000).unwrap_or(0);
                Next::Ask(Op::Add(Add {
                    hold,
                    element: Item::Int(fresh),
                    work_ms,
                    stop_at: None,
                }))
            }
            // A cycle without a store operation still holds the lock for its work time.
            Job::Nothing if self.work > 0 => {
                self.step = Step::Working;
                Next::Work
            }
            Job::Nothing => self.release(),
        }
    }

    /// Ends the work period. An update then writes `fresh` over the value that it read.
    pub(crate) fn worked(&mut self, fresh: i64) -> Next {
        match (self.term, self.job) {
            (Some(Term::Over), _) | (None, Job::Nothing | Job::Look) => return self.release(),
            (Some(Term::Open), Job::Nothing) => return Next::Work,
            (Some(Term::Open), Job::Look) => {
                self.job = Job::Update;
                return self.under_grant(fresh);
            }
            _ => {}
        }
        let Some(hold) = self.held.last().cloned() else {
            return self.over();
        };
        self.step = Step::Writing;
        Next::Ask(Op::Write(Write {
            hold,
            value: Item::Int(fresh),
            prev: self.read.replace(Item::Int(fresh)),
            name: None,
            stop_at: None,
        }))
    }

    /// Releases the lock that was acquired last. The cycle is over once none is left.
    fn release(&mut self) -> Next {
        let Some(hold) = self.held.last().cloned() else {
            return self.over();
        };
        self.step = Step::Releasing;
        self.key = hold.key.clone();
        Next::Ask(Op::Release(hold))
    }

    /// Repeats the last release, if that release succeeded and has not been repeated yet.
    pub(crate) fn again(&mut self) -> Option<Op> {
        let old = self.released.take()?;
        self.step = Step::ReleasingAgain;
        self.key = old.key.clone();
        Some(Op::Release(old))
    }

    /// Forgets the client's grants and planned acquires.
    pub(crate) fn drop_all(&mut self) {
        self.held.clear();
        self.released = None;
        self.more.clear();
    }

    fn over(&mut self) -> Next {
        self.step = Step::Idle;
        self.held.clear();
        self.more.clear();
        Next::Over { whole: self.whole }
    }

    /// The owner id of the client's most recent grant.
    pub(crate) fn owner(&self) -> Option<Arc<str>> {
        self.held.last().map(|h| h.owner.clone())
    }
}

#[cfg(test)]
#[path = "slot_tests.rs"]
mod tests;
