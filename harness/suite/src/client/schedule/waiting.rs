//! Keeps the test cases that are waiting to run, in order of priority. All first attempts come
//! before any retry.

use crate::client::cases::Case;
use crate::lock::Lock;
use crate::workers::proof::Round;

/// A case that is waiting for an attempt.
pub(super) struct Entry {
    pub case: Case,
    /// `Round::First` for a first attempt, and a later round for a retry.
    pub round: Round,
    /// Whether the case kills the process of the client under test or skews its clock, so that no
    /// later case can reuse that process.
    pub ends_process: bool,
    /// A case with a lower number starts first.
    priority: u8,
}

impl Entry {
    /// A sort key that puts all first attempts before any retry, and then sorts by priority.
    fn rank(&self) -> (bool, u8) {
        (self.round != Round::First, self.priority)
    }
}

/// The waiting cases, sorted by [`Entry::rank`].
#[derive(Default)]
pub(super) struct Waiting(Vec<Entry>);

impl Waiting {
    /// Inserts a case behind all those that are at least as urgent.
    pub(super) fn push(&mut self, case: Case, round: Round, lock: &Lock) {
        let ends_process = case.ends_process(lock);
        let entry = Entry {
            ends_process,
            priority: case.priority(ends_process),
            case,
            round,
        };
        let at = self.0.partition_point(|other| other.rank() <= entry.rank());
        self.0.insert(at, entry);
    }

    /// The waiting cases, with the most urgent first.
    pub(super) fn entries(&self) -> &[Entry] {
        &self.0
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn remove(&mut self, at: usize) -> Entry {
        self.0.remove(at)
    }

    /// Removes the cases that do everything that `failed` does, because they would only repeat its
    /// failure.
    pub(super) fn remove_larger(&mut self, failed: &Case) {
        self.0.retain(|entry| !entry.case.contains(failed));
    }

    /// How many of the waiting cases leave client A's process unfit for reuse.
    pub(super) fn processes_needed(&self) -> usize {
        self.0.iter().filter(|entry| entry.ends_process).count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::cases::plan;

    #[test]
    fn a_case_that_uses_up_a_process_waits_for_the_others_and_a_retry_comes_last() {
        let (lock, mut waiting) = (Lock::default(), Waiting::default());
        let cases = plan::first_cases(&[fencepost_history::Mode::Exclusive], false);
        for (name, round) in [
            ("release", Round::Quiet),
            ("clock-ahead", Round::First),
            ("crash-after-renewal", Round::First),
            ("contention", Round::First),
            ("acquire", Round::First),
        ] {
            for case in cases.iter().filter(|case| case.id() == name) {
                waiting.push(case.clone(), round, &lock);
            }
        }
        let order: Vec<String> = waiting.entries().iter().map(|e| e.case.id()).collect();
        assert_eq!(
            order.join(" "),
            "acquire contention clock-ahead crash-after-renewal release"
        );
        assert_eq!(waiting.processes_needed(), 2);
    }
}
