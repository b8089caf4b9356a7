//! Names a fault by what it did, such as "the leader (server 1) was paused for 3.5 s".

use fencepost_checker::fold::Fault;
use fencepost_findings::incident::Suspect;
use fencepost_history::{FaultKind, FaultName, names};

use crate::read::Run;
use crate::read::exhibit::Exhibit;
use crate::read::scan::receipts::Told;
use crate::words::{about, clip, list};

/// The most faults that fit in a headline.
const MOST_CAUSES: usize = 2;

/// What the fault that explains the exhibit best has done, if there is such a fault.
pub(crate) fn of_cause(run: &Run, exhibit: &Exhibit) -> Option<String> {
    of_suspect(run, exhibit, exhibit.prime_suspect()?)
}

/// What the faults that a headline names have done. A finding's fault was chosen by comparing its
/// violations. An allowed violation had no such comparison, so each kind of suspect is named.
pub(crate) fn of_causes(run: &Run, exhibit: &Exhibit) -> Option<String> {
    if exhibit.is_finding() {
        return of_cause(run, exhibit);
    }

    let mut named: Vec<&Suspect> = Vec::new();
    for suspect in exhibit.suspects.iter().filter(|suspect| suspect.is_near) {
        if named.iter().all(|other| other.kind != suspect.kind) {
            named.push(suspect);
        }
    }
    if named.len() > MOST_CAUSES {
        return None;
    }

    named.sort_by_key(|suspect| suspect.start.index);
    let effects = named
        .iter()
        .filter_map(|suspect| of_suspect(run, exhibit, suspect));
    effects.reduce(|earlier, later| format!("{earlier}, and {later}"))
}

pub(crate) fn of_suspect(run: &Run, exhibit: &Exhibit, suspect: &Suspect) -> Option<String> {
    let told = run.scan.fault_at(suspect.start)?;
    let fault = &told.fault;
    let (whom, is_plural) = victims(run, fault);
    let was = if is_plural { "were" } else { "was" };

    Some(match fault.kind {
        _ if told.is_power_cut() => format!("{whom} lost power"),
        _ if told.is_failover_by_restart() => format!("{whom} {was} restarted for a failover"),
        Some(FaultKind::Failover) => format!("a failover replaced {whom}"),
        Some(FaultKind::Clock) => {
            let clock = if is_plural { "clocks" } else { "clock" };
            format!("the {clock} of {whom} {was} {}", clock_steps(told, exhibit))
        }
        _ => {
            let effect = suffered(fault, run.scan.last);
            format!("{whom} {}", effect.replacen("was", was, 1))
        }
    })
}

/// A kind of fault in words, such as "a kill of a worker" for `client-kill`.
pub(crate) fn of_kind(kind: FaultName) -> String {
    let victim = if kind.is_on_client() {
        "a worker"
    } else {
        "servers"
    };

    let name = kind.unprefixed();
    match name {
        FaultName::Failover | FaultName::PowerCut => format!("a {name}"),
        FaultName::Clock | FaultName::Disk | FaultName::Packets => {
            format!("a {name} fault of {victim}")
        }
        _ => format!("a {name} of {victim}"),
    }
}

/// The processes that a fault has struck, and whether there are several.
fn victims(run: &Run, fault: &Fault) -> (String, bool) {
    let (noun, prefix) = if fault.is_on_servers() {
        ("server", "node:")
    } else {
        ("worker", "worker:")
    };
    let targets = fault.targets.iter();
    let numbers: Vec<&str> = targets.filter_map(|t| t.strip_prefix(prefix)).collect();
    let leaders = run.scan.fold.leaders_before(fault.start);
    let has_leader = leaders.iter().any(|leader| fault.targets.contains(leader));
    let is_all = fault.is_on_servers() && run.facts.nodes == Some(numbers.len() as u64);

    let name = match numbers[..] {
        [] => clip(&crate::words::plainly(&fault.targets.join(", ")), 50),
        [_] if is_all => "the server".into(),
        [number] if has_leader => format!("the leader ({noun} {number})"),
        [number] => format!("{noun} {number}"),
        _ if is_all => "all servers".into(),
        _ if has_leader => format!("{noun}s {} (the leader among them)", list(&numbers)),
        _ => format!("{noun}s {}", list(&numbers)),
    };
    (name, numbers.len() > 1)
}

/// The jumps of a clock that fell between the first grant and the violation. The heal is a jump
/// too, in the other direction.
fn clock_steps(told: &Told, exhibit: &Exhibit) -> String {
    let Some((distance, [there, back])) = told.clock_jump() else {
        return "skewed".into();
    };
    let fault = &told.fault;
    let granted = exhibit.details().grants.first().map(|grant| grant.acquire);
    let has_healed =
        (fault.heal.zip(exhibit.check.time())).is_some_and(|(heal, at)| heal.time <= at);
    let was_set_earlier =
        (fault.sure.zip(granted)).is_some_and(|(sure, grant)| sure.index < grant.index);

    match (has_healed, was_set_earlier) {
        (false, _) => format!("set {there} by {distance}"),
        (true, true) => format!("set {back} again by {distance}"),
        (true, false) => format!("set {there} by {distance} and then {back} again"),
    }
}

/// What a fault did to a process, and for how long: `was paused for 2.5 s`.
pub(crate) fn suffered(fault: &Fault, last: i64) -> String {
    let length = length(fault, last).map_or(String::new(), |l| format!(" for {}", about(l)));
    if let Some(name) = fault.fault.strip_prefix(names::PROXY) {
        return format!("was disturbed{length} ({})", clip(name, 30));
    }
    match fault.kind {
        Some(FaultKind::Pause) => format!("was paused{length}"),
        Some(FaultKind::Cut) => format!("was partitioned{length}"),
        Some(FaultKind::Packets) => format!("had a degraded network{length}"),
        Some(FaultKind::Clock) => "had a skewed clock".into(),
        Some(FaultKind::Kill) => "was killed".into(),
        Some(FaultKind::Disk) => "had a faulty disk".into(),
        Some(FaultKind::Failover) | None => format!("was affected by a fault{length}"),
    }
}

/// How long a fault lasted, or `None` if it was skipped. A fault that was never healed lasts until
/// `last`.
fn length(fault: &Fault, last: i64) -> Option<i64> {
    let (verified, heal) = fault.span()?;

    // A network fault is already active while its probes wait in vain, which takes half a second.
    // A trace and its diagram date every fault on the servers from its injection too.
    let is_network = matches!(fault.kind, Some(FaultKind::Cut | FaultKind::Packets));
    let from = if is_network || fault.is_on_servers() {
        fault.start
    } else {
        verified
    };

    Some(heal.map_or(last, |heal| heal.time) - from.time)
}

#[cfg(test)]
mod tests {
    use fencepost_history::Stamp;

    use super::*;

    #[test]
    fn a_fault_on_a_server_includes_its_verification() {
        let at = |millis: i64| Stamp {
            index: 0,
            time: millis * 1_000_000,
        };
        let partition = Fault {
            id: "f1".into(),
            fault: "partition".into(),
            kind: Some(FaultKind::Cut),
            targets: vec!["node:0".into()],
            workers: Vec::new(),
            nodes: true,
            start: at(1000),
            sure: Some(at(1500)),
            heal: Some(at(1501)),
            end: Some(at(1600)),
            recovered: None,
            skipped: false,
            indeterminate: false,
            reason: None,
            serves: None,
        };

        assert_eq!(suffered(&partition, 0), "was partitioned for 501 ms");

        let pause = Fault {
            kind: Some(FaultKind::Pause),
            ..partition
        };
        assert_eq!(suffered(&pause, 0), "was paused for 501 ms");
    }
}
