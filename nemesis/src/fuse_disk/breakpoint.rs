//! Records the operations that change a disk, and freezes the disk before a chosen one takes
//! effect. The server's other threads keep running, so a fault that follows meets a server whose
//! memory is ahead of its files.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

use fencepost_history::words;
use parking_lot::{Condvar, Mutex};
use serde::{Deserialize, Serialize};

/// The most operations that a frozen disk holds. Each occupies a FUSE thread, so any further ones
/// overtake them, as concurrent operations may on a real disk.
pub(super) const MOST_HELD: usize = 12;
/// The most operations in a recording.
const MOST_RECORDED: usize = 4000;
/// A disk thaws by itself after this time, so that no server waits for a controller that is gone.
const LONGEST_FREEZE: Duration = Duration::from_secs(8);

words! {
    /// A kind of operation that changes a disk.
    Mutation { Write = "write", Sync = "sync", Create = "create", Rename = "rename", Remove = "remove", Truncate = "truncate" }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    pub kind: Mutation,
    /// The file's path on the disk, with `*` for each word that contains a digit. All segments of
    /// a log therefore have the same name.
    pub file: String,
}

impl Operation {
    pub fn new(kind: Mutation, path: &str) -> Operation {
        let is_separator = |c: char| !c.is_alphanumeric();
        let mut file = String::new();
        for part in path.split_inclusive(is_separator) {
            let (word, separator) = part.split_at(part.trim_end_matches(is_separator).len());
            file += if word.contains(char::is_numeric) {
                "*"
            } else {
                word
            };
            file += separator;
        }
        Operation { kind, file }
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.file)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Breakpoint {
    pub operation: Operation,
    /// How often that operation takes effect before the disk freezes.
    pub skip: usize,
    /// If its file is temporary, these are the known files. A temporary name may be random,
    /// so any other file in the same directory matches.
    #[serde(default)]
    pub other_files: Option<BTreeSet<String>>,
}

impl Breakpoint {
    pub fn new(operation: Operation, skip: usize) -> Breakpoint {
        Breakpoint {
            operation,
            skip,
            other_files: None,
        }
    }

    /// Whether `seen` counts as a repeat of this breakpoint's operation.
    pub fn matches(&self, seen: &Operation) -> bool {
        let Operation { kind, file } = &self.operation;
        let is_new = self
            .other_files
            .as_ref()
            .is_some_and(|others| !others.contains(&seen.file));
        let is_sibling = Path::new(file).parent() == Path::new(&seen.file).parent();
        *kind == seen.kind && (*file == seen.file || (is_new && is_sibling))
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Starts a new recording, which ends at the breakpoint if there is one.
    Arm(Option<Breakpoint>),
    /// The same, but the operation at the breakpoint fails with an I/O error, and the disk does not
    /// freeze. With `repeats`, that operation goes on failing until the recording ends.
    Fail { point: Breakpoint, repeats: bool },
    /// Asks only whether the disk is frozen, and how many operations it has seen.
    Poll,
    /// Ends the recording and returns it. The held operations take effect.
    Resume,
    /// The same, but the held operations fail. This is for a server that has been killed.
    Discard,
    /// From now on, a kill of the server loses nothing. Only `CutPower` does.
    KeepPower,
    /// Loses what ext4 can lose. With a seed, a random part of that has reached the disk.
    CutPower { seed: Option<u64> },
    /// Loses all that ext4 can lose, and also the unsynced contents of a file that has replaced
    /// another by a rename. POSIX allows that loss.
    CutPowerAsPosixAllows,
    /// Makes everything durable.
    SyncAll,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Recording {
    /// The operations that took effect, in order.
    pub operations: Vec<Operation>,
    /// The operation before which the disk is frozen.
    pub frozen_at: Option<Operation>,
    /// The operation that a `Fail` request has made fail.
    #[serde(default)]
    pub failed_at: Option<Operation>,
    /// How many operations took effect, including those beyond the length of a recording.
    pub count: usize,
    /// What a power cut has lost, such as `512 bytes of wal`.
    #[serde(default)]
    pub lost: Vec<String>,
    /// Whether anything but a probe has ever been written to the disk.
    #[serde(default)]
    pub has_writes: bool,
}

/// What happens to the operation at the breakpoint.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Reaction {
    #[default]
    Freeze,
    FailOnce,
    FailAlways,
}

#[derive(Default)]
struct State {
    recording: Option<Recording>,
    breakpoint: Option<Breakpoint>,
    reaction: Reaction,
    held: usize,
    discards: bool,
    keeps_power: bool,
}

impl State {
    fn frozen_at(&self) -> Option<&Operation> {
        self.recording.as_ref()?.frozen_at.as_ref()
    }

    fn arm(&mut self, breakpoint: Option<Breakpoint>, reaction: Reaction) {
        self.recording = Some(Recording::default());
        self.breakpoint = breakpoint;
        self.reaction = reaction;
    }

    /// Adds an operation to the recording, and returns an error if it must fail.
    fn record(&mut self, operation: impl FnOnce() -> Operation) -> io::Result<()> {
        let Some(recording) = self.recording.as_mut().filter(|r| r.frozen_at.is_none()) else {
            return Ok(());
        };

        let operation = operation();
        match self.breakpoint.as_mut().filter(|p| p.matches(&operation)) {
            None => {}
            Some(point) if point.skip > 0 => point.skip -= 1,
            Some(_) if self.reaction == Reaction::Freeze => {
                recording.frozen_at = Some(operation);
                return Ok(());
            }
            Some(_) => {
                recording.failed_at = Some(operation);
                if self.reaction == Reaction::FailOnce {
                    self.breakpoint = None;
                }
                return Err(io::Error::from_raw_os_error(libc::EIO));
            }
        }

        // As after a freeze, the list has only the operations before the breakpoint.
        recording.count += 1;
        if recording.operations.len() < MOST_RECORDED && recording.failed_at.is_none() {
            recording.operations.push(operation);
        }
        Ok(())
    }
}

#[derive(Default)]
pub(crate) struct Freezer {
    state: Mutex<State>,
    thawed: Condvar,
}

impl Freezer {
    pub(super) fn handle(&self, request: Request) -> Recording {
        let mut state = self.state.lock();
        let mut response = Recording::default();
        match request {
            Request::Poll => {
                response.frozen_at = state.frozen_at().cloned();
                response.count = state.recording.as_ref().map_or(0, |r| r.count);
            }
            Request::KeepPower => state.keeps_power = true,
            Request::CutPower { .. } | Request::CutPowerAsPosixAllows | Request::SyncAll => {}
            Request::Arm(breakpoint) => state.arm(breakpoint, Reaction::Freeze),
            Request::Fail { point, repeats } if repeats => {
                state.arm(Some(point), Reaction::FailAlways)
            }
            Request::Fail { point, .. } => state.arm(Some(point), Reaction::FailOnce),
            Request::Resume | Request::Discard => {
                if let Some(recording) = state.recording.take() {
                    (response, state.discards) = (recording, matches!(request, Request::Discard));
                }
            }
        }
        self.thawed.notify_all();
        response
    }

    pub(super) fn keeps_power(&self) -> bool {
        self.state.lock().keeps_power
    }

    /// Returns when an operation may take effect.
    ///
    /// # Errors
    /// If it was set to fail, or was held and then discarded.
    pub(super) fn admit(&self, operation: impl FnOnce() -> Operation) -> io::Result<()> {
        let mut state = self.state.lock();
        state.record(operation)?;
        if state.frozen_at().is_none() || state.held == MOST_HELD {
            return Ok(());
        }
        state.held += 1;
        let is_frozen = |state: &mut State| state.frozen_at().is_some();
        if self
            .thawed
            .wait_while_for(&mut state, is_frozen, LONGEST_FREEZE)
            .timed_out()
        {
            (state.recording, state.discards) = (None, false);
            self.thawed.notify_all();
        }
        state.held -= 1;
        if state.discards {
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_chosen_operation_fails_once_or_until_the_end() {
        let write = |file| Operation::new(Mutation::Write, file);
        for (repeats, expected) in [
            (false, [true, true, false, true, true]),
            (true, [true, true, false, true, false]),
        ] {
            let freezer = Freezer::default();
            let point = Breakpoint::new(write("state"), 1);
            freezer.handle(Request::Fail { point, repeats });

            let files = ["state", "log", "state", "log", "state"];
            let outcomes = files.map(|file| freezer.admit(|| write(file)).is_ok());
            assert_eq!(outcomes, expected);

            let recording = freezer.handle(Request::Resume);
            assert_eq!(recording.failed_at, Some(write("state")));
            assert!(freezer.admit(|| write("state")).is_ok());
        }
    }
}
