//! Writes the headline, the first lines of a run's report: what broke, when, why, and what would
//! have prevented it.
//!
//! A cause is stated only if the checker's evidence shows it. Whether the scenario expected the
//! violation is reported separately.

mod double_grant;
mod late_write;
mod phrases;
pub mod remedy;

use fencepost_checker::checks::{self};
use fencepost_checker::verdict::{Expected, Outcome, Role, Verdict};
use fencepost_findings::advice::{self, Advice};
use fencepost_history::{FaultKind, Mode};

pub use self::late_write::Late;
use self::phrases::fault_list;
use super::fault_effects;
use crate::read::cause::Cause;
use crate::read::exhibit::Exhibit;
use crate::read::scan::receipts::Told;
use crate::read::verdict::Check;
use crate::read::{Run, Token};
use crate::words::{Tone, about, clip, count, of as so_many, plainly, seconds};

/// The first lines of a report.
#[derive(Clone, Debug, PartialEq)]
pub struct Headline {
    /// The finding about the lock, in one or two sentences.
    pub what: String,
    /// The details: which clients were involved, when, and the cause.
    pub how: String,
    pub remedy: Option<Advice>,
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

/// Writes the headline of a run.
pub fn of(run: &Run) -> Headline {
    if run.verdicts.is_none() {
        let what = "This run has not been checked yet.";
        let how = "Run `fencepost check .` in its folder.";
        return Headline::new(Tone::Unsure, what, how);
    }

    // Every run under faults meets the limit of all leases, so that is not its news.
    let is_routine = |lead: &&Exhibit| {
        let is_limit = lead.check.name == checks::DOUBLE_HOLDER_LIMIT;
        run.is_generated() && is_limit && lead.check.result.expected == Expected::Any
    };
    // A gap or a failure of the harness matters more than what a generated scenario allows.
    let is_moot = |lead: &&Exhibit| {
        run.is_generated()
            && !lead.is_finding()
            && lead.check.as_expected()
            && run.outcome() != Some(Outcome::AsExpected)
    };
    match run
        .lead()
        .filter(|lead| !is_routine(lead) && !is_moot(lead))
    {
        Some(lead) => of_exhibit(run, lead),
        None => complete(held(run), run, None),
    }
}

/// Writes the headline of one violation.
pub(crate) fn of_exhibit(run: &Run, exhibit: &Exhibit) -> Headline {
    complete(violated(run, exhibit), run, Some(exhibit))
}

fn complete(mut line: Headline, run: &Run, exhibit: Option<&Exhibit>) -> Headline {
    // The missing token says nothing about a finding such as a stuck lock.
    if exhibit
        .is_none_or(|exhibit| !exhibit.is_finding() || (has_overrun(&exhibit.check) && damage(run)))
    {
        add_missing_token(&mut line, run);
    }
    line.what = fencepost_history::printable(&line.what).into_owned();
    line.how = fencepost_history::printable(&line.how).into_owned();
    line
}

/// Whether the check finds a client that went on after its lease.
fn has_overrun(check: &Check) -> bool {
    matches!(
        check.name.as_str(),
        checks::STALE_FENCE_ACCEPTED
            | checks::LOST_UPDATE
            | checks::LEASE_OVERRUN
            | checks::DOUBLE_HOLDER_LIMIT
            | checks::DOUBLE_HOLDER_CLIENT
    )
}

fn violated(run: &Run, exhibit: &Exhibit) -> Headline {
    let check = &exhibit.check;
    if let Some(line) = stale_leader(run).filter(|_| has_overrun(check)) {
        return line;
    }
    if let Some(late) = Late::of_exhibit(run, exhibit).filter(|_| has_overrun(check)) {
        if !late.refused() || damage(run) {
            return overwritten(run, exhibit, &late);
        }
        if !exhibit.is_finding() {
            return saved(run, &late);
        }
    }

    let account = match check.name.as_str() {
        checks::DOUBLE_HOLDER_SERVICE => double_grant::account(run.naming(), exhibit.details()),
        _ => None,
    };
    let mut how = account.unwrap_or_else(|| dated_reason(check));
    if check.name.starts_with(checks::DOUBLE_HOLDER) {
        // A finding has a count of its own.
        if !exhibit.is_finding() {
            how.push_str(&often(run, check));
        }
        if exhibit.may_explain(checks::LOST_UPDATE) || !has_lost_updates(run) {
            how.push_str(&spared(run));
        }
    }
    if let Some(cause) = Cause::of(run, exhibit) {
        how = format!("{how} {}", sentence(&cause.said(run.naming())));
    }

    Headline {
        remedy: remedy::of_exhibit(run, exhibit),
        ..Headline::new(Tone::Bad, with_cause(run, exhibit), how)
    }
}

/// What broke, after the fault that explains it best.
fn with_cause(run: &Run, exhibit: &Exhibit) -> String {
    let what = broken(run, &exhibit.check);
    let role = exhibit.details().operation.map(|op| op.role);
    let is_stale = matches!(role, Some(Role::StaleRelease | Role::StaleRenewal));
    let is_lost_grant =
        [checks::DOUBLE_HOLDER_SERVICE, checks::REVOKED_EARLY].contains(&&*exhibit.check.name);
    let is_on_servers = exhibit
        .prime_suspect()
        .is_some_and(|suspect| !suspect.kind.is_on_client());

    let is_near = exhibit
        .prime_suspect()
        .is_some_and(|suspect| suspect.is_near);
    match fault_effects::of_causes(run, exhibit).filter(|_| is_near) {
        Some(effect) if is_lost_grant && is_on_servers && !is_stale => {
            format!("{}, after {effect}.", what.trim_end_matches('.'))
        }
        Some(effect) if exhibit.is_finding() && !is_lost_grant => {
            let (first, rest) = what.split_at(1);
            format!("After {effect}, {}{rest}", first.to_lowercase())
        }
        _ => what,
    }
}

/// In an election, a leader that does not step down is the bug, and its late writes follow from it.
fn stale_leader(run: &Run) -> Option<Headline> {
    let mut elections = run.leadership().into_iter();
    elections.find(|lock| lock.no_leader.is_some() && lock.two_leaders.at_least.total > 0)?;
    let mut violated = run.verdicts.as_ref()?.violated();
    let check = violated.find(|check| check.name == checks::DOUBLE_HOLDER_CLIENT)?;
    let what = "A leader kept leading after its successor was elected.";
    Some(Headline {
        remedy: Some(advice::STEP_DOWN),
        ..Headline::new(Tone::Bad, what, dated_reason(check) + &spared(run))
    })
}

/// The reason of a violated check as a sentence, after the time of the violation.
fn dated_reason(check: &Check) -> String {
    let when = (check.time()).map_or(String::new(), |time| format!("At {}: ", seconds(time)));
    sentence(&format!("{when}{}", clip(&check.result.reason, 800)))
}

fn is_semaphore(run: &Run) -> bool {
    run.facts.mode == Mode::Semaphore && run.facts.permits.is_some_and(|permits| permits > 1)
}

/// States that the lock has no fencing token, and whether that excuses a lost update.
fn add_missing_token(line: &mut Headline, run: &Run) {
    if run.token == Token::AsDescribed {
        return;
    }
    line.what.push_str(" The lock has no fencing token.");
    let mut violated = run.verdicts.iter().flat_map(|v| v.violated());
    let has_other_cause = violated.any(|c| {
        c.name == checks::DOUBLE_HOLDER_SERVICE
            || (c.name == checks::LOST_UPDATE && !c.as_expected())
    });
    if run.token == Token::MissingAndWaived && damage(run) && !has_other_cause {
        line.how.push_str(
            " Without a token, the store cannot reject a late write, so lost-update is waived and does not fail the run.",
        );
        line.remedy.get_or_insert(advice::ISSUE_TOKENS);
    }
}

/// A sentence that counts the violations, if there were several.
fn often(run: &Run, check: &Check) -> String {
    let (n, grants) = (check.result.count, run.scan.grants());
    match n {
        0 | 1 => String::new(),
        _ => format!(
            " This happened {} times in {} grants.",
            count(n),
            count(grants)
        ),
    }
}

/// Whether an update was lost or overwritten.
fn damage(run: &Run) -> bool {
    let mut checks = run.verdicts.iter().flat_map(|v| v.violated());
    checks.any(|c| {
        matches!(
            c.name.as_str(),
            checks::STALE_FENCE_ACCEPTED | checks::LOST_UPDATE
        )
    })
}

fn overwritten(run: &Run, exhibit: &Exhibit, late: &Late<'_>) -> Headline {
    let client = late.client(run.scan.last);
    let what = match late.newer {
        Some(_) => "overwrote newer data: the lock alone did not protect this store",
        None => {
            "wrote after the lock had passed to another client: the lock alone cannot prevent that"
        }
    };
    Headline {
        remedy: remedy::of_exhibit(run, exhibit),
        ..Headline::new(
            Tone::Bad,
            format!("{client} {what}."),
            late.account(run.naming(), run.scan.last),
        )
    }
}

fn saved(run: &Run, late: &Late<'_>) -> Headline {
    let client = late.client(run.scan.last);
    let what = format!(
        "{client} could not overwrite newer data: the store rejected its old fencing token."
    );
    Headline {
        remedy: Some(advice::TOKENS_WERE_CHECKED),
        ..Headline::new(Tone::Good, what, late.account(run.naming(), run.scan.last))
    }
}

/// What the violation of this check means for the lock.
fn broken(run: &Run, check: &Check) -> String {
    let service = match (run.facts.foreign_worker, run.service_name()) {
        (true, _) => "the lock (library or service)",
        (false, "") => "the lock service",
        (false, system) => system,
    };
    let details = &check.result.details;
    let role = details.operation.as_ref().map(|op| op.role);
    match check.name.as_str() {
        checks::DOUBLE_HOLDER_SERVICE if details.grants.len() > 2 => "A semaphore had more holders than permits.".into(),
        checks::DOUBLE_HOLDER_SERVICE => {
            let why = match role {
                Some(Role::StaleRelease) => ", after a release by a client that no longer held it".into(),
                Some(Role::StaleRenewal) => ", after a renewal by a client that no longer held it".into(),
                Some(Role::IgnoredRenewal) => ": it was granted again despite a successful renewal".into(),
                _ => format!(": {service} granted it twice"),
            };
            format!("Two clients held one lock at once{why}.")
        }
        checks::DOUBLE_HOLDER_CLIENT if details.faults.iter().any(|fault| !fault.servers) => "A client kept using a lock that it no longer held, for longer than its fault can explain.".into(),
        checks::DOUBLE_HOLDER_CLIENT | checks::DOUBLE_HOLDER => "A client kept using a lock that it no longer held, although no fault had delayed that client.".into(),
        checks::DOUBLE_HOLDER_LIMIT => "A client still believed that it held a lock that another client had acquired: no lease can prevent that.".into(),
        checks::FENCE_MONOTONIC if details.grants.iter().any(|g| g.fence.is_none()) => "A grant had no valid fencing token, so a store cannot identify its holder.".into(),
        checks::FENCE_MONOTONIC => format!("The fencing tokens of {service} did not increase: a store that checks them cannot identify the current holder."),
        checks::OWNER_ONLY => {
            let call = match role {
                Some(Role::StaleRelease) => "release",
                Some(Role::StaleRenewal) => "renewal",
                _ => "release or renewal",
            };
            format!("A {call} reported success although the client did not hold the lock.")
        }
        checks::REVOKED_EARLY => format!("A client lost its lock although its lease had not expired: {service} revoked it."),
        checks::UNHELD_WRITE => "A client wrote without holding the lock.".into(),
        checks::STALE_FENCE_ACCEPTED => "The store accepted a write with an old fencing token after it had seen a newer one.".into(),
        checks::LOST_UPDATE => "Acknowledged updates were lost.".into(),
        checks::REJECTED_WRITE => "A write that the store rejected took effect.".into(),
        checks::HOLDER_REJECTED => "The store rejected the current holder of a lock.".into(),
        checks::LEASE_OVERRUN => "A client wrote after its lock had passed to another client.".into(),
        checks::LINEARIZABLE => format!("The responses of {service} contradict each other: no order of the calls explains them."),
        checks::SERVERS_RUN_ON => "A server exited although no fault had killed it.".into(),
        checks::RETURNS_IN_TIME => "A call to the lock did not return in time, although its worker was responsive.".into(),
        checks::FREED_IN_TIME_WAKEUP => "A waiting client was granted a released lock too late.".into(),
        checks::FREED_IN_TIME | checks::FREED_IN_TIME_ORPHAN | checks::FREED_IN_TIME_LEAK => "A lock stayed unavailable although no client held it.".into(),
        _ if let Some(symptom) = details.symptom => fencepost_findings::kind::symptom(symptom).into(),
        // An overtaken waiter has a rival's grant beside its own.
        checks::FAIR if details.grants.len() == 1 => "A waiting client was granted a released lock too late.".into(),
        checks::FAIR => "A client was overtaken in the queue of a service that promises first come, first served.".into(),
        checks::REENTRANT => "A client was refused a lock that it held itself.".into(),
        checks::DEADLOCK => "Clients deadlocked: each held a lock that another was waiting for.".into(),
        checks::HERD => "Each handoff wakes more than one waiter, so the lock slows down as more clients wait.".into(),
        checks::AVAILABLE => "The lock was unavailable when it should have been available.".into(),
        checks::LOST_EARLY => "A client abandoned a lock that it still held.".into(),
        other => format!("The check {} is violated.", clip(other, 60)),
    }
}

fn has_lost_updates(run: &Run) -> bool {
    let mut violated = run.verdicts.iter().flat_map(|answers| answers.violated());
    violated.any(|check| check.name == checks::LOST_UPDATE)
}

/// A sentence that states whether updates were lost.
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

/// The headline of a run that ended without a verdict on the lock.
fn inconclusive(run: &Run, outcome: Outcome, reason: String) -> Headline {
    let what = match outcome {
        Outcome::NotSeen => "The expected violation did not occur, so this run is inconclusive.",
        Outcome::FaultNotApplied => {
            "A fault did not take effect, so the lock was not tested against it."
        }
        Outcome::HarnessFailure => "The harness failed, so this run says nothing about the lock.",
        Outcome::Interrupted => "The run was interrupted, so the result is inconclusive.",
        Outcome::Malformed => "The record of this run is damaged, so the result is inconclusive.",
        _ => "This run did not exercise the lock enough for a verdict.",
    };
    let theirs = run.facts.foreign_worker;
    Headline {
        remedy: match outcome {
            Outcome::HarnessFailure if theirs => Some(advice::CHECK_WORKER),
            Outcome::NotSeen if theirs && lacks_point(run) => Some(advice::ADD_POINT),
            _ => None,
        },
        ..Headline::new(Tone::Unsure, what, reason)
    }
}

/// Whether a fault of the scenario waits for a named point, and no worker has stopped at one.
fn lacks_point(run: &Run) -> bool {
    let mut faults = run.scenario["faults"].as_array().into_iter().flatten();
    !run.scan.has_points && faults.any(|fault| fault["on"]["point"].is_string())
}

/// The headline of a run in which no check has evidence of a violation.
fn held(run: &Run) -> Headline {
    let verdicts = run.verdicts.as_ref();
    let outcome = run.outcome().unwrap_or(Outcome::Unknown);
    if run
        .findings
        .as_ref()
        .is_some_and(|own| own.strict_known && !own.stale_known.is_empty())
        && outcome == Outcome::NotSeen
    {
        let how =
            "Strict mode fails the run until its entry is removed from the file of known findings.";
        return Headline::new(Tone::Unsure, "A known finding did not occur.", how);
    }
    let reason = verdicts.map_or(String::new(), |v| sentence(&clip(&plainly(&v.reason), 400)));
    if outcome != Outcome::AsExpected {
        return inconclusive(run, outcome, reason);
    }
    let scan = &run.scan;
    let faults = fault_list(scan.faults.iter().filter(|f| f.applied()));
    let through = faults.map_or("without any fault".into(), |names| {
        format!("despite {names}")
    });
    let safe = |name: &str| {
        let mut checks = run.verdicts.iter().flat_map(|v| &v.checks);
        checks.any(|c| c.name == name && c.result.verdict == Verdict::Holds)
    };
    let exclusive = if is_semaphore(run) {
        "The semaphore stayed within its permits"
    } else {
        "The lock preserved mutual exclusion"
    };
    let what = match (
        safe(checks::DOUBLE_HOLDER_SERVICE),
        safe(checks::LOST_UPDATE),
    ) {
        (true, true) => format!("{exclusive} {through}, and no update was lost."),
        (true, false) => format!("{exclusive} {through}."),
        (false, true) => format!("No update was lost {through}."),
        (false, false) => {
            format!(
                "Nothing broke {through}, but clients rarely competed, so this is weak evidence."
            )
        }
    };
    let length = about(scan.last - scan.first.unwrap_or(0));
    let locks = scan.locks.iter().filter(|n| **n > 0).count();
    let idle = match spared_holders(run) {
        true => " No paused or partitioned client held a lock past its lease.",
        false => "",
    };
    let how = format!(
        "{} grants of {} in {length}.{idle}",
        count(scan.grants()),
        so_many(locks, "lock")
    );
    Headline::new(Tone::Good, what, how)
}

/// Whether workers were paused or partitioned, but none lost a lease as a result. Such a run tests
/// less than its faults suggest.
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

/// Capitalizes `text` and ends it with a full stop.
pub(crate) fn sentence(text: &str) -> String {
    let mut chars = text.chars();
    let first = chars.next().map(|c| c.to_uppercase().to_string());
    let text = format!("{}{}", first.unwrap_or_default(), chars.as_str());
    match text.ends_with(['.', '!', '?']) || text.is_empty() {
        true => text,
        false => text + ".",
    }
}

/// The headline of a report as plain text, for a terminal or a summary of many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Lines {
    /// The finding about the lock.
    pub what: String,
    /// The details: which clients were involved, when, and the cause.
    pub how: String,
    /// What prevented the damage or would have, and a command that demonstrates it.
    pub remedy: String,
}

impl Lines {
    pub fn of(run: &Run) -> Lines {
        let said = of(run);
        let remedy = said.remedy.map(|r| match remedy::command(r, run) {
            Some(command) => format!("{} To see {}, run: {command}", r.text, r.shows),
            None => r.text.to_owned(),
        });
        Lines {
            what: said.what,
            how: said.how,
            remedy: remedy.unwrap_or_default(),
        }
    }
}
