//! Tracks which workers and nodes were paused, partitioned or had their clocks skewed, and when.

use std::sync::Arc;

use fencepost_history::body::{Action, FaultStatus, Told};
use fencepost_history::{FaultKind, Serves, Stamp};
use smallvec::SmallVec;

use super::grant::Grant;
use crate::work;

/// The life cycle of one fault, from its injection to its healing.
#[derive(Clone, Debug)]
pub struct Fault {
    pub id: Arc<str>,
    /// Its name, such as `pause`.
    pub fault: Arc<str>,
    /// `None` if the fault could not be built, and was therefore skipped.
    pub kind: Option<FaultKind>,
    /// Its targets, as the nemesis names them.
    pub targets: Vec<Arc<str>>,
    /// Workers that it affects.
    pub workers: Vec<u32>,
    /// Whether it affects anything else: the service or its store.
    pub nodes: bool,
    /// The event just before the injection was attempted.
    pub start: Stamp,
    /// The event at which the fault was verified to be active.
    pub sure: Option<Stamp>,
    /// The event just before the healing was attempted.
    pub heal: Option<Stamp>,
    /// The event at which the fault was verified to be gone.
    pub end: Option<Stamp>,
    /// The event at which the service had worked normally for a while after `end`.
    pub recovered: Option<Stamp>,
    /// The fault provably had no effect.
    pub skipped: bool,
    /// The fault may or may not have taken effect.
    pub indeterminate: bool,
    /// Why it was skipped, or is indeterminate.
    pub reason: Option<Arc<str>>,
    /// The availability that is required from [`Fault::sure`] to [`Fault::heal`].
    pub serves: Option<Serves>,
}

impl Fault {
    /// Whether a proxy delayed or dropped the requests of a worker that kept running.
    pub(crate) fn is_proxy(&self) -> bool {
        self.fault.starts_with(fencepost_history::names::PROXY)
    }

    /// Whether the worker kept running and kept a correct monotonic clock, so that it could still
    /// tell when its lease ended.
    pub(crate) fn leaves_a_clock(&self) -> bool {
        self.is_proxy() || *self.fault == *fencepost_history::names::WALL_CLOCK
    }

    /// Whether the fault's kind has this property.
    pub fn is(&self, of: fn(FaultKind) -> bool) -> bool {
        self.kind.is_some_and(of)
    }

    /// Whether it is aimed at the servers or the store. A partition that isolates only a worker
    /// also names the servers, but it does not disturb them.
    pub fn is_on_servers(&self) -> bool {
        let targets_server = || self.targets.iter().any(|name| name.starts_with("node:"));
        self.nodes && (self.workers.is_empty() || targets_server())
    }

    /// When it began, in every part of a report. A fault can take effect before it is verified, but
    /// a client is shown as stopped only from when it provably was.
    pub fn began(&self) -> Stamp {
        let stops = self.is(FaultKind::stops) || self.is(FaultKind::ends);
        let verified = self.sure.filter(|_| stops && !self.is_on_servers());
        verified.unwrap_or(self.start)
    }

    /// The period in which the fault was active, or `None` if it was skipped. It begins when the
    /// fault was verified, or at its start if it never was. It ends when the healing began, and has
    /// no end unless the healing was verified.
    pub fn span(&self) -> Option<(Stamp, Option<Stamp>)> {
        let to = self.end.map(|end| self.heal.unwrap_or(end));
        (!self.skipped).then(|| (self.sure.unwrap_or(self.start), to))
    }
}

/// The processes that a question about faults concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Worker(u32),
    WorkerOrServers(u32),
    Any,
}

/// Whether an event is the first of a fault's injection, the first of its healing, or neither.
pub(super) enum First {
    Begins,
    Healing,
    Neither,
}

/// All faults of a run so far, in the order in which they began.
#[derive(Default)]
pub struct Faults {
    pub all: Vec<Fault>,
    /// The positions of the faults that are not yet verified to be gone.
    open: Vec<usize>,
    /// The positions of the other faults in the order in which they ended, each with the latest
    /// time at which it or an earlier one ended.
    ended: Vec<(i64, usize)>,
    /// The positions of the faults that are healed, and from which the service has yet to recover.
    pub(super) settling: Vec<usize>,
    /// Whether a fault that affected the servers has been healed.
    were_servers_healed: bool,
}

impl Faults {
    /// Records a fault event. Returns the fault's position, and which step the event begins.
    pub(super) fn event(&mut self, said: &Told, now: Stamp) -> (Option<usize>, First) {
        let mut open = self.open.iter().rev().copied();
        let known = open.find(|&i| self.all[i].id == said.id);
        if said.action == Action::Heal {
            let Some(i) = known else {
                return (None, First::Neither);
            };
            let first = self.all[i].heal.is_none();
            self.all[i].heal.get_or_insert(now);
            if said.status == Some(FaultStatus::Healed) {
                self.end(i, now);
            }
            let healing = if first {
                First::Healing
            } else {
                First::Neither
            };
            return (Some(i), healing);
        }
        let i = known.unwrap_or_else(|| {
            self.all.push(fault(said, now));
            self.open.push(self.all.len() - 1);
            self.all.len() - 1
        });
        match said.status {
            Some(FaultStatus::Installed) => self.all[i].sure = Some(now),
            Some(FaultStatus::Skipped) => {
                self.all[i].skipped = true;
                self.end(i, now);
                self.all[i].reason = said.reason.clone();
            }
            Some(FaultStatus::Indeterminate) => {
                self.all[i].indeterminate = true;
                self.all[i].reason = said.reason.clone();
            }
            _ => {}
        }
        let begins = known.is_none();
        (
            Some(i),
            if begins {
                First::Begins
            } else {
                First::Neither
            },
        )
    }

    fn end(&mut self, i: usize, now: Stamp) {
        self.all[i].end = Some(now);
        self.were_servers_healed |= self.all[i].nodes && !self.all[i].skipped;
        self.open.retain(|&o| o != i);
        let latest = self.ended.last().map_or(now.time, |(time, _)| *time);
        self.ended.push((latest.max(now.time), i));
    }

    /// The faults that are not yet verified to be gone.
    pub(crate) fn open(&self) -> impl Iterator<Item = &Fault> {
        self.open.iter().map(|position| &self.all[*position])
    }

    /// Whether any fault so far may have affected the servers.
    pub(crate) fn have_hit_servers(&self) -> bool {
        self.were_servers_healed || self.open().any(|fault| fault.nodes)
    }

    /// Whether the worker is provably paused now: its state T was verified, and its healing has not
    /// begun.
    pub fn stopped(&self, worker: Option<u32>) -> bool {
        let Some(w) = worker else { return false };
        self.open.iter().any(|&i| {
            let i = &self.all[i];
            let stops = i.is(FaultKind::stops);
            stops && i.sure.is_some() && i.heal.is_none() && i.workers.contains(&w)
        })
    }

    /// The faults that may have been active on `scope` at some time from `from` to `to`, in the
    /// order in which they began.
    pub fn affecting(&self, scope: Scope, from: i64, to: i64) -> impl Iterator<Item = &Fault> {
        let ended = self.ended.iter().rev().take_while(|(end, _)| from <= *end);
        let mut positions = SmallVec::<usize, 16>::from(&self.open[..]);
        positions.extend(ended.map(|(_, position)| *position));
        positions.sort_unstable();

        let faults = positions.into_iter().map(|position| &self.all[position]);
        faults.filter(move |fault| {
            work::step();
            let active = fault.start.time <= to && fault.end.is_none_or(|end| from <= end.time);
            let in_scope = || match scope {
                Scope::Worker(w) => fault.workers.contains(&w),
                Scope::WorkerOrServers(w) => fault.nodes || fault.workers.contains(&w),
                Scope::Any => true,
            };
            active && !fault.skipped && in_scope()
        })
    }

    /// A fault that may have kept this worker from noticing an expiry at `time`.
    pub fn across(&self, worker: Option<u32>, time: i64) -> Option<&Fault> {
        self.affecting(Scope::Worker(worker?), time, time)
            .find(|fault| fault.is(FaultKind::hides_the_loss))
    }

    /// A pause of this worker that may have been active between these times.
    pub fn pause_of(&self, worker: Option<u32>, from: i64, to: i64) -> Option<&Fault> {
        self.affecting(Scope::Worker(worker?), from, to)
            .find(|fault| fault.kind == Some(FaultKind::Pause))
    }

    /// A fault that may have kept the holder of `grant` from noticing that its hold ended.
    pub fn hid_expiry(&self, grant: &Grant) -> Option<&Fault> {
        if grant.self_renewing {
            return self.misled(grant, grant.end_time());
        }
        let at_earliest = || self.across(grant.worker, grant.earliest_expiry()?);
        self.across(grant.worker, grant.end_time())
            .or_else(at_earliest)
            .filter(|fault| !(fault.leaves_a_clock() && grant.ttl.is_some()))
    }

    /// A fault within one lease before `time` that may have misled the self-renewing library of
    /// `grant`: one that stopped it or skewed its clock, or that may have made the servers forget
    /// a renewal. A network fault cannot, because the library sees that its renewals fail.
    pub(crate) fn misled(&self, grant: &Grant, time: i64) -> Option<&Fault> {
        let from = time.saturating_sub(grant.ttl?);
        let faults = || self.affecting(Scope::Any, from, time);
        let on_holder = |fault: &&Fault| {
            matches!(fault.kind, Some(FaultKind::Pause | FaultKind::Clock))
                && !fault.leaves_a_clock()
                && grant.worker.is_some_and(|w| fault.workers.contains(&w))
        };
        let on_servers = || faults().find(|fault| fault.is_on_servers());
        faults().find(on_holder).or_else(on_servers)
    }

    /// The last moment between `from` and `to` at which a packet fault may have closed a connection
    /// of this worker. Unlike other faults, a packet fault lets new connections through and may
    /// close those too.
    pub(super) fn may_close(&self, worker: Option<u32>, from: Stamp, to: Stamp) -> Option<Stamp> {
        let ends = self
            .affecting(Scope::Worker(worker?), from.time, i64::MAX)
            .filter(|fault| fault.kind == Some(FaultKind::Packets))
            .map(|fault| fault.end.unwrap_or(to));
        ends.filter(|end| end.index > from.index)
            .max_by_key(|end| end.index)
    }

    /// Whether a fault on the service or on this worker may have been active between these times.
    pub fn touch(&self, worker: Option<u32>, from: i64, to: i64) -> bool {
        let scope = worker.map_or(Scope::Any, Scope::WorkerOrServers);
        self.affecting(scope, from, to).next().is_some()
    }

    /// Whether a fault on this worker may have been active between these times.
    pub fn touch_worker(&self, worker: Option<u32>, from: i64, to: i64) -> bool {
        worker.is_some_and(|w| self.affecting(Scope::Worker(w), from, to).next().is_some())
    }

    /// Whether any fault may have been active between these times.
    pub fn any_between(&self, from: i64, to: i64) -> bool {
        self.touch(None, from, to)
    }
}

fn fault(said: &Told, now: Stamp) -> Fault {
    let mut workers = Vec::new();
    let mut nodes = false;
    for a in &said.affects {
        match a.strip_prefix("worker:") {
            Some(n) => workers.extend(n.parse::<u32>()),
            None => nodes = true,
        }
    }
    Fault {
        id: said.id.clone(),
        fault: said.fault.clone(),
        kind: said.kind.clone().ok().flatten(),
        targets: said.targets.clone(),
        workers,
        nodes,
        start: now,
        sure: None,
        heal: None,
        end: None,
        recovered: None,
        skipped: false,
        indeterminate: false,
        reason: None,
        serves: said.serves,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The span of a fault with these events, which are ten nanoseconds apart.
    fn span(told: &[(Action, FaultStatus)]) -> Option<(i64, Option<i64>)> {
        let mut faults = Faults::default();
        for (n, (action, status)) in (1..).zip(told) {
            let said = Told {
                id: "f".into(),
                fault: "pause".into(),
                kind: Ok(Some(FaultKind::Pause)),
                action: *action,
                targets: Vec::new(),
                affects: Vec::new(),
                may_end: false,
                serves: None,
                status: Some(*status),
                reason: None,
                receipt: Default::default(),
            };
            let at = Stamp {
                index: n,
                time: 10 * n as i64,
            };
            faults.event(&said, at);
        }
        let (from, to) = faults.all[0].span()?;
        Some((from.time, to.map(|t| t.time)))
    }

    #[test]
    fn a_fault_is_in_force_from_its_receipt_to_its_healing() {
        use Action::{Heal, Install};
        use FaultStatus::{Healed, Indeterminate, Installed, Skipped, Started};
        let run = |installed, healed| {
            let install = [(Install, Started), (Install, installed)];
            span(&[&install[..], &[(Heal, Started), (Heal, healed)]].concat())
        };
        assert_eq!(run(Installed, Healed), Some((20, Some(30))));
        assert_eq!(run(Indeterminate, Healed), Some((10, Some(30))));
        assert_eq!(run(Installed, Indeterminate), Some((20, None)));
        assert_eq!(run(Skipped, Healed), None);
        let begun = [(Install, Started), (Install, Installed)];
        assert_eq!(span(&begun), Some((20, None)));
    }
}
