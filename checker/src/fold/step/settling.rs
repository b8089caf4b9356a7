//! Finds the moment at which the history shows the service working normally again after a fault.
//! From then on, the fault is no suspect for a violation (docs/guides/results.md).

use fencepost_history::body::Body;
use fencepost_history::{Event, EventType, F, Refusal, names};

use crate::fold::{Faults, Fold, Seen, What};

/// For how long the service must work normally, in nanoseconds. The controller polls for the
/// leader, and needs about this long to notice a second one.
const NORMAL_FOR: i64 = 1_000_000_000;

impl Fold {
    /// Sets [`Fault::recovered`](crate::fold::Fault::recovered) where this event makes it due.
    pub(super) fn settle(&mut self, event: &Event, seen: &Seen) {
        let (now, faults) = (seen.now, &mut self.faults);
        if let What::Fault(Some(position)) = seen.what
            && faults.all[position].end == Some(now)
        {
            if faults.settling.is_empty() {
                self.normal_since = None;
            }
            faults.settling.push(position);
        }
        if faults.settling.is_empty() {
            return;
        }

        let Some(is_served) = outcome(event, seen, faults) else {
            return;
        };
        if !is_served || self.leaders.were_several(now) {
            self.normal_since = None;
            return;
        }

        let normal_since = *self.normal_since.get_or_insert(now.time);
        let has_recovered = |position: &usize| {
            let end = faults.all[*position].end;
            let since = end.map_or(now.time, |end| end.time.max(normal_since));
            now.time.saturating_sub(since) >= NORMAL_FOR
        };
        // The faults are in the order in which they ended.
        let recovered = faults.settling.partition_point(has_recovered);
        for position in faults.settling.drain(..recovered) {
            faults.all[position].recovered = Some(now);
        }
    }
}

/// Whether the service served a request, if the event shows that. The failure of a worker that has
/// a fault of its own shows nothing about the service.
fn outcome(event: &Event, seen: &Seen, faults: &Faults) -> Option<bool> {
    let (op, kind) = match (&seen.what, &seen.said) {
        (What::Done(op, kind), _) if matches!(op.f, F::Acquire | F::Renew | F::Release) => {
            (op, *kind)
        }
        (_, Body::OwnRenewal { ok: Some(true), .. }) => return Some(true),
        _ => return None,
    };

    if kind == EventType::Ok || event.says(Refusal::Busy) || event.says(Refusal::NotHeld) {
        return Some(true);
    }
    let is_own_failure = names::worker_gone(event.error.as_deref())
        || faults.touch_worker(op.worker, op.invoke.time, seen.now.time);
    (!is_own_failure).then_some(false)
}
