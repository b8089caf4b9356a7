//! Checks an application's log for lock violations, for `fencepost check`. A log may lack lines, so
//! two acquires with no release between them do not prove that two clients held the lock at once.
//!
//! The log is first checked as it stands. If that finds a violation, it is checked again, assuming
//! that each hold without a logged release ended at the last line that shows its client with the
//! lock. The violation is reported only if it remains, or if a logged lease was still running. With
//! `--complete`, the user declares that no line is missing, and the second check is skipped.

use std::time::Duration;

use fencepost_checker::checks::DOUBLE_HOLDER_SERVICE;
use fencepost_checker::explain::Explanation;
use fencepost_checker::{CheckError, Leases, ModelKind, Outcome, Report, Spent, clip};
use fencepost_history::import::Source::{self, ImpliedRelease, Line, MissingRelease, Unmatched};
use fencepost_history::import::{Evidence, Imported, Place};

use super::answer::key_words;

/// One hour in nanoseconds. Local time steps back by this much when summer time ends.
const HOUR: u64 = 3_600_000_000_000;
const READERS: &str = "two readers held the lock together: to allow that, use --model shared";

/// Checks imported logs, and allows for missing lines unless `is_complete`. The function `check`
/// runs the model on the events that come from the given sources.
pub(super) fn check(
    logs: &Imported,
    kind: ModelKind,
    is_complete: bool,
    check: impl Fn(&[Source]) -> Result<Report, CheckError>,
) -> Result<Report, CheckError> {
    let written = [Line, Unmatched, ImpliedRelease];
    let mut report = check(if is_complete { &written[..2] } else { &written })?;
    let Outcome::Violated(why) = &report.outcome else {
        if let Some(reason) = hidden_overlap(logs, kind, &report) {
            report.withdraw_pass(reason);
        }
        return Ok(report);
    };
    if !is_complete && why.class != DOUBLE_HOLDER_SERVICE {
        let mut proven = check(&[Line, ImpliedRelease, MissingRelease])?;
        if proven.outcome == Outcome::Linearizable {
            let reason = step_back(logs, why).unwrap_or_else(|| missing_line(logs, why));
            report.notes = proven.notes;
            return Ok(withdrawn(report, &reason));
        }
        // A key passes only if it passes as it is written.
        proven.undecided = proven.keys.saturating_sub(report.held + proven.violated);
        (proven.held, proven.holding) = (report.held, report.holding);
        report = proven;
    }
    Ok(reviewed(logs, kind, is_complete, report))
}

/// Rewords a violation in terms of the overlapping holds, or withdraws it if the first overlap may
/// be harmless, for example because a clock stepped back.
fn reviewed(logs: &Imported, kind: ModelKind, is_complete: bool, mut report: Report) -> Report {
    let Outcome::Violated(why) = &mut report.outcome else {
        return report;
    };
    let by_lease = why.class == DOUBLE_HOLDER_SERVICE;
    let may_be_token = kind.has_tokens() && !by_lease && why.class != "overlapping-holds";
    let holds = overlap(logs, kind, why.key.as_deref(), &why.evidence, by_lease);
    let doubt = match &holds {
        Some((a, b)) if a.is_shared && b.is_shared => Some(READERS.to_owned()),
        Some((earlier, later)) if !is_complete => {
            ignored_line(logs, earlier, later).or_else(|| unread_line(logs, earlier, later))
        }
        None if may_be_token => cut_line(logs, why),
        _ => None,
    };
    if let Some(reason) = step_back(logs, why).or(doubt) {
        return withdrawn(report, &reason);
    }
    match holds.map(|(earlier, later)| described(logs, &earlier, &later)) {
        Some(text) if may_be_token => why.summary = format!("{text}; {}", why.summary),
        Some(text) => why.summary = text,
        None => {}
    }
    let source = |index| logs.evidence(index).map(|event| event.source);
    why.story
        .retain(|step| matches!(source(step.index), Some(Line | Unmatched)));
    for violation in &mut report.violations {
        let key = violation.key.as_deref();
        if violation.key == why.key {
            violation.summary.clone_from(&why.summary);
        } else if let Some((earlier, later)) = overlap(logs, kind, key, &[], false) {
            violation.summary = described(logs, &earlier, &later);
        }
    }
    report
}

fn withdrawn(mut report: Report, reason: &str) -> Report {
    let mut spent = Spent::default();
    if let Outcome::Violated(why) = &report.outcome {
        spent.key.clone_from(&why.key);
    }
    spent.reason = key_words(spent.key.as_deref()) + reason;
    report.withdraw_violations(Outcome::Unknown(spent));
    report
}

/// A reason why two holds may overlap, although the model accepts the log.
fn hidden_overlap(logs: &Imported, kind: ModelKind, report: &Report) -> Option<String> {
    if let Some(place) = &logs.double_hold {
        return Some(format!(
            "the grant at {place} is to an owner that already held the lock and that releases it twice, so two threads may have held it together: log the thread and name it in --fields process=NAME+NAME, or use --model reentrant"
        ));
    }

    let relies_on_expiry = Leases::have_decided(report) && !kind.has_tokens();
    let place = logs.late_release.as_ref().filter(|_| relies_on_expiry)?;
    Some(format!(
        "the release at {place} follows the grant to another client, so its client may have worked on after its lease: log whether it still held the lock and name that in --fields held=NAME, or use --model fenced-mutex-leased if tokens protect the data"
    ))
}

fn events_of<'a>(logs: &'a Imported, key: Option<&str>) -> impl Iterator<Item = Evidence<'a>> {
    let all = (0..).map_while(|index| logs.evidence(index));
    all.filter(move |event| event.key == key)
}

/// Finds two grants whose holds overlap. If the violation cites events, the later grant must be
/// among them. A log line must show the earlier holder after the later grant, unless `by_lease` is
/// set and the violation cites the earlier grant.
fn overlap<'a>(
    logs: &'a Imported,
    kind: ModelKind,
    key: Option<&str>,
    cited: &[u64],
    by_lease: bool,
) -> Option<(Evidence<'a>, Evidence<'a>)> {
    let allows_readers = match kind {
        ModelKind::Semaphore { permits: 2.. } | ModelKind::WeightedSemaphore { .. } => return None,
        other => matches!(other, ModelKind::Shared | ModelKind::ReentrantShared),
    };
    let mut earlier: Vec<Evidence<'_>> = Vec::new();
    for grant in events_of(logs, key).filter(|event| event.last_seen.is_some()) {
        earlier.retain(|other| {
            let is_seen_later = other.last_seen.is_some_and(|at| at.time > grant.at.time);
            is_seen_later || by_lease && cited.contains(&other.index)
        });
        let conflicts = |other: &Evidence<'_>| {
            other.owner != grant.owner && !(allows_readers && other.is_shared && grant.is_shared)
        };
        let is_cited = cited.is_empty() || cited.contains(&grant.index);
        match earlier.iter().position(conflicts) {
            Some(n) if is_cited => return Some((earlier.remove(n), grant)),
            _ => earlier.push(grant),
        }
    }
    None
}

fn described(logs: &Imported, earlier: &Evidence<'_>, later: &Evidence<'_>) -> String {
    let (first, second) = (clip(earlier.owner), clip(later.owner));
    let [seen, later_seen] = [earlier, later].map(|grant| grant.last_seen.unwrap_or(grant.at));
    let length = |end: i64| Duration::from_nanos(end.abs_diff(later.at.time));
    let overlap = if seen.time <= later.at.time {
        format!("{:?} earlier, and its lease still ran", length(seen.time))
    } else if logs.resolution.is_none() {
        "so the holds overlap".to_owned()
    } else if later_seen.time > later.at.time {
        format!(
            "so the holds overlap for {:?}",
            length(seen.time.min(later_seen.time))
        )
    } else {
        format!("so the holds overlap for up to {:?}", length(seen.time))
    };
    format!(
        "{second} acquired the lock at {} while {first} held it: {first} acquired it at {} and was last seen with it at {seen}, {overlap}",
        later.at, earlier.at
    )
}

/// Describes the missing log line, for a violation that is only due to that missing line.
fn missing_line(logs: &Imported, why: &Explanation) -> String {
    let gaps = events_of(logs, why.key.as_deref())
        .filter(|event| matches!(event.source, MissingRelease | Unmatched));
    let cited = why.evidence.first().copied().unwrap_or(0);
    let missing = match gaps.min_by_key(|gap| (gap.index < cited, gap.index)) {
        Some(gap) if gap.source == MissingRelease => format!(
            "no line shows the release by {}, which was last seen with the lock at {}",
            clip(gap.owner),
            gap.at
        ),
        Some(gap) => format!(
            "no line shows the grant that {} releases or renews at {}",
            clip(gap.owner),
            gap.at
        ),
        None => why.summary.clone(),
    };
    format!(
        "{missing}, so an overlap is possible but not shown: log every grant and release, or use --complete if no line is missing"
    )
}

fn step_back(logs: &Imported, why: &Explanation) -> Option<String> {
    let cited = why
        .evidence
        .iter()
        .filter_map(|index| logs.evidence(*index));
    let times: Vec<i64> = cited.map(|event| event.at.time).collect();
    let is_near = |step: i64| times.iter().any(|time| time.abs_diff(step) <= HOUR);
    let (place, _) = logs.steps_back().find(|(_, step)| is_near(*step))?;
    Some(format!(
        "the times step back at {place}, as they do when a clock is set or summer time ends, so the order of the holds is not known: if the times are right, sort the file by them"
    ))
}

/// Returns a reason to doubt an overlap, if an ignored line may be the earlier holder's release. If
/// that holder appears after the later grant, two ignored lines are needed: its release and its
/// next grant.
fn ignored_line(logs: &Imported, earlier: &Evidence<'_>, later: &Evidence<'_>) -> Option<String> {
    let seen = earlier.last_seen.filter(|seen| seen.time > later.at.time);
    let (start, end) = (earlier.at.place, seen.unwrap_or(later.at).place);
    let is_between = |place: &&Place| {
        let is_after_start = place.input == start.input && place.line > start.line;
        let is_before_end = place.input == end.input && place.line < end.line;
        is_after_start && is_before_end
            || start.input != end.input && (is_after_start || seen.is_some() && is_before_end)
    };
    let between: Vec<&Place> = logs.ignored.iter().filter(is_between).take(2).collect();
    let needed = if seen.is_some() { 2 } else { 1 };
    let place = between.get(..needed)?[0];
    Some(format!(
        "the ignored line {place} may be the release by {}, so an overlap is possible but not shown: give its meaning with --map, or use --complete if it is not a release",
        clip(earlier.owner)
    ))
}

/// Returns a reason to doubt an overlap that only the earlier holder's lease proves, if a line that
/// could not be read may be that holder's release.
fn unread_line(logs: &Imported, earlier: &Evidence<'_>, later: &Evidence<'_>) -> Option<String> {
    if earlier
        .last_seen
        .is_some_and(|seen| seen.time > later.at.time)
    {
        return None;
    }

    let (start, end) = (earlier.at.place, later.at.place);
    let (place, _) = logs.unread_lines.iter().find(|(place, _)| {
        let is_before = place.input == start.input && place.line <= start.line;
        let is_after = place.input == end.input && place.line > end.line;
        !is_before && !is_after
    })?;
    Some(format!(
        "the damaged line {place} may be the release by {}, so an overlap is possible but not shown: repair or remove it",
        clip(earlier.owner)
    ))
}

/// Returns a warning if the violation cites a last line without a newline, which may be truncated.
fn cut_line(logs: &Imported, why: &Explanation) -> Option<String> {
    let mut cited = why.evidence.iter().filter_map(|index| logs.place(*index));
    let place = cited.find(|place| logs.unended.contains(place))?;
    Some(format!(
        "{}, but {place} may have been cut short: if that line is complete, end it with a newline",
        why.summary
    ))
}
