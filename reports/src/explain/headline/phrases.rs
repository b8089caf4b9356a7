//! Builds the phrases that the headlines (the first lines of a report) share: the names of clients,
//! tokens and faults, such as "a pause of worker 0".

use fencepost_checker::fold::{Naming, Who};
use fencepost_history::{FaultKind, names};

use crate::read::scan::receipts::Told;
use crate::words::{about, clip, list, of};

/// Names two clients by their workers if those differ, and in full otherwise. The clients of a
/// test always keep their own names, because `B` and `B6` are two clients of one worker.
pub(super) fn name_pair(naming: Naming, a: Who, b: Who) -> (String, String) {
    if a.worker == b.worker || naming == Naming::Actors {
        (naming.name(a), naming.name(b))
    } else {
        (naming.name(a.whole()), naming.name(b.whole()))
    }
}

/// ` (token 33)`, or nothing for a lock without fencing tokens.
pub(super) fn token(fence: Option<u64>) -> String {
    fence.map_or(String::new(), |f| format!(" (token {f})"))
}

/// Names up to three different faults. More are summarized by their number and kinds.
pub(super) fn fault_list<'a>(faults: impl Iterator<Item = &'a Told>) -> Option<String> {
    let faults: Vec<&Told> = faults.collect();
    let mut all: Vec<String> = faults.iter().map(|f| fault_name(f)).collect();
    all.dedup();
    if all.len() > 3 {
        let mut kinds: Vec<&str> = faults.iter().map(|f| f.name()).collect();
        kinds.sort_unstable();
        kinds.dedup();
        return Some(format!(
            "{} ({})",
            of(faults.len(), "fault"),
            clip(&list(&kinds), 80)
        ));
    }
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    (!all.is_empty()).then(|| list(&all))
}

fn fault_name(fault: &Told) -> String {
    let target = clip(&fault.aim(), 50);
    if let Some(name) = fault.name().strip_prefix(names::PROXY) {
        return format!("a disturbance ({}) of {target}", clip(name, 30));
    }
    match fault.fault.kind {
        Some(FaultKind::Pause) => format!("a pause of {target}"),
        Some(FaultKind::Kill) => format!("a crash of {target}"),
        Some(FaultKind::Cut) => format!("a partition of {target}"),
        Some(FaultKind::Packets) => format!("a degraded network at {target}"),
        Some(FaultKind::Clock) => match fault.jumped(&["wall_ms", "monotonic_ms"]) {
            Some(ns) if ns < 0 => format!("a clock set back by {} at {target}", about(-ns)),
            Some(ns) => format!("a clock set ahead by {} at {target}", about(ns)),
            None => format!("a skewed clock at {target}"),
        },
        Some(FaultKind::Disk) => format!("a disk fault at {target}"),
        Some(FaultKind::Failover) | None => format!("a {} of {target}", clip(fault.name(), 30)),
    }
}
