//! `reentrant`: if the lock promises re-entrance, it must not refuse its own holder.
//!
//! A re-entrant lock can also be freed too early, before it has been released as often as it was
//! acquired. `double-holder` detects that bug.

use fencepost_history::{EventType, Refusal, RunFile};

use crate::checks::finding::{Findings, Otherwise, not_applicable, plural};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::fold::{F, Fold, Grant, Mode, Op, Stamp, What};

pub(crate) const ENTRY: Entry = Entry {
    name: "reentrant",
    about: "the holder of a re-entrant lock is refused that lock",
    new: |run| Box::new(Reentrant::new(run)),
    live: Some(|run| Box::new(Reentrant::new(run))),
};

struct Reentrant {
    promised: bool,
    findings: Findings,
    /// The number of times that a holder acquired its lock again.
    entered: u64,
}

impl Reentrant {
    fn new(run: &RunFile) -> Reentrant {
        Reentrant {
            promised: run.system.reentrant,
            findings: Findings::default(),
            entered: 0,
        }
    }

    fn answered(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let now = cx.seen.now;
        let me = cx.fold.caller(op.process);
        let mine = |g: &&Grant| {
            cx.fold.caller(g.process) == me
                && Some(g.id) != cx.seen.granted
                && g.mode == Mode::Exclusive
                && g.is_in_use_at(op.invoke)
        };
        let Some(held) = cx.fold.live_rivals(op.key, op.mode).find(mine) else {
            return;
        };
        let busy = cx.event.says(Refusal::Busy);
        match kind {
            EventType::Ok => self.entered += 1,
            EventType::Fail if busy && held.certain_at(now) => {
                self.findings
                    .add(story(op, held, now).at(now, &cx.fold.faults));
            }
            _ => {}
        }
    }
}

fn story(op: &Op, held: &Grant, now: Stamp) -> Finding {
    Finding::new(format!(
        "{} was refused the re-entrant lock {:?} while it held that lock itself",
        held.who(),
        op.name
    ))
    .granted(held)
    .tell(
        op.invoke,
        format!(
            "{} requests lock {:?} again",
            held.naming.name(op.who),
            op.name
        ),
    )
    .tell(now, "the request is refused as busy")
}

impl Check for Reentrant {
    fn event(&mut self, cx: &Cx<'_>) {
        if let What::Done(op, kind) = &cx.seen.what
            && self.promised
            && op.f == F::Acquire
        {
            self.answered(cx, op, *kind);
        }
    }

    fn certain(&self) -> u64 {
        self.findings.count
    }

    fn tell(&self, _: &Fold) -> Vec<(&'static str, Finding)> {
        self.findings.told(ENTRY.name)
    }

    fn finish(self: Box<Self>, _: &RunFile, _: &Fold) -> Answers {
        if !self.promised {
            return not_applicable("the locks are not re-entrant").into();
        }
        if self.entered + self.findings.count == 0 {
            return not_applicable("no client requested a lock that it already held").into();
        }
        let why = plural(self.entered, "lock") + " acquired again by their holders";
        self.findings
            .conclude(self.entered, Otherwise::Holds(why))
            .into()
    }
}
