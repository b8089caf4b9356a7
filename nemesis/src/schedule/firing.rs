//! Tracks one activation of a scenario's `[[faults]]` entry (a *firing*), from requesting its
//! faults until the last of them is healed. It decides when to heal them, for example after a fixed
//! time or once another worker has acquired the lock.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::cue::{Cue, CueKind};
use super::plan::Until;
use crate::process::ProcId;

/// The event that made a plan fire. Its targets and its `until` condition refer to this.
#[derive(Clone, Debug, Default)]
pub(super) struct Cause {
    pub lock: Option<Arc<str>>,
    pub trigger: Option<u32>,
    /// The worker and request id of the operation that is waiting for `go`.
    pub waiting: Option<(u32, u64)>,
}

/// The orders that one firing issued, and the conditions that end them.
#[derive(Clone, Debug)]
pub(super) struct Firing {
    pub cause: Cause,
    /// The ids of the orders that are active or still installing, in order of installation.
    ids: Vec<String>,
    unsettled: BTreeSet<String>,
    /// The affected workers. They do not count as "another" worker for `until`.
    hit: BTreeSet<u32>,
    since: Option<Duration>,
    hold: Option<Duration>,
    until: Option<Until>,
    at_most: Duration,
    granted: BTreeSet<(u32, Option<Arc<str>>)>,
    met: bool,
    healing: bool,
}

impl Firing {
    pub(crate) fn new(
        cause: Cause,
        ids: impl IntoIterator<Item = String>,
        hold: Option<Duration>,
        until: Option<Until>,
        at_most: Duration,
    ) -> Self {
        let ids: Vec<String> = ids.into_iter().collect();
        Firing {
            hit: cause.trigger.into_iter().collect(),
            cause,
            unsettled: ids.iter().cloned().collect(),
            ids,
            since: None,
            hold,
            until,
            at_most,
            granted: BTreeSet::new(),
            met: false,
            healing: false,
        }
    }

    pub(crate) fn has(&self, id: &str) -> bool {
        self.ids.iter().any(|i| i == id)
    }

    /// Records that an install has finished. Returns true if it was this firing's last.
    pub(crate) fn settled(
        &mut self,
        id: &str,
        targets: &[ProcId],
        since: Option<Duration>,
        now: Duration,
    ) -> bool {
        self.hit.extend(targets.iter().filter_map(|t| match t {
            ProcId::Worker(w) => Some(*w),
            ProcId::Node(_) => None,
        }));
        if since.is_none() {
            self.ids.retain(|i| i != id);
        }
        let last = self.unsettled.remove(id) && self.unsettled.is_empty();
        if last {
            self.since = Some(since.unwrap_or(now));
        }
        last
    }

    pub(crate) fn healed(&mut self, id: &str) {
        self.ids.retain(|i| i != id);
    }

    /// Whether no fault of this firing is active or being installed.
    pub(crate) fn is_over(&self) -> bool {
        self.ids.is_empty() && self.unsettled.is_empty()
    }

    /// Notes progress towards `until`.
    pub(crate) fn on_cue(&mut self, cue: &Cue) {
        let concerns = self.cause.lock.is_none() || self.cause.lock == cue.lock;
        if self.since.is_none() || !concerns || self.hit.contains(&cue.worker) {
            return;
        }
        match cue.kind {
            CueKind::Grant => {
                self.met |= self.until == Some(Until::AnotherGrant);
                self.granted.insert((cue.worker, cue.lock.clone()));
            }
            CueKind::Write if self.granted.contains(&(cue.worker, cue.lock.clone())) => {
                self.met |= self.until == Some(Until::AnotherWrite);
            }
            _ => {}
        }
    }

    /// The time at which the firing ends, unless an event changes that.
    pub(crate) fn due(&self) -> Option<Duration> {
        let since = self.since.filter(|_| !self.healing)?;
        match (self.until, self.hold) {
            (Some(_), hold) if self.met => Some(since + hold.unwrap_or_default()),
            (Some(_), _) => Some(since + self.at_most),
            (None, hold) => Some(since + hold?),
        }
    }

    /// If the firing must end now, returns the reason.
    pub(crate) fn ripe(&self, now: Duration) -> Option<&'static str> {
        (self.due()? <= now).then_some(match self.until {
            None => "its time is over",
            Some(_) if self.met => "what it waited for has happened",
            Some(_) => "what it waited for did not happen within at_most",
        })
    }

    /// Returns the ids to heal, in reverse order of installation. Later calls return nothing.
    pub(crate) fn heal(&mut self) -> Vec<String> {
        if self.healing || !self.unsettled.is_empty() {
            return Vec::new();
        }
        self.healing = true;
        self.ids.iter().rev().cloned().collect()
    }
}
