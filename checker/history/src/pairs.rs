//! Matches the invocation of each operation in a history with its completion.
//!
//! A client is sequential: it waits for a completion before it invokes again. After an `info`
//! completion, which means that the outcome is unknown, its process id must not be used again. An
//! event that breaks these rules is reported as malformed. Named processes (the nemesis, the
//! controller and workers) have no operations.

use std::sync::Arc;

use hashbrown::hash_map::Entry;
use hashbrown::{HashMap, HashSet};

use crate::EventType;

/// The open calls, by process.
pub type Calls<T> = HashMap<u64, Open<T>, foldhash::fast::FixedState>;

/// A call that has not returned, with the data that the user of [`Pairs`] attached to it.
#[derive(Debug)]
pub struct Open<T> {
    pub f: Arc<str>,
    /// The index of its invocation.
    pub at: u64,
    pub kept: T,
}

/// Matches the invocations and completions in a stream, and rejects events that sequential clients
/// could not have produced. It stores only the open calls and the ids of *retired* processes, which
/// had an operation of unknown outcome and must not invoke again.
pub struct Pairs<T> {
    open: Calls<T>,
    retired: HashSet<u64, foldhash::fast::FixedState>,
}

impl<T> Default for Pairs<T> {
    fn default() -> Self {
        Pairs {
            open: Calls::default(),
            retired: HashSet::default(),
        }
    }
}

impl<T> Pairs<T> {
    /// Records an invocation at index `at`, and attaches `kept` to it.
    ///
    /// # Errors
    /// If the process already has an open call, or is retired. The state is then unchanged.
    pub fn invoke(&mut self, process: u64, f: &Arc<str>, at: u64, kept: T) -> Result<(), String> {
        if self.retired.contains(&process) {
            return Err(format!(
                "process {process} invokes {f} after an info result retired it; use a new process \
                 number after an unknown outcome"
            ));
        }
        match self.open.entry(process) {
            Entry::Vacant(free) => {
                let f = f.clone();
                free.insert(Open { f, at, kept });
                Ok(())
            }
            Entry::Occupied(other) => Err(format!(
                "process {process} invokes {f} while its {} of index {} is open",
                other.get().f,
                other.get().at
            )),
        }
    }

    /// Records a completion, and returns the matching invocation.
    ///
    /// # Errors
    /// If the process has no open call, or its open call has another name. The state is then
    /// unchanged.
    pub fn complete(
        &mut self,
        process: u64,
        f: &Arc<str>,
        kind: EventType,
    ) -> Result<Open<T>, String> {
        let Entry::Occupied(open) = self.open.entry(process) else {
            return Err(format!(
                "process {process} completes {f} without an invocation: the operation has already \
                 completed, or the history begins in the middle"
            ));
        };
        if open.get().f != *f {
            return Err(format!(
                "process {process} completes {f} but index {} invoked {}",
                open.get().at,
                open.get().f
            ));
        }
        if kind == EventType::Info {
            self.retired.insert(process);
        }
        Ok(open.remove())
    }

    /// The calls that have not returned.
    pub fn open(&self) -> &Calls<T> {
        &self.open
    }

    /// Iterates mutably over the calls that have not returned.
    pub fn open_mut(&mut self) -> impl Iterator<Item = &mut Open<T>> {
        self.open.values_mut()
    }

    /// The data attached to the open call of this process.
    pub fn of_mut(&mut self, process: u64) -> Option<&mut T> {
        self.open.get_mut(&process).map(|o| &mut o.kept)
    }

    /// Removes and returns the calls that are still open at the end of the history.
    pub fn finish(&mut self) -> Vec<Open<T>> {
        self.open.drain().map(|(_, open)| open).collect()
    }
}
