//! The `Check` trait, which every check of a lock history implements.

use fencepost_history::{Event, RunFile};

use super::finding::{Finding, Findings};
use crate::fold::{Fold, Seen};
use crate::store::{LockGroup, StoreOp};
use crate::verdict::CheckResult;

/// The context that a check gets with each event.
pub struct Cx<'a> {
    pub run: &'a RunFile,
    /// The state after this event.
    pub fold: &'a Fold,
    /// The event of a client may come without its `value`, which `seen` has in typed form.
    pub event: &'a Event,
    pub seen: &'a Seen,
}

/// The results of one check: its own, and one for each of its classes.
pub struct Answers {
    pub own: CheckResult,
    pub classes: Vec<(&'static str, CheckResult)>,
}

impl From<CheckResult> for Answers {
    fn from(own: CheckResult) -> Answers {
        let classes = Vec::new();
        Answers { own, classes }
    }
}

/// A part of a check that needs the whole events, and not the state of the locks. It can therefore
/// run on the thread that reads the history, ahead of the other parts.
pub(crate) type Follower = Box<dyn FnMut(&Event) + Send>;

/// A check of a lock history. It sees each event once, in order.
pub trait Check: Send {
    /// Processes the next event.
    fn event(&mut self, cx: &Cx<'_>);

    /// The check's [`Follower`], if it has one. It has seen every event before [`Check::finish`].
    fn follower(&self) -> Option<Follower> {
        None
    }

    /// Returns the results, after the last event.
    fn finish(self: Box<Self>, run: &RunFile, fold: &Fold) -> Answers;

    /// Processes the next line of the store's log. All lines come before the first event.
    fn store(&mut self, _: &StoreOp) {}

    /// The locks whose lines the check needs in a second pass over the store's log. It also gets
    /// those that other checks have asked for.
    fn asks_store(&self, _: &Fold) -> Vec<LockGroup> {
        Vec::new()
    }

    /// Processes the next line of the store's log in the second pass, after the last event.
    fn store_again(&mut self, _: &Fold, _: &StoreOp) {}

    /// The findings that no later event can refute, with the name of their entry in `verdict.json`.
    fn found(&self) -> Option<(&'static str, &Findings)> {
        None
    }

    /// The number of violations that are already certain.
    fn certain(&self) -> u64 {
        self.found().map_or(0, |(_, findings)| findings.count)
    }

    /// The clearest of the certain findings, for each entry in `verdict.json`.
    fn tell(&self, _: &Fold) -> Vec<(&'static str, Finding)> {
        let found = self.found();
        found.map_or_else(Vec::new, |(name, findings)| findings.told(name))
    }
}

/// The constructor of a check.
pub type New = fn(&RunFile) -> Box<dyn Check>;

/// The registry entry of a check.
pub struct Entry {
    pub name: &'static str,
    /// One line for `fencepost list`.
    pub about: &'static str,
    pub new: New,
    /// The constructor for checking during a run, which keeps only the state that is still open.
    /// It is `None` if the check can prove nothing before the end.
    pub live: Option<New>,
}
