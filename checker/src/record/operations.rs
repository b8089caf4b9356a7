//! `Recorder` lets a user's own Rust test record the calls and returns of concurrent operations, to
//! check them for linearizability against the user's `Model`.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::ops::{NEVER, Timed};

/// Records a history for [`check_model`](crate::check_model). Clones share one history, and may be
/// used from any thread or task.
///
/// Calls and returns are numbered by a shared counter, so their order is exact and needs no clock.
#[derive(Debug)]
#[non_exhaustive]
pub struct Recorder<O>(Arc<Mutex<Log<O>>>);

#[derive(Debug)]
struct Log<O> {
    next_stamp: u64,
    /// `None` is an operation that failed.
    operations: Vec<Option<Timed<O>>>,
}

impl<O> Log<O> {
    fn stamp(&mut self) -> u64 {
        self.next_stamp += 1;
        self.next_stamp - 1
    }
}

/// An operation that has been invoked. If it is dropped, its outcome is unknown: it may take effect
/// at any later time, or never.
#[derive(Debug)]
#[must_use = "the outcome is unknown unless `ok` or `fail` is called"]
#[non_exhaustive]
pub struct Pending<O> {
    recorder: Recorder<O>,
    position: usize,
}

impl<O> Recorder<O> {
    pub fn new() -> Self {
        Recorder(Arc::new(Mutex::new(Log {
            next_stamp: 0,
            operations: Vec::new(),
        })))
    }

    /// Records an invocation. Call it before sending the request.
    ///
    /// `op` is the operation without a result, such as `Read(None)`. The history keeps it if the
    /// outcome stays unknown. `process` names the caller in explanations.
    pub fn invoke(&self, process: u64, op: O) -> Pending<O> {
        let mut log = self.log();
        let call = log.stamp();
        log.operations.push(Some(Timed {
            call,
            ret: NEVER,
            process,
            op,
        }));
        Pending {
            recorder: self.clone(),
            position: log.operations.len() - 1,
        }
    }

    /// The operations so far. Those that are still pending have an unknown outcome.
    pub fn history(&self) -> Vec<Timed<O>>
    where
        O: Clone,
    {
        self.log().operations.iter().flatten().cloned().collect()
    }

    fn log(&self) -> MutexGuard<'_, Log<O>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<O> Clone for Recorder<O> {
    fn clone(&self) -> Self {
        Recorder(Arc::clone(&self.0))
    }
}

impl<O> Default for Recorder<O> {
    fn default() -> Self {
        Self::new()
    }
}

impl<O> Pending<O> {
    /// Records the response. `op` is the operation with its result, such as `Read(Some(7))`.
    pub fn ok(self, op: O) {
        let mut log = self.recorder.log();
        let ret = log.stamp();
        if let Some(operation) = &mut log.operations[self.position] {
            (operation.ret, operation.op) = (ret, op);
        }
    }

    /// Records that the operation certainly had no effect, by removing it from the history. After a
    /// timeout, do not call this: let the `Pending` go out of scope, so the outcome stays unknown.
    pub fn fail(self) {
        self.recorder.log().operations[self.position] = None;
    }
}
