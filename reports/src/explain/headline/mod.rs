//! What a run says of the lock, for a reader who has to decide: what broke, when, why, and what
//! would have prevented it.
//!
//! Whether the scenario expected it is told elsewhere: an expected violation is a violation of the
//! lock all the same.

mod double_grant;
mod late_write;
pub mod remedy;

use fencepost_checker::checks::{self};
use fencepost_checker::fold::F;
use fencepost_checker::verdict::{Outcome, Verdict};
use fencepost_history::FaultKind;

pub use self::late_write::Late;
pub(crate) use self::late_write::suffered;
use self::remedy::Remedy;
use crate::read::Run;
use crate::read::cause::Cause;
use crate::read::scan::excerpt::{Act, held_until};
use crate::read::scan::receipts::Told;
use crate::read::verdict::Check;
use crate::words::{Tone, about, clip, count, list, of as so_many, plainly, seconds};

/// The first lines of a report.
#[derive(Clone, Debug, PartialEq)]
pub struct Headline {
    /// What is true of the lock, in one or two sentences.
    pub what: String,
    /// Who did it, when, and why.
    pub how: String,
    pub remedy: Option<Remedy>,
    pub tone: Tone,
}

impl Headline {
    fn new(tone: Tone, what: impl Into<String>, how: impl Into<String>) -> Headline {
        Headline {
            what: what.into(),
            how: how.into(),
            remedy: None,
            tone,
        }
    }
}

/// What this run says of its lock.
pub fn of(run: &Run) -> Headline {
    let mut line = told(run);
    line.what = fencepost_history::printable(&line.what).into_owned();
    line.how = fencepost_history::printable(&line.how).into_owned();
    line
}

fn told(run: &Run) -> Headline {
    let Some(verdicts) = &run.verdicts else {
        let what = "Nobody has judged this run yet.";
        return Headline::new(
            Tone::Unsure,
            what,
            "Judge the folder with `fencepost check`.",
        );
    };
    let late = Late::of(run);
    match verdicts.told() {
        Some(check) => violated(run, check, late.as_ref()),
        None => held(run),
    }
}

fn violated(run: &Run, check: &Check, late: Option<&Late<'_>>) -> Headline {
    let overran = matches!(
        check.name.as_str(),
        checks::STALE_FENCE_ACCEPTED
            | checks::LOST_UPDATE
            | checks::LEASE_OVERRUN
            | checks::DOUBLE_HOLDER_LIMIT
            | checks::DOUBLE_HOLDER_CLIENT
    );
    if let Some(late) = late.filter(|_| overran) {
        return match late.refused() && !damage(run) {
            true => saved(run, late),
            false => overwritten(run, check, late),
        };
    }
    let at = check.result.story.last();
    let when = at.map_or(String::new(), |s| format!("At {}: ", seconds(s.time)));
    let twice = match check.name.as_str() {
        checks::DOUBLE_HOLDER_SERVICE => double_grant::of(run),
        _ => None,
    };
    let what = match &twice {
        Some(t) if t.stray => {
            "Two clients held one lock at once: it was released by one that did not hold it.".into()
        }
        _ => broken(run, check.name.as_str()),
    };
    let reason = || sentence(&format!("{when}{}", clip(&check.result.reason, 400)));
    let mut how = twice.map_or_else(reason, |t| t.how);
    if check.name.starts_with(checks::DOUBLE_HOLDER) {
        how.push_str(&often(run, check));
        how.push_str(&spared(run));
    }
    if let Some(cause) = Cause::of(run) {
        how = format!("{how} {}", sentence(&cause.said()));
    }
    Headline {
        remedy: remedy::of(&check.name, run),
        ..Headline::new(Tone::Bad, what, how)
    }
}

/// How many times, where it was more than once.
fn often(run: &Run, check: &Check) -> String {
    let (n, grants) = (check.result.count, run.scan.grants());
    match n {
        0 | 1 => String::new(),
        _ => format!(
            " It was seen {} times in {} grants.",
            count(n),
            count(grants)
        ),
    }
}

/// Whether something was lost or overwritten.
fn damage(run: &Run) -> bool {
    let mut checks = run.verdicts.iter().flat_map(|v| v.violated());
    checks.any(|c| {
        matches!(
            c.name.as_str(),
            checks::STALE_FENCE_ACCEPTED | checks::LOST_UPDATE
        )
    })
}

fn overwritten(run: &Run, check: &Check, late: &Late<'_>) -> Headline {
    let client = late.client(run.scan.last);
    let (did, so) = match late.newer {
        Some(_) => (
            "overwrote newer data",
            "the lock alone did not protect this store",
        ),
        None => (
            "wrote while another held the lock",
            "the lock alone cannot prevent that",
        ),
    };
    let (writer, rival) = late.names();
    let fence = |f: Option<u64>| f.map_or(String::new(), |f| format!(" (fence {f})"));
    let newer = match late.newer {
        Some(newer) => {
            let at = newer.answered.map_or(0, |a| a.time);
            let fence = fence(late.rival.fence);
            format!("what {rival}{fence} had written at {}", seconds(at))
        }
        None => format!("the lock of {rival}"),
    };
    let verb = if late.newer.is_some() {
        "replaced"
    } else {
        "ignored"
    };
    let ended = seconds(held_until(late.held).unwrap_or(late.held.end_time()));
    let ended = match late.held.ttl {
        Some(_) => format!("the lease of {writer} had ended at {ended}"),
        None => format!("{writer} had lost its session, and the lock with it"),
    };
    let how = format!(
        "At {} the write of {writer}{} {verb} {newer}: {ended}{}.",
        seconds(late.at().time),
        fence(late.held.fence),
        late.fault
            .map_or(String::new(), |f| format!(", while it {}", passive(f))),
    );
    Headline {
        remedy: remedy::of(&check.name, run),
        ..Headline::new(Tone::Bad, format!("{client} {did}: {so}."), how)
    }
}

fn saved(run: &Run, late: &Late<'_>) -> Headline {
    let client = late.client(run.scan.last);
    let fences = late
        .write
        .op
        .fence
        .zip(late.store.map(|s| s.highest).or(late.rival.fence));
    let fences = fences.map_or(String::new(), |(a, b)| format!(" (fence {a} < {b})"));
    let (writer, rival) = late.names();
    let stands = match late.newer {
        Some(_) => format!("{rival}'s update stands"),
        None => format!("the lock was {rival}'s by then"),
    };
    let how = format!(
        "At {} the late write of {writer} was refused{fences}; {stands}.",
        seconds(late.at().time),
    );
    Headline {
        remedy: Some(remedy::PROTECTED),
        ..Headline::new(
            Tone::Good,
            format!(
                "{client} could not overwrite newer data: the store refused its old fencing token."
            ),
            how,
        )
    }
}

fn passive(fault: &fencepost_checker::fold::Fault) -> &'static str {
    match fault.kind {
        Some(FaultKind::Pause) => "was paused",
        Some(FaultKind::Cut) => "was cut off",
        Some(FaultKind::Packets) => "heard little through a bad network",
        Some(FaultKind::Clock) => "trusted a wrong clock",
        _ => "was under a fault",
    }
}

/// What the story says was done to another's lock.
fn wronged(run: &Run) -> &'static str {
    let close = &run.scan.close;
    let told = |a: &&Act| close.told(a.op.invoke.index);
    let mut done = close.acts.iter().filter(told).map(|a| a.op.f);
    match done.rfind(|f| matches!(f, F::Renew | F::Release)) {
        Some(F::Renew) => "renewed",
        Some(_) => "released",
        None => "released or renewed",
    }
}

/// What is true of a lock on which this check is violated.
fn broken(run: &Run, check: &str) -> String {
    let system = run.facts.system.name.as_str();
    let service = match (run.facts.foreign_worker, system) {
        (true, _) | (_, "") => "the lock".to_owned(),
        (false, system) => system.to_owned(),
    };
    match check {
        checks::DOUBLE_HOLDER_SERVICE => format!("Two clients held one lock at once: {service} gave it away twice{}.", after(run)),
        checks::DOUBLE_HOLDER_CLIENT | checks::DOUBLE_HOLDER => "A client went on using a lock that it no longer had, though nothing had held it up.".into(),
        checks::DOUBLE_HOLDER_LIMIT => "A client still believed in its lock when another already had it: no lease can prevent that.".into(),
        checks::FENCE_MONOTONIC => {
            let store = match run.store.refused {
                0 => "a store that checks them would refuse the rightful holder",
                _ => "the store, which checks them, refused who held the lock by right",
            };
            format!("Fencing tokens of {service} went backwards: {store}.")
        }
        checks::OWNER_ONLY => format!("A client {} a lock that was not its own, and {service} let it.", wronged(run)),
        checks::UNHELD_WRITE => "A client wrote without holding the lock.".into(),
        checks::STALE_FENCE_ACCEPTED => "The store took an older holder's write after a newer one's: it checks no fencing tokens.".into(),
        checks::LOST_UPDATE => "Acknowledged updates were lost: the lock did not keep its clients apart.".into(),
        checks::LEASE_OVERRUN => "A client wrote after its lock had passed to another.".into(),
        checks::LINEARIZABLE => format!("The answers of {service} contradict each other: no order of the calls explains them."),
        checks::SERVERS_RUN_ON => format!("A server of {service} ended by itself."),
        checks::FREED_IN_TIME => "A lock stayed taken although nobody held it any longer.".into(),
        checks::FAIR => "A client was overtaken in the queue of a service that promises first come, first served.".into(),
        checks::REENTRANT => "A client was refused a lock that it held itself.".into(),
        checks::DEADLOCK => "Clients waited for each other's locks in a circle: each held one that another wanted.".into(),
        checks::HERD => "Each hand-over wakes more waiters than one: the more clients wait, the slower the lock.".into(),
        checks::AVAILABLE => "The lock could not be had when it should have been.".into(),
        checks::LOST_EARLY => "A client gave up a lock that it still held, and its work with it.".into(),
        other => format!("The check {} is violated.", clip(other, 60)),
    }
}

/// The faults that the service itself was under: `, after the death of node 2`.
fn after(run: &Run) -> String {
    let faults = run.scan.faults.iter();
    match nouns(faults.filter(|f| f.fault.nodes && f.applied())) {
        names if names.is_empty() => String::new(),
        names => format!(", after {names}"),
    }
}

/// Up to three different faults, as a sentence names them; of more, their number and kinds.
fn nouns<'a>(faults: impl Iterator<Item = &'a Told>) -> String {
    let faults: Vec<&Told> = faults.collect();
    let mut all: Vec<String> = faults.iter().map(|f| noun(f)).collect();
    all.dedup();
    if all.len() > 3 {
        let mut kinds: Vec<&str> = faults.iter().map(|f| f.name()).collect();
        kinds.sort_unstable();
        kinds.dedup();
        return format!(
            "{} ({})",
            so_many(faults.len(), "fault"),
            clip(&list(&kinds), 80)
        );
    }
    let all: Vec<&str> = all.iter().map(String::as_str).collect();
    list(&all)
}

fn noun(fault: &Told) -> String {
    let of = clip(&fault.aim(), 50);
    match fault.fault.kind {
        Some(FaultKind::Pause) => format!("a pause of {of}"),
        Some(FaultKind::Kill) => format!("the death of {of}"),
        Some(FaultKind::Cut) => format!("a partition of {of}"),
        Some(FaultKind::Packets) => format!("a bad network at {of}"),
        Some(FaultKind::Clock) => match fault.jumped() {
            Some(ns) if ns < 0 => format!("a clock set back by {} at {of}", about(-ns)),
            Some(ns) => format!("a clock set ahead by {} at {of}", about(ns)),
            None => format!("a wrong clock at {of}"),
        },
        Some(FaultKind::Disk) => format!("a bad disk under {of}"),
        Some(FaultKind::Failover) | None => format!("a {} of {of}", clip(fault.name(), 30)),
    }
}

/// What it cost, or did not.
fn spared(run: &Run) -> String {
    let mut checks = run.verdicts.iter().flat_map(|v| &v.checks);
    let Some(lost) = checks.find(|c| c.name == checks::LOST_UPDATE) else {
        return String::new();
    };
    match (lost.result.verdict, lost.result.count) {
        (Verdict::Holds, _) => " No update was lost.".into(),
        (Verdict::Violated, 1) => " An acknowledged update was lost.".into(),
        (Verdict::Violated, n) => format!(" {} acknowledged updates were lost.", count(n)),
        (Verdict::Unknown, _) => String::new(),
    }
}

/// No check with evidence was violated.
fn held(run: &Run) -> Headline {
    let verdicts = run.verdicts.as_ref();
    let outcome = verdicts.map_or(Outcome::Unknown, |v| v.outcome);
    let reason = verdicts.map_or(String::new(), |v| sentence(&clip(&plainly(&v.reason), 400)));
    if outcome != Outcome::AsExpected {
        let what = match outcome {
            Outcome::NotSeen => {
                "What this run was to show did not happen: it says nothing against the lock, nor for it."
            }
            Outcome::FaultNotApplied => {
                "A fault did not take hold: this run says nothing of how the lock bears it."
            }
            Outcome::HarnessFailure => "The run itself failed: it says nothing of the lock.",
            Outcome::Interrupted => "The run was interrupted: it says little of the lock.",
            Outcome::Malformed => "The record of this run is damaged: it says little of the lock.",
            _ => "This run put the lock to too little of a test to say anything of it.",
        };
        let theirs = run.facts.foreign_worker;
        return Headline {
            remedy: match outcome {
                Outcome::HarnessFailure if theirs => Some(remedy::WORKER),
                Outcome::NotSeen if theirs => Some(remedy::POINT),
                _ => None,
            },
            ..Headline::new(Tone::Unsure, what, reason)
        };
    }
    let scan = &run.scan;
    let through = match nouns(scan.faults.iter().filter(|f| f.applied())) {
        names if names.is_empty() => "without any fault".to_owned(),
        names => format!("through {names}"),
    };
    let safe = |name: &str| {
        let mut checks = run.verdicts.iter().flat_map(|v| &v.checks);
        checks.any(|c| c.name == name && c.result.verdict == Verdict::Holds)
    };
    let what = match (
        safe(checks::DOUBLE_HOLDER_SERVICE),
        safe(checks::LOST_UPDATE),
    ) {
        (true, true) => {
            format!("The lock kept its clients apart {through}, and no update was lost.")
        }
        (true, false) => format!("The lock kept its clients apart {through}."),
        (false, true) => format!("No update was lost {through}."),
        (false, false) => {
            format!("Nothing broke {through}; two clients hardly met, so that this says little.")
        }
    };
    let length = about(scan.last - scan.first.unwrap_or(0));
    let locks = scan.locks.iter().filter(|n| **n > 0).count();
    let idle = match spared_holders(run) {
        true => {
            " No lease ran out under its holder: whoever was stopped or cut off had no lock for so long."
        }
        false => "",
    };
    let how = format!(
        "{} grants of {} in {length}.{idle}",
        count(scan.grants()),
        so_many(locks, "lock")
    );
    Headline::new(Tone::Good, what, how)
}

/// Workers were stopped or cut off, and nobody lost a lease by it: the lock was not put to the test
/// that this looks like.
fn spared_holders(run: &Run) -> bool {
    let hits = |f: &&Told| {
        let holds_up = matches!(f.fault.kind, Some(FaultKind::Pause | FaultKind::Cut));
        f.applied() && holds_up && !f.fault.workers.is_empty()
    };
    let mut checks = run.verdicts.iter().flat_map(|v| &v.checks);
    let limit = checks.find(|c| c.name == checks::DOUBLE_HOLDER_LIMIT);
    let idle = limit.is_some_and(|c| c.result.verdict == Verdict::Unknown);
    idle && run.facts.system.lease && run.scan.faults.iter().any(|f| hits(&f))
}

/// With a capital at its beginning and a full stop at its end.
fn sentence(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().map(|c| c.to_uppercase().to_string());
    let text = format!("{}{}", first.unwrap_or_default(), chars.as_str());
    match text.ends_with(['.', '!', '?']) || text.is_empty() {
        true => text,
        false => text + ".",
    }
}

/// The first lines of a report in plain text: for a terminal, and for who tells of many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Lines {
    /// What is true of the lock.
    pub what: String,
    /// Who did it, when, and why.
    pub how: String,
    /// What would have prevented it, or did, and the command that shows it.
    pub remedy: String,
}

impl Lines {
    /// Of this run.
    pub fn of(run: &Run) -> Lines {
        let said = of(run);
        let remedy = said.remedy.map(|r| match r.command(run) {
            Some(command) => format!("{} Shown by: {command}", r.text),
            None => r.text.to_owned(),
        });
        Lines {
            what: said.what,
            how: said.how,
            remedy: remedy.unwrap_or_default(),
        }
    }
}
