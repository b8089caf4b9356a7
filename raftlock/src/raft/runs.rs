//! Detects that a replica's data directory was rolled back, for example to an old copy.
//!
//! A replica numbers its log flushes, and reports the latest number to the other replicas. Each
//! *run* of its process, from a start to an exit, continues from the last number on disk. If the
//! other replicas remember that one run reached flush 900, and the next run starts at 700, the
//! directory was rolled back between the two runs.

use serde::{Deserialize, Serialize};

/// One run of a replica's process on one directory, as reported to other replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Run {
    /// A random id, chosen at startup.
    pub run: u64,
    /// Its last durable flush at startup.
    pub began: u64,
    /// The highest flush that it has reported as durable.
    pub sequence: u64,
    /// Two runs on this directory had overlapping flush counts, which indicates a rollback.
    pub overlapped: bool,
}

/// A report about a run of the sender or of another replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Flushed {
    /// The replica.
    pub of: u64,
    /// The incarnation of its directory.
    pub incarnation: u64,
    /// The run.
    pub run: Run,
}

impl Run {
    /// Returns true if another run got past the flush at which this one started, which means that
    /// the directory was rolled back.
    pub(crate) fn began_behind(&self, other: &Run) -> bool {
        self.run != other.run && other.sequence > self.began
    }

    /// Combines two reports about a directory. The result has the later run, and records whether
    /// any runs overlapped. The order of the arguments does not matter.
    pub(crate) fn merge(self, other: Run) -> Run {
        let same = self.run == other.run;
        let overlap = !same && self.began < other.sequence && other.began < self.sequence;
        let later = match other.sequence.cmp(&self.sequence) {
            std::cmp::Ordering::Equal => other.began > self.began,
            order => order.is_gt(),
        };
        Run {
            overlapped: self.overlapped || other.overlapped || overlap,
            ..if later { other } else { self }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(run: u64, began: u64, sequence: u64) -> Run {
        Run {
            run,
            began,
            sequence,
            overlapped: false,
        }
    }

    #[test]
    fn the_last_run_is_remembered_and_that_two_overlapped() {
        let first = run(1, 10, 50);
        assert_eq!(first.merge(run(1, 10, 40)), first);
        assert_eq!(first.merge(run(1, 10, 60)), run(1, 10, 60));
        for later in [run(2, 50, 50), run(2, 50, 70), run(3, 61, 61)] {
            assert_eq!(first.merge(later), later);
            assert_eq!(later.merge(first), later);
        }
        // Runs that start after a rollback to flush 40 or 5.
        for set_back in [
            run(2, 40, 40),
            run(2, 40, 49),
            run(2, 40, 90),
            run(2, 5, 60),
        ] {
            let known = first.merge(set_back);
            assert!(known.overlapped, "{set_back:?}");
            assert_eq!(set_back.merge(first), known);
            assert!(run(3, 90, 99).merge(known).overlapped, "for good");
        }
    }
}
