//! Decides which store case starts next, and which attempt counts.
//!
//! An attempt counts only once all simpler cases that its case contains have passed, and never if
//! one of them has failed. One bug therefore fails only the simplest cases that can show it. A case
//! need not wait for the simpler ones before it starts, which would cost a lease for each of them.

use crate::store::cases::{Kind, StoreCase};

/// The selected cases that have no result yet. `A` is an attempt.
pub(super) struct Queue<A> {
    /// The cases that have not begun, in the order in which they should.
    pub waiting: Vec<StoreCase>,
    pub running: Vec<StoreCase>,
    /// The attempts that have ended, but do not count yet.
    held: Vec<(StoreCase, A)>,
    failed: Vec<StoreCase>,
    /// Whether a case was left out because a simpler one failed.
    pub has_skipped: bool,
}

impl<A> Queue<A> {
    pub(super) fn new(waiting: Vec<StoreCase>) -> Queue<A> {
        Queue {
            waiting,
            running: Vec::new(),
            held: Vec::new(),
            failed: Vec::new(),
            has_skipped: false,
        }
    }

    pub(super) fn unfinished(&self) -> impl Iterator<Item = &StoreCase> {
        let held = self.held.iter().map(|(case, _)| case);
        self.waiting.iter().chain(&self.running).chain(held)
    }

    /// Whether `case` contains a case that has failed.
    pub(super) fn is_superseded(&self, case: &StoreCase) -> bool {
        self.failed.iter().any(|failed| case.contains(failed))
    }

    /// Takes the next case that is due and can start.
    pub(super) fn start(&mut self, is_due: impl Fn(&StoreCase) -> bool) -> Option<StoreCase> {
        // The basic cases are quick, and show whether cases can run side by side at all.
        let is_basic = |case: &&StoreCase| matches!(case.kind, Kind::InTurns | Kind::TwoLocks);
        let position = self.waiting.iter().position(|case| {
            let mut basic = self.unfinished().filter(is_basic);
            is_due(case) && !basic.any(|other| case.contains(other))
        })?;

        let case = self.waiting.remove(position);
        self.running.push(case);
        Some(case)
    }

    pub(super) fn ended(&mut self, case: StoreCase, attempt: A) {
        self.running.retain(|other| *other != case);
        self.held.push((case, attempt));
    }

    /// Takes an attempt that no longer depends on another case. It counts unless its case
    /// [is superseded](Queue::is_superseded).
    pub(super) fn settle(&mut self) -> Option<(StoreCase, A)> {
        let position = self.held.iter().position(|(case, _)| {
            self.is_superseded(case) || !self.unfinished().any(|other| case.contains(other))
        })?;
        Some(self.held.remove(position))
    }

    /// Makes `case` the next one to start.
    pub(super) fn repeat(&mut self, case: StoreCase) {
        self.waiting.insert(0, case);
    }

    pub(super) fn fail(&mut self, case: StoreCase) {
        let has_larger = self.unfinished().any(|larger| larger.contains(&case));
        self.has_skipped |= has_larger;
        self.waiting.retain(|larger| !larger.contains(&case));
        self.failed.push(case);
    }

    /// Takes the attempts that will never be settled, because the test ends early.
    pub(super) fn abandon(&mut self) -> Vec<(StoreCase, A)> {
        std::mem::take(&mut self.held)
    }
}

#[cfg(test)]
mod tests {
    use fencepost_workloads::protocol::Tokens;

    use super::*;
    use crate::store::cases::{Requests, generate};

    /// A queue whose basic cases have passed, with its first case and the last that contains that.
    fn started() -> (Queue<()>, StoreCase, StoreCase) {
        let cases = generate(&Requests::new(), Tokens::Chosen, false);
        let mut queue = Queue::new(cases[2..].to_vec());
        let running = Vec::from_iter(std::iter::from_fn(|| queue.start(|_| true)));

        let larger = running.iter().rfind(|case| case.contains(&running[0]));
        (queue, running[0], *larger.expect("a larger case"))
    }

    #[test]
    fn basic_cases_run_alone() {
        let mut queue = Queue::<()>::new(generate(&Requests::new(), Tokens::Chosen, false));

        let first = queue.start(|_| true).map(|case| case.kind);

        assert_eq!(first, Some(Kind::InTurns));
        assert_eq!(queue.start(|_| true), None);
    }

    #[test]
    fn larger_case_waits_to_count() {
        let (mut queue, _, larger) = started();

        queue.ended(larger, ());

        assert_eq!(queue.settle(), None);
    }

    #[test]
    fn failure_supersedes_larger_attempt() {
        let (mut queue, simpler, larger) = started();
        queue.ended(larger, ());
        queue.ended(simpler, ());

        assert_eq!(queue.settle(), Some((simpler, ())));
        queue.fail(simpler);

        assert_eq!(queue.settle(), Some((larger, ())));
        assert!(queue.is_superseded(&larger) && queue.has_skipped);
    }
}
