//! Names the clients that take part in a test case, and maps each to its worker process. For
//! example, A is the client under test, and B and C compete with it for the lock.
//!
//! A server case is a case of `fencepost test --servers`. It has many clients, which are numbered
//! instead of named.

use std::fmt;

/// A client's role in a case. A is the client under test, B and C are its rivals, and D is a holder
/// that crashes. A2, B2 and C2 are second callers in the processes of A, B and C.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Actor {
    A,
    A2,
    B,
    B2,
    C,
    C2,
    D,
    /// One of the many clients of a server case, identified by its [`Actor::slot`].
    Numbered(u16),
}

impl Actor {
    /// The named clients, in the order of their slots. Each worker has two, except that of D.
    pub(crate) const ALL: [Actor; 7] = {
        use Actor::*;
        [A, A2, B, B2, C, C2, D]
    };
    /// The number of clients of each worker, for `run.json`.
    pub(crate) const SLOTS: [u32; 4] = [2, 2, 2, 1];

    /// The maximum number of clients per worker in a server case.
    pub(crate) const CLIENTS: u32 = 32;

    /// The client of a server case that has the index `client` within its worker.
    pub(crate) fn numbered(worker: usize, client: u32) -> Actor {
        Actor::Numbered((worker as u32 * Actor::CLIENTS + client) as u16)
    }

    /// The clients that a worker of a server case can have.
    pub(crate) fn all_of(worker: usize) -> impl Iterator<Item = Actor> {
        (0..Actor::CLIENTS).map(move |client| Actor::numbered(worker, client))
    }

    /// The client's index in its case, which is also its first process number in the history.
    pub(crate) fn slot(self) -> usize {
        match self {
            Actor::Numbered(slot) => slot.into(),
            named => Actor::ALL
                .iter()
                .take_while(|actor| **actor != named)
                .count(),
        }
    }

    /// The number of the worker process in which this client runs.
    pub(crate) fn worker(self) -> usize {
        match self {
            Actor::Numbered(_) => self.slot() / Actor::CLIENTS as usize,
            // Named clients come in pairs, such as A and A2.
            _ => self.slot() / 2,
        }
    }

    /// Whether this client runs in the same process as A, the client under test.
    pub(crate) fn is_under_test(self) -> bool {
        self.worker() == Actor::A.worker()
    }

    /// The client that has this process number in the history of a client case.
    pub(crate) fn of_process(process: u64) -> Actor {
        Actor::ALL[(process % Actor::ALL.len() as u64) as usize]
    }
}

impl fmt::Display for Actor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Actor::Numbered(slot) = self else {
            return fmt::Debug::fmt(self, f);
        };
        // The letter names the worker, so the clients of worker 1 are B, B2, B3 and so on. The
        // checker names a client in the same way.
        let letter = ('A'..='Z').nth(self.worker()).unwrap_or('?');
        match u32::from(*slot) % Actor::CLIENTS {
            0 => write!(f, "{letter}"),
            client => write!(f, "{letter}{}", client + 1),
        }
    }
}
