//! The part of the `available` check that applies while a fault is active. A scenario sets `serves`
//! on a fault that the service should tolerate, such as the loss of one server out of three.
//!
//! Only acquires by workers that no fault affects are counted. If `serves` allows time to recover,
//! counting starts after that time. There are two requirements:
//!
//! - Almost all of these acquires must get a response, or the share of them that `serves` sets.
//! - At least one must be granted. `busy` responses excuse this only until every lease from before
//!   the fault has had time to expire.

use fencepost_history::stamp::millis;
use fencepost_history::{EventType, Refusal, RunFile, Serves};

use super::refusals::last_attempt;
use super::vacancy::allowance;
use crate::checks::finding::{Findings, plural, seconds};
use crate::checks::tally::{Tally, fails};
use crate::checks::{Cx, Finding};
use crate::fold::{F, Fault, Fold, Op, Stamp};

/// An acquire counts as unanswered if it is still open this long after its wait has ended.
const SLACK: i64 = 1_000_000_000;

/// The period from when one fault takes effect until it is healed.
struct Window {
    /// Position in [`crate::fold::Faults::all`].
    fault: usize,
    sure: Stamp,
    /// Only acquires that are invoked from this time on must be served. It is in nanoseconds.
    from: i64,
    serves: Serves,
    tally: Tally,
    granted: u64,
    /// When an acquire was last refused because the lock was held.
    busy: i64,
}

impl Window {
    fn new(fault: usize, sure: Stamp, serves: Serves) -> Window {
        Window {
            fault,
            sure,
            from: sure.time + millis(serves.within_ms),
            serves,
            tally: Tally::default(),
            granted: 0,
            busy: 0,
        }
    }

    fn covers(&self, op: &Op) -> bool {
        op.f == F::Acquire && op.invoke.index > self.sure.index && op.invoke.time >= self.from
    }

    /// Whether the service failed in this window. `lease` is the longest time for which a lock may
    /// stay taken without a live holder.
    fn fails(&self, lease: Option<i64>) -> bool {
        let t = &self.tally;
        // A new leader may restart every lease, so `busy` is valid until that lease has ended.
        let vain = lease.is_some_and(|lease| self.busy > self.from.saturating_add(lease));
        let short = match self.serves.share {
            Some(share) => ((t.asked - t.failed) as f64) < share * t.asked as f64,
            None => t.fails(),
        };
        t.asked > 0 && (short || (self.granted == 0 && (vain || t.failed == t.asked)))
    }

    fn finding(&self, i: &Fault) -> Finding {
        let demanded = match (self.serves.share, self.serves.within_ms) {
            (Some(share), _) => format!("{} % had to receive a response", share * 100.0),
            (None, 0) => "the service had to stay available".to_owned(),
            (None, ms) => format!("the service had to recover within {}", seconds(millis(ms))),
        };
        let name = format!("{} {}", i.fault, i.id);
        let while_held = format!("while {name} was active");
        let f = if self.tally.failed > 0 {
            self.tally.finding("", "acquire", &while_held)
        } else {
            let asked = plural(self.tally.asked, "acquire");
            Finding::new(format!("none of {asked} {while_held} was granted"))
        };
        let f = Finding {
            reason: format!("{}, though {demanded}", f.reason),
            ..f
        };
        let f = f.tell(self.sure, format!("{name} takes effect"));
        match i.heal {
            Some(heal) => f.tell(heal, format!("{name} is about to be healed")),
            None => f,
        }
    }
}

/// The windows of all faults in a run that set `serves`.
#[derive(Default)]
pub(crate) struct Serving {
    open: Vec<Window>,
    closed: Vec<Window>,
    /// The longest lease that was granted.
    ttl: Option<i64>,
}

impl Serving {
    /// Opens or closes the window of the fault at this position, after an event of that fault.
    pub(crate) fn fault(&mut self, fold: &Fold, position: usize, now: Stamp) {
        let fault = &fold.faults.all[position];
        let (Some(serves), Some(sure)) = (fault.serves, fault.sure) else {
            return;
        };
        if fault.heal.is_some() {
            let healed = self.open.extract_if(.., |w| w.fault == position);
            self.closed.extend(healed.map(|w| close(w, fold, now)));
        } else if sure == now && self.open.iter().all(|w| w.fault != position) {
            self.open.push(Window::new(position, sure, serves));
        }
    }

    /// Counts an acquire that has returned or failed.
    pub(crate) fn answered(&mut self, cx: &Cx<'_>, op: &Op, kind: EventType) {
        let (now, error) = (cx.seen.now, cx.event.error.as_deref());
        let granted = cx.seen.granted.and_then(|id| cx.fold.grant(id));
        self.ttl = self.ttl.max(granted.and_then(|g| g.ttl));
        for w in self.open.iter_mut().filter(|w| w.covers(op)) {
            let touched = cx
                .fold
                .faults
                .touch_worker(op.worker, op.invoke.time, now.time);
            if !touched {
                w.tally.count(op, now, fails(kind, error).then_some(error));
                w.granted += u64::from(kind == EventType::Ok);
                if error.is_some_and(|e| Refusal::Busy.is(e)) {
                    w.busy = w.busy.max(last_attempt(op, now));
                }
            }
        }
    }

    /// Closes all windows at the end of the load.
    pub(crate) fn end(&mut self, fold: &Fold, now: Stamp) {
        let open = self.open.drain(..);
        self.closed.extend(open.map(|w| close(w, fold, now)));
    }

    /// Adds the violations to `findings`. If a window had no acquires, returns the reason why the
    /// result is unknown.
    pub(crate) fn finish(
        &self,
        run: &RunFile,
        fold: &Fold,
        findings: &mut Findings,
    ) -> Option<String> {
        let lease = self.ttl.map(|ttl| allowance(run, ttl));
        let mut windows = Vec::from_iter(self.closed.iter().chain(&self.open));
        windows.sort_by_key(|w| w.sure.index);
        for w in windows.iter().filter(|w| w.fails(lease)) {
            findings.add(w.finding(&fold.faults.all[w.fault]));
        }
        let idle = windows.iter().find(|w| w.tally.asked == 0)?;
        let i = &fold.faults.all[idle.fault];
        Some(format!(
            "no unaffected client requested a lock while {} {} was active, so availability was not tested",
            i.fault, i.id
        ))
    }
}

/// Closes a window. An acquire that is still open long after its wait counts as unanswered.
fn close(mut w: Window, fold: &Fold, now: Stamp) -> Window {
    let untouched = |op: &&Op| {
        !fold
            .faults
            .touch_worker(op.worker, op.invoke.time, now.time)
    };
    let overdue = |op: &&Op| now.time > op.wait_over() + SLACK;
    let asked: Vec<&Op> = fold.open_ops().filter(|op| w.covers(op)).collect();
    for op in asked.into_iter().filter(overdue).filter(untouched) {
        w.tally.count(op, now, Some(None));
    }
    w
}
