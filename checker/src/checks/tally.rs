//! Counts requests and their failures for the `available` check, and decides whether too many
//! failed. The threshold is more than 1% and more than two, so that a brief stall of the machine is
//! not a violation.

use std::collections::BTreeMap;

use fencepost_history::{EventType, Refusal};

use super::check::Cx;
use super::finding::{Finding, plural};
use crate::fold::{Op, Stamp};

/// Share of calm operations that may fail, as 1 in so many; and how many may in any case, so that
/// one hiccup of the machine is no verdict.
const ONE_IN: u64 = 100;
const HICCUP: u64 = 2;
/// Texts of errors that are counted one by one.
const TEXTS: usize = 32;

/// Operations of one kind, and how many of them got no answer.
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

    /// One more, which failed by now where there is an error: its text, if it has one.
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

    /// More failed than a hiccup of the machine explains.
    pub(crate) fn fails(&self) -> bool {
        self.failed > HICCUP && self.failed * ONE_IN > self.asked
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

/// Whether an acquire that ended so was not answered.
pub(super) fn fails(kind: EventType, error: Option<&str>) -> bool {
    match kind {
        EventType::Fail => !error.is_some_and(|e| Refusal::Busy.is(e) || e.contains("expired")),
        EventType::Info => true,
        _ => false,
    }
}
