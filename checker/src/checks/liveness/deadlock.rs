//! `deadlock`: clients wait in a cycle, each holding a lock that the next one needs. None can
//! proceed until a wait times out or a lease expires.
//!
//! The cycle closes when the last client sends its acquire. It is proven only when one of these
//! acquires returns, either refused after its whole wait or granted because a hold expired. No
//! fault may have affected the clients until then.

use fencepost_history::{EventType, Refusal, RunFile};
use hashbrown::{HashMap, HashSet};

use crate::checks::finding::{Findings, Otherwise, not_applicable, plural};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, GrantId, Mode, Naming, Op, Stamp, What, push_pruned};

pub(crate) const ENTRY: Entry = Entry {
    name: "deadlock",
    about: "clients each hold a lock and wait for one that another holds",
    new: |_| Box::new(Deadlock::default()),
    live: Some(|_| Box::new(Deadlock::default())),
};

/// One client in a cycle, with the lock that it holds and the acquire in which it waits.
struct Link {
    holds: Grant,
    waits: Op,
}

struct Circle {
    closed: Stamp,
    links: Vec<Link>,
}

#[derive(Default)]
struct Deadlock {
    findings: Findings,
    /// What each client holds, and some grants that it no longer holds.
    held: HashMap<u64, Vec<GrantId>, foldhash::fast::FixedState>,
    /// The open acquire of each client that holds something.
    waiting: HashMap<u64, u64, foldhash::fast::FixedState>,
    open: Vec<Circle>,
    /// Acquires by clients that held another lock.
    exercised: u64,
}

impl Deadlock {
    fn granted(&mut self, fold: &Fold, g: &Grant) {
        let held = self.held.entry(fold.caller(g.process)).or_default();
        push_pruned(held, g.id, |id| {
            fold.grant(id).is_some_and(|old| old.is_in_use_at(g.ok))
        });
    }

    fn asked(&mut self, fold: &Fold, op: &Op, now: Stamp) {
        let me = fold.caller(op.process);
        let Some(held) = self.held.get(&me).filter(|_| op.wait_ms > 0.0) else {
            return;
        };
        let grants = || held.iter().rev().filter_map(|id| fold.grant(*id));
        let in_use = || grants().filter(|g| g.is_in_use_at(now));
        if in_use().all(|g| g.key == op.key) {
            return;
        }
        self.exercised += 1;
        self.waiting.insert(me, op.process);

        // A cycle needs a client that waits for one of these locks. That is the cheaper question
        // unless this client holds more locks than there are waiters.
        if held.len() < self.waiting.len() && !in_use().any(|g| fold.is_requested(g.key)) {
            return;
        }
        if let Some(links) = self.cycle(fold, op, now) {
            self.open.push(Circle { closed: now, links });
        }
    }

    /// The cycle of waits that `op` closes. The search is depth-first, and visits each client once.
    fn cycle(&self, fold: &Fold, op: &Op, now: Stamp) -> Option<Vec<Link>> {
        let mut visited = HashSet::new();
        let mut path = Vec::new();
        let mut untried = vec![self.blockers(fold, op, now)];

        while let Some(blockers) = untried.last_mut() {
            let Some((holds, waits)) = blockers.next() else {
                untried.pop();
                path.pop();
                continue;
            };
            if !visited.insert(waits.process) {
                continue;
            }
            path.push((holds, waits));
            if waits.process == op.process {
                let link = |(holds, waits): (&Grant, &Op)| Link {
                    holds: holds.clone(),
                    waits: waits.clone(),
                };
                return Some(path.into_iter().map(link).collect());
            }
            untried.push(self.blockers(fold, waits, now));
        }
        None
    }

    /// The grants that block `op` and whose holders are waiting too, each with its holder's
    /// acquire.
    fn blockers<'a>(
        &'a self,
        fold: &'a Fold,
        op: &'a Op,
        now: Stamp,
    ) -> impl Iterator<Item = (&'a Grant, &'a Op)> {
        let blocks = move |g: &&Grant| {
            g.is_in_use_at(now)
                && op.mode != Mode::Semaphore
                && !(op.mode == Mode::Shared && g.mode == Mode::Shared)
                && fold.caller(g.process) != fold.caller(op.process)
        };
        let with_acquire = move |g: &'a Grant| {
            let waits = fold.open(*self.waiting.get(&fold.caller(g.process))?)?;
            (waits.f == F::Acquire && waits.wait_over() > now.time).then_some((g, waits))
        };
        (fold.live_rivals(op.key, op.mode).filter(blocks)).filter_map(with_acquire)
    }

    /// Handles the response to an acquire, which ends every cycle that it was in. Those cycles were
    /// deadlocks if it had been blocked until now.
    fn answered(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let busy = cx.event.says(Refusal::Busy);
        let now = cx.seen.now;
        // A lock that avoids deadlocks refuses at once. One that polls may give up shortly before
        // its wait is over, so half the wait is enough.
        let waited = kind == EventType::Ok || (busy && now.time - op.invoke.time >= op.wait() / 2);
        let part = |c: &mut Circle| c.links.iter().any(|l| l.waits.process == op.process);
        for circle in self.open.extract_if(.., part) {
            if waited && !cx.fold.faults.any_between(circle.closed.time, now.time) {
                self.findings
                    .add(story(cx.fold.naming, &circle, op, now).at(now, &cx.fold.faults));
            }
        }
    }
}

fn story(naming: Naming, circle: &Circle, op: &Op, now: Stamp) -> Finding {
    let words = |l: &Link| {
        format!(
            "{} holds lock {:?} and waits for lock {:?}",
            l.holds.who(),
            l.holds.name,
            l.waits.name
        )
    };
    let all: Vec<String> = circle.links.iter().map(words).collect();
    let mut f = Finding::new(format!("{}; none can proceed", all.join("; ")));
    for l in &circle.links {
        f = f.granted(&l.holds);
        let asks = format!(
            "{} requests lock {:?}",
            naming.name(l.waits.who),
            l.waits.name
        );
        f = f.tell(l.waits.invoke, asks);
    }
    f.tell(
        now,
        format!(
            "{} stops waiting for lock {:?}",
            naming.name(op.who),
            op.name
        ),
    )
}

impl Check for Deadlock {
    fn event(&mut self, cx: &Cx<'_>) {
        match &cx.seen.what {
            What::Invoked(p) => {
                if let Some(op) = cx.fold.open(*p).filter(|op| op.f == F::Acquire) {
                    self.asked(cx.fold, op, cx.seen.now);
                }
            }
            What::Done(op, kind) if op.f == F::Acquire => {
                self.waiting.remove(&cx.fold.caller(op.process));
                if !self.open.is_empty() {
                    self.answered(cx, op, *kind);
                }
                if let Some(g) = cx.seen.granted.and_then(|id| cx.fold.grant(id)) {
                    self.granted(cx.fold, g);
                }
            }
            // This spares a look at the grant later, when it is no longer in the processor's cache.
            What::Done(op, _) if op.f == F::Release => {
                if let Some(held) = self.held.get_mut(&cx.fold.caller(op.process)) {
                    let has_ended = |id| cx.fold.grant(id).is_none_or(|g| g.end.is_some());
                    while held.pop_if(|id| has_ended(*id)).is_some() {}
                }
            }
            _ => {}
        }
    }

    fn certain(&self) -> u64 {
        self.findings.count
    }

    fn tell(&self, _: &Fold) -> Vec<(&'static str, Finding)> {
        self.findings.told(ENTRY.name)
    }

    fn finish(self: Box<Self>, _: &RunFile, _: &Fold) -> Answers {
        if self.exercised == 0 {
            return not_applicable("no client waited for a lock while it held another").into();
        }
        let why = plural(self.exercised, "acquire")
            + " by a holder of another lock, and no cycle of waits";
        self.findings
            .conclude(self.exercised, Otherwise::Holds(why))
            .into()
    }
}
