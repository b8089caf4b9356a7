//! Counts requests and their failures for the `available` check, and decides whether too many
//! failed. The threshold is more than 1% and more than two, so that a brief stall of the machine is
//! not a violation.

use std::collections::BTreeMap;

use fencepost_history::{EventType, Refusal};

use super::check::Cx;
use super::finding::{Finding, plural};
use crate::fold::{Op, Stamp};

/// One in this many operations may fail. `HICCUP` failures are always tolerated, so that one stall
/// of the machine is not a violation.
const ONE_IN: u64 = 100;
const HICCUP: u64 = 2;
/// The maximum number of distinct error messages that are counted.
const TEXTS: usize = 32;

/// Counts the operations of one kind, and their failures.
#[derive(Default)]
pub(super) struct Tally {
    pub asked: u64,
    pub failed: u64,
    errors: BTreeMap<String, u64>,
    /// Invocation and completion of the first that failed.
    first: Option<(Stamp, Stamp)>,
}

impl Tally {
    pub(crate) fn add(&mut self, cx: &Cx<'_>, op: &Op, failed: bool) {
        let error = failed.then_some(cx.event.error.as_deref());
        self.count(op, cx.seen.now, error);
    }

    /// Counts one operation. `error` is `Some` if it failed, and contains its message if it has
    /// one.
    pub(crate) fn count(&mut self, op: &Op, now: Stamp, error: Option<Option<&str>>) {
        self.asked += 1;
        let Some(error) = error else { return };
        self.failed += 1;
        self.first.get_or_insert((op.invoke, now));
        let error = error.unwrap_or("no answer");
        if self.errors.len() < TEXTS || self.errors.contains_key(error) {
            *self.errors.entry(error.to_owned()).or_default() += 1;
        }
    }

    /// Whether more operations failed than a brief stall of the machine explains.
    pub(crate) fn fails(&self) -> bool {
        self.failed > HICCUP && self.failed * ONE_IN > self.asked
    }

    /// The operations that did not fail, such as `98 of 100 acquires`.
    pub(crate) fn answered(&self, what: &str) -> String {
        format!(
            "{} of {}",
            self.asked - self.failed,
            plural(self.asked, what)
        )
    }

    fn most_frequent(&self) -> &str {
        let most = self.errors.iter().max_by_key(|(_, n)| **n);
        most.map_or("no answer", |(error, _)| error)
    }

    pub(crate) fn finding(&self, who: &str, what: &str, when: &str) -> Finding {
        let error = self.most_frequent();
        let asked = plural(self.asked, what);
        let article = if what.starts_with('a') { "an" } else { "a" };
        let f = Finding::new(format!(
            "{who}{} of {asked} {when} failed, most often with: {error}",
            self.failed
        ));
        match self.first {
            Some((invoke, done)) => f
                .cite(invoke)
                .tell(done, format!("{article} {what} fails: {error}")),
            None => f,
        }
    }
}

/// Whether an acquire with this result counts as a failure of the service.
pub(super) fn fails(kind: EventType, error: Option<&str>) -> bool {
    match kind {
        EventType::Fail => !error.is_some_and(|e| Refusal::Busy.is(e) || e.contains("expired")),
        EventType::Info => true,
        _ => false,
    }
}
