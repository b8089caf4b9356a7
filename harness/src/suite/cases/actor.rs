//! Names the clients that take part in a test case, and maps each to its worker process. For
//! example, A is the client under test, and B and C compete with it for the lock.

use std::fmt;

/// A client's role in a case. A is the client under test, B and C are its rivals, and D is a holder
/// that crashes. A2, B2 and C2 are second callers in the processes of A, B and C.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::suite) enum Actor {
    A,
    A2,
    B,
    B2,
    C,
    C2,
    D,
}

impl Actor {
    pub(in crate::suite) const ALL: [Actor; 7] = {
        use Actor::*;
        [A, A2, B, B2, C, C2, D]
    };
    /// The number of clients of each worker, for `run.json`.
    pub(in crate::suite) const SLOTS: [u32; 4] = [2, 2, 2, 1];

    /// The number of its process.
    pub(in crate::suite) fn worker(self) -> usize {
        self as usize / 2
    }

    /// Whether it runs in the process under test.
    pub(in crate::suite) fn is_under_test(self) -> bool {
        self.worker() == Actor::A.worker()
    }

    /// The actor behind a process number of the history.
    pub(in crate::suite) fn of_process(process: u64) -> Actor {
        Actor::ALL[(process % Actor::ALL.len() as u64) as usize]
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}
