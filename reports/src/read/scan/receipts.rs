//! Collects each fault's receipts for the report. A receipt is the evidence in the history that a
//! fault took effect or was healed, such as a measured clock offset. The checker's own state tracks
//! only when each fault was active.

use std::collections::HashSet;
use std::sync::Arc;

use fencepost_checker::fold::{Fault, Stamp};
use fencepost_history::body::{self, Action, FaultStatus};
use fencepost_history::{FaultKind, FaultName, Value};

use crate::words::{about, clip, list, plainly, targets};

/// The most faults whose receipts are kept.
const MAX: usize = 2_000;

/// One fault and its receipts.
#[derive(Clone, Debug)]
pub struct Told {
    pub fault: Fault,
    /// The affected processes, as the nemesis names them.
    pub affects: Vec<String>,
    pub installed: Option<Stage>,
    pub healed: Option<Stage>,
    /// Whether a server may stop in response, as it may if synced data is lost.
    may_end: bool,
}

/// Outcome of installing or healing a fault, with its receipt.
#[derive(Clone, Debug, PartialEq)]
pub struct Stage {
    pub at: Stamp,
    pub status: FaultStatus,
    pub reason: Option<String>,
    pub receipt: Value,
}

impl Told {
    /// Whether its receipt shows that it took effect.
    pub fn applied(&self) -> bool {
        self.fault.sure.is_some()
    }

    pub fn name(&self) -> &str {
        match &*self.fault.fault {
            "" => "fault",
            name => name,
        }
    }

    /// The name that a report uses for the fault.
    pub(crate) fn label(&self) -> &str {
        if self.is_power_cut() {
            FaultName::PowerCut.name()
        } else {
            self.name()
        }
    }

    /// Whether this is a disk fault that makes a kill lose only the unsynced writes.
    pub(crate) fn is_power_cut(&self) -> bool {
        self.name() == FaultName::DiskLostFsync.name() && !self.may_end
    }

    /// Whether this is a failover that killed the leader, instead of asking it to hand over.
    pub(crate) fn is_failover_by_restart(&self) -> bool {
        self.name() == FaultName::Failover.name() && self.fault.kind == Some(FaultKind::Kill)
    }

    /// The fault's targets in words.
    pub fn aim(&self) -> String {
        let names: Vec<String> = self.fault.targets.iter().map(ToString::to_string).collect();
        targets(&names)
    }

    /// The affected processes in words, or the targets if none were recorded.
    pub fn whom(&self) -> String {
        match self.affects.is_empty() {
            true => self.aim(),
            false => targets(&self.affects),
        }
    }

    /// The processes that the fault is aimed at. A partition also affects those on its other side.
    fn victims(&self) -> String {
        // Another tool may record a role, such as `holder`, instead of a process.
        let targets = &self.fault.targets;
        if targets.iter().any(|name| name.contains(':')) {
            name_targets(targets)
        } else {
            self.whom()
        }
    }

    /// What happens when the fault is injected, and when it is healed.
    pub(crate) fn steps(&self) -> [String; 2] {
        let title = self.title();
        match self.clock_jump() {
            Some((distance, [there, back])) => [
                format!("the {title} is set {there} by {distance}"),
                format!("the {title} is set {back} again"),
            ],
            None if self.fault.kind == Some(FaultKind::Clock) => [
                format!("the {title} is skewed"),
                format!("the {title} is corrected"),
            ],
            None => [format!("the {title} begins"), format!("the {title} ends")],
        }
    }

    /// How far a clock was set, with the direction of the injection and that of the heal.
    pub(crate) fn clock_jump(&self) -> Option<(String, [&'static str; 2])> {
        let offset = self.jumped(&["wall_ms", "monotonic_ms"])?;
        let directions = if offset < 0 {
            ["back", "forward"]
        } else {
            ["forward", "back"]
        };
        Some((about(offset.saturating_abs()), directions))
    }

    /// A label such as `pause of worker 0`.
    pub fn title(&self) -> String {
        let unsure = match self.applied() {
            true => "",
            false => " (not proved)",
        };
        clip(
            &format!("{} of {}{unsure}", self.label(), self.victims()),
            80,
        )
    }

    /// The largest offset of these clocks in the receipt, in nanoseconds. It is negative for a
    /// clock that was set back, and `None` below one second.
    pub(crate) fn jumped(&self, clocks: &[&str]) -> Option<i64> {
        let nodes = members(&self.installed.as_ref()?.receipt);
        let processes = nodes.iter().flat_map(|(_, node)| members(node));
        let read =
            processes.flat_map(|(_, p)| clocks.iter().map(|c| p.get(c).and_then(Value::as_f64)));
        let furthest = read.flatten().max_by(|a, b| a.abs().total_cmp(&b.abs()))?;
        (furthest.abs() >= 1e3).then_some((furthest * 1e6) as i64)
    }

    /// The period in which it was active, in nanoseconds. Without a proven healing, it ends at
    /// `last`.
    pub fn span(&self, last: i64) -> Option<(i64, i64)> {
        let (from, (_, to)) = (self.fault.began().time, self.fault.span()?);
        Some((from, to.map_or(last, |t| t.time).max(from)))
    }
}

/// Names processes as `servers 0 and 2`, or as `server 1 and worker 2` if they are of both kinds.
fn name_targets(targets: &[Arc<str>]) -> String {
    let servers = targets.iter().map(|name| name.strip_prefix("node:"));
    match servers.collect::<Option<Vec<&str>>>() {
        Some(numbers) if numbers.len() > 1 => format!("servers {}", list(&numbers)),
        _ => plainly(&list(&Vec::from_iter(targets.iter().map(|name| &**name)))),
    }
}

fn members(value: &Value) -> &[(Arc<str>, Value)] {
    match value {
        Value::Map(members) => members,
        _ => &[],
    }
}

/// Receipts by the number of their fault in the fold.
#[derive(Default)]
pub(crate) struct Receipts {
    all: Vec<[Option<Stage>; 2]>,
    affects: Vec<Vec<String>>,
    /// The ids of the faults that a server may respond to by stopping.
    may_end: HashSet<Arc<str>>,
}

impl Receipts {
    /// Records an event about the fault with this number.
    pub(crate) fn push(&mut self, number: usize, told: &body::Told, at: Stamp) {
        if number >= MAX {
            return;
        }
        if self.all.len() <= number {
            self.all.resize(number + 1, [None, None]);
            self.affects.resize(number + 1, Vec::new());
        }
        if !told.affects.is_empty() {
            self.affects[number] = told.affects.iter().map(ToString::to_string).collect();
        }
        self.may_end.extend(told.may_end.then(|| told.id.clone()));
        let status = told.status.unwrap_or(FaultStatus::Indeterminate);
        if status == FaultStatus::Started {
            return;
        }
        let heals = usize::from(told.action == Action::Heal);
        self.all[number][heals] = Some(Stage {
            at,
            status,
            reason: told.reason.as_deref().map(|r| clip(r, 400)),
            receipt: told.receipt.clone(),
        });
    }

    /// The faults with their receipts, and how many more there were.
    pub(crate) fn join(mut self, faults: &[Fault]) -> (Vec<Told>, u64) {
        self.all.resize(faults.len().min(MAX), [None, None]);
        self.affects.resize(self.all.len(), Vec::new());
        let stages = self.all.into_iter().zip(self.affects);
        let told = faults.iter().zip(stages);
        let told = told.map(|(fault, ([installed, healed], affects))| Told {
            fault: fault.clone(),
            affects,
            installed,
            healed,
            may_end: self.may_end.contains(&fault.id),
        });
        (told.collect(), faults.len().saturating_sub(MAX) as u64)
    }
}
