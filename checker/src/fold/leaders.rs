//! Tracks which servers the controller saw as leaders. The controller polls, so it sees a change
//! late, and can miss a short one.

use std::sync::Arc;

use fencepost_history::{Event, FaultKind, Stamp};

use super::faults::{Fault, Faults};

/// Every change in the set of servers that claim to lead.
#[derive(Default)]
pub(crate) struct Leaders(Vec<(Stamp, Vec<Arc<str>>)>);

impl Leaders {
    pub(super) fn event(&mut self, event: &Event, node: Option<&Arc<str>>, now: Stamp) {
        let mut claimants = event.claimants();
        claimants.extend(node.filter(|_| claimants.is_empty()).cloned());
        self.0.push((now, claimants));
    }

    fn before(&self, at: Stamp) -> impl Iterator<Item = &[Arc<str>]> {
        let earlier = self.0.iter().rev().filter(move |(s, _)| s.index < at.index);
        earlier.map(|(_, claimants)| claimants.as_slice())
    }

    /// The servers that were last seen to lead before this moment.
    pub(super) fn last_before(&self, at: Stamp) -> &[Arc<str>] {
        let last = self.before(at).find(|all| !all.is_empty());
        last.unwrap_or_default()
    }

    /// Whether several servers claimed to lead at this moment.
    pub(super) fn were_several(&self, at: Stamp) -> bool {
        self.before(at).next().is_some_and(|all| all.len() > 1)
    }

    /// Whether another server claimed to lead after `from`, and before the event index `until`.
    /// `None` if no leader was known at `from`.
    pub(super) fn changed(&self, from: Stamp, until: u64) -> Option<bool> {
        let old = self.before(from).find(|all| !all.is_empty())?;
        let later = (self.0.iter()).filter(|(s, _)| (from.index..until).contains(&s.index));
        let mut claimants = later.flat_map(|(_, claimants)| claimants);
        Some(old.len() > 1 || claimants.any(|node| !old.contains(node)))
    }

    /// What the reader of a verdict must know: the faults on a leader that led to no failover, and
    /// several servers that still claimed to lead at the end.
    pub(crate) fn warnings(&self, faults: &Faults) -> Vec<String> {
        let hits_leader = |fault: &&Fault| {
            let leader = self.before(fault.start).find(|all| !all.is_empty());
            let deposes = matches!(
                fault.kind,
                Some(FaultKind::Pause | FaultKind::Kill | FaultKind::Cut)
            );
            deposes && fault.is_on_servers() && leader == Some(&fault.targets)
        };
        let applied = faults.all.iter().filter(|fault| fault.sure.is_some());
        let on_leader: Vec<&Fault> = applied.filter(hits_leader).collect();
        let mut warnings = Vec::new();
        for (n, fault) in on_leader.iter().enumerate() {
            let next = on_leader.get(n + 1).map_or(u64::MAX, |f| f.start.index);
            if self.changed(fault.start, next) == Some(false) {
                warnings.push(format!(
                    "fault {} ({} of the leader, {}) ended before another leader took over, so it tested no failover",
                    fault.id,
                    fault.fault,
                    fault.targets.join(", ")
                ));
            }
        }
        if let Some((_, several)) = self.0.last().filter(|(_, all)| all.len() > 1) {
            let (names, each) = match several.len() {
                2 => (several.join(" and "), "both"),
                _ => (several.join(", "), "all"),
            };
            warnings.push(format!(
                "{names} {each} claim to lead at the end of the run"
            ));
        }
        warnings
    }
}
