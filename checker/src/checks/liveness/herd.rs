//! `herd`: a handoff wakes at most one waiter. A *departure* is a client that leaves a lock, either
//! as its holder or as a waiter that gives up. Each departure needs to wake at most one waiter, but
//! in a thundering herd it wakes every waiter.
//!
//! The check is violated if a lock's waiters get more wake-ups than there were departures. It
//! counts one departure for each acquire that has ended. Summed over a run, this bound is exact
//! even if the messages of different workers are reordered. The check applies only to clients that
//! report their wake-ups (`woken`), and only to exclusive locks, because one writer may wake all
//! readers.

use fencepost_history::{EventType, RunFile};
use hashbrown::HashMap;

use crate::checks::finding::{Findings, Otherwise, plural};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, KeyId, Mode, Op, Stamp, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "herd",
    about: "a handoff wakes more than one waiter",
    new: |_| Box::new(Herd::default()),
    live: None,
};

/// The maximum number of wake-ups that a finding cites.
const CITED: usize = 4;

/// Wake-ups of one lock between two of its grants.
#[derive(Clone, Default)]
struct Burst {
    count: u64,
    first: Vec<(Stamp, Option<u32>)>,
    /// The grant that ended it.
    granted: Option<Box<Grant>>,
}

#[derive(Default)]
struct Lock {
    /// The number of acquires that have ended, including those of unknown outcome.
    left: u64,
    woken: u64,
    now: Burst,
    worst: Burst,
}

#[derive(Default)]
struct Herd {
    locks: HashMap<KeyId, Lock>,
    /// Each waiter's lock, and the event at which it reported that it was queued.
    waiting: HashMap<u64, (KeyId, Stamp)>,
    /// The number of grants to waiters, how many of those had other waiters, and the most waiters
    /// at one grant.
    handed: u64,
    exercised: u64,
    most: usize,
    shared: bool,
}

impl Herd {
    fn woken(&mut self, cx: &Cx<'_>, process: u64) {
        let (Some(&(key, queued)), Some(op)) = (self.waiting.get(&process), cx.fold.open(process))
        else {
            return;
        };
        // A client that reconnects may get the same notification again.
        if cx.fold.faults.any_between(queued.time, cx.seen.now.time) {
            return;
        }
        let lock = self.locks.entry(key).or_default();
        lock.woken += 1;
        lock.now.count += 1;
        if lock.now.first.len() < CITED {
            lock.now.first.push((cx.seen.now, op.worker));
        }
    }

    fn ended(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        self.shared |= op.mode != Mode::Exclusive;
        let waited = self.waiting.remove(&op.process).is_some();
        let lock = self.locks.entry(op.key).or_default();
        lock.left += 1;
        if kind != EventType::Ok {
            return;
        }
        let mut burst = std::mem::take(&mut lock.now);
        if burst.count > lock.worst.count {
            let granted = cx.seen.granted.and_then(|id| cx.fold.grant(id));
            burst.granted = granted.map(|g| Box::new(g.clone()));
            lock.worst = burst;
        }
        if waited {
            let behind = self.waiting.values().filter(|w| w.0 == op.key).count();
            self.handed += 1;
            self.exercised += u64::from(behind > 0);
            self.most = self.most.max(behind + 1);
        }
    }

    fn findings(&self, fold: &Fold) -> Findings {
        let mut findings = Findings::default();
        let over = self.locks.iter().filter(|(_, l)| l.woken > l.left);
        for (key, lock) in over {
            let name = fold.key_name(*key);
            let mut f = Finding::new(format!(
                "the waiters for lock {name:?} received {} for only {}: one handoff woke up to {}",
                plural(lock.woken, "wake-up"),
                plural(lock.left, "acquire"),
                lock.worst.count
            ));
            for (at, worker) in &lock.worst.first {
                let who = worker.map_or("a waiter".to_owned(), |w| format!("worker {w}"));
                f = f.tell(*at, format!("{who} is woken for lock {name:?}"));
            }
            if let Some(g) = &lock.worst.granted {
                f = f.granted(g);
            }
            findings.add(f);
        }
        findings
    }
}

impl Check for Herd {
    fn event(&mut self, cx: &Cx<'_>) {
        match &cx.seen.what {
            What::Queued(p) => {
                if let Some(op) = cx.fold.open(*p)
                    && op.f == F::Acquire
                {
                    self.waiting.entry(*p).or_insert((op.key, cx.seen.now));
                }
            }
            What::Woken(p) => self.woken(cx, *p),
            What::Done(op, kind) if op.f == F::Acquire => self.ended(cx, op, *kind),
            _ => {}
        }
    }

    fn finish(self: Box<Self>, _: &RunFile, fold: &Fold) -> Answers {
        let woken: u64 = self.locks.values().map(|l| l.woken).sum();
        let otherwise = if self.shared {
            Otherwise::Unknown("not applicable: a shared lock may wake several waiters".into())
        } else if woken == 0 {
            Otherwise::Unknown("no client reports its wake-ups".into())
        } else if self.exercised == 0 {
            Otherwise::Unknown("no client was granted the lock while another was waiting".into())
        } else {
            Otherwise::Holds(format!(
                "{} for {} to waiters ({:.2} each), with up to {} in the queue",
                plural(woken, "wake-up"),
                plural(self.handed, "hand-over"),
                woken as f64 / self.handed as f64,
                self.most
            ))
        };
        let findings = match self.shared {
            true => Findings::default(),
            false => self.findings(fold),
        };
        let result = findings.conclude(self.exercised, otherwise);
        result.into()
    }
}
