//! Reads the input of `fencepost check FILE` and passes it to the checker. A history whose format
//! and fields are all known is streamed. Any other input, such as an application log or several
//! files, is first converted into a history.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use fencepost_checker::{
    CheckError, Leases, ModelKind, Options, Outcome, OwnerBy, Report, Spent, Unjudged,
    check_history, check_leases, check_records, check_stream, exit,
};
use fencepost_history::import::{self, ImportError, Imported, Settings, Source};
use fencepost_history::{EventType, History, Process, ReadError, Record, Value};

use super::answer::{Answer, counted, named, outcome};
use super::origin::Origin;
use super::{logs, unread};

/// How many rows of a file are inspected to decide whether it can be checked as a stream.
pub(super) const FIRST_ROWS: usize = 256;

/// The line of an application log from which a lease counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum LeaseFrom {
    Request,
    Grant,
}

pub(super) enum Trouble {
    Read(ReadError),
    Import(ImportError),
    Check(CheckError),
    /// A malformed line, and the verdict on the operations before it.
    Cut(ReadError, String),
    /// No lock in the logs ever had two different owners, so nothing was checked.
    NoHandoff(String),
}

pub(super) struct Job<'a> {
    pub model: &'a str,
    pub kind: ModelKind,
    pub initial: Option<Value>,
    pub options: Options,
    pub settings: Settings,
    pub leases: Leases,
    /// Whether to use the log importer even if the file could be streamed.
    pub must_import: bool,
    /// Whether the user has declared, with `--complete`, that no log line is missing.
    pub is_complete: bool,
    pub lease_from: Option<LeaseFrom>,
}

impl Job<'_> {
    pub(super) fn run(&self, origin: &Origin) -> Result<Answer, Trouble> {
        let settings = &self.settings;
        let retimed = !settings.clock_skew.is_zero() || settings.time_unit.is_some();
        let is_log =
            self.must_import || !settings.patterns.is_empty() || settings.time_format.is_some();
        let ([input], false) = (&origin.inputs[..], retimed || is_log) else {
            return self.imported(origin);
        };
        let first = import::survey(input, settings, FIRST_ROWS);
        if first.needs_import {
            return self.imported(origin);
        }
        let mut may_matter = false;
        let Some(streamed) = self
            .streamed(origin, first.is_ordered_by_wall_clock, &mut may_matter)
            .transpose()
        else {
            return self.imported(origin);
        };
        // A field that matters may first appear after the surveyed rows.
        let doubtful = match &streamed {
            Ok(_) => may_matter,
            Err(Trouble::Check(e)) => matches!(e, CheckError::Malformed { .. }),
            Err(_) => true,
        };
        if doubtful && import::survey(input, settings, usize::MAX).needs_import {
            return self.imported(origin);
        }
        streamed.map(|mut answer| {
            let clocks = first
                .is_ordered_by_wall_clock
                .then(|| import::CLOCKS.to_owned());
            answer.report.notes.extend(clocks);
            answer
        })
    }

    /// Checks the file as a stream, or reads it whole if it is not in order. Returns `None` if the
    /// file needs the log importer. Sets `may_matter` if the check ignored data that the importer
    /// might use.
    fn streamed(
        &self,
        origin: &Origin,
        wall_clock: bool,
        may_matter: &mut bool,
    ) -> Result<Option<Answer>, Trouble> {
        let mut reader = origin.reader().map_err(Trouble::Read)?;
        let read = check_stream(
            &mut reader,
            self.model,
            self.initial.as_ref(),
            &self.options,
        );
        let of_events = reader.unread().into_iter().map(|(name, _)| name);
        let mut unread = of_events.chain(read.unread.fields);
        *may_matter = read.unread.has_bare_values || unread.any(|name| import::recognises(&name));
        let (mut report, broken) = (read.report, read.read_error);
        let unleased = self.kind == ModelKind::FencedMutexLeased
            && self.leases.ttl.is_none()
            && !read.has_leases;
        if let Err(CheckError::Malformed { what, .. }) = &mut report {
            if let Some(damage) = reader.damage() {
                *what = format!("{damage}; here: {what}");
            }
            *what = named(what, &reader.names());
        }
        let mut report = match (broken, report) {
            (None, Ok(_)) if reader.has_partial_keys() => return Ok(None),
            (None, report) => report.map_err(Trouble::Check)?,
            (Some(ReadError::OutOfOrder { .. }), _) if wall_clock => return Ok(None),
            (Some(ReadError::OutOfOrder { .. }), _) => {
                // The stream ended early, so it has not seen every field.
                *may_matter = true;
                return self.sorted(origin);
            }
            (Some(e @ ReadError::Malformed { .. }), Ok(before)) if before.answered > 0 => {
                let (count, word) = (counted(before.operations, "operations"), outcome(&before).0);
                return Err(Trouble::Cut(e, format!("the {count} before it: {word}")));
            }
            (Some(e), _) => return Err(Trouble::Read(e)),
        };
        if !unleased && Leases::may_change(&report) {
            let mut failed = None;
            let again = origin.reader().map_err(Trouble::Read)?;
            let records = again.map_while(|record| record.map_err(|e| failed = Some(e)).ok());
            report = check_leases(records, report, &self.leases, &self.options)
                .map_err(Trouble::Check)?;
            failed.map_or(Ok(()), |e| Err(Trouble::Read(e)))?;
        }
        unread::of_history(&mut report, reader.warnings(), true);
        let warnings = reader.warnings().iter().map(ToString::to_string).collect();
        Ok(Some(Answer::new(
            with_unread(report, &reader.unread()),
            warnings,
            reader.names(),
        )))
    }

    fn sorted(&self, origin: &Origin) -> Result<Option<Answer>, Trouble> {
        let history = origin.whole().map_err(Trouble::Read)?;
        let check = |history: &History| {
            let report = check_history(history, self.model, self.initial.as_ref(), &self.options)?;
            check_leases(history.records(), report, &self.leases, &self.options)
        };
        let events = history.events.iter();
        let mut calls = events
            .filter(|e| e.kind == EventType::Invoke && matches!(e.process, Process::Client(_)));
        let keyed = calls.next().is_some_and(|e| e.key.is_some());
        if calls.any(|e| e.key.is_some() != keyed) {
            return Ok(None);
        }

        let mut report = check(&history).map_err(Trouble::Check)?;
        let by_time = history
            .ordered_by_time()
            .and_then(|other| check(&other).ok());
        if let Some(Outcome::Violated(why)) = by_time.map(|other| other.outcome) {
            let reason = format!(
                "the times of a process step back, so the order of the lines was used, but in the order of the times {}: correct the times, or use --fields time=- if the lines are in their real order",
                why.summary
            );
            report.withdraw_pass(reason);
        }
        unread::of_history(&mut report, &history.warnings, false);
        Ok(Some(Answer::new(
            with_unread(report, &history.unread),
            history.warnings.iter().map(ToString::to_string).collect(),
            history.names,
        )))
    }

    fn imported(&self, origin: &Origin) -> Result<Answer, Trouble> {
        match self.check_every_reading(origin) {
            Err(Trouble::Import(e)) if self.settings.is_late() => {
                unread_in_time(self.model, e.to_string()).map_err(Trouble::Check)
            }
            other => other,
        }
    }

    fn check_every_reading(&self, origin: &Origin) -> Result<Answer, Trouble> {
        let logs = import::import(&origin.inputs, &self.settings).map_err(Trouble::Import)?;
        let mut report = with_unread(
            self.check(&logs).map_err(|e| placed(e, &logs))?,
            &logs.unread,
        );
        report.notes.extend_from_slice(&logs.notes);
        report
            .unjudged
            .extend(logs.skipped.iter().map(|(what, count)| Unjudged {
                what: what.clone(),
                count: *count,
            }));
        let mut answer = Answer::new(report, Vec::new(), logs.names().to_vec());
        answer.is_lock_log = logs.is_lock_log;
        answer.add_places(&logs);
        (answer.summary, answer.fields) = (logs.summary.clone(), logs.fields.clone());
        let lacks_handoff = |logs: &Imported| logs.is_lock_log && !logs.has_handoff;
        let is_violated = matches!(answer.report.outcome, Outcome::Violated(_));
        let gave_up = |spent: &Spent| spent.states > 0 || self.settings.is_late();
        let verdict = |logs: &Imported, report: &Report| match &report.outcome {
            Outcome::Violated(_) => Some(true),
            Outcome::Unknown(spent) if is_violated && !gave_up(spent) => Some(false),
            Outcome::Unknown(_) => None,
            Outcome::Linearizable if report.is_vacuous() => None,
            Outcome::Linearizable => (is_violated || !lacks_handoff(logs)).then_some(false),
        };
        let is_empty_pass = lacks_handoff(&logs) && outcome(&answer.report).1 == exit::OK;
        // If the search gave up, another reading would only hide that.
        if !matches!(&answer.report.outcome, Outcome::Unknown(spent) if gave_up(spent)) {
            let as_read = verdict(&logs, &answer.report);
            let check = |other: &Imported| verdict(other, &self.check(other).ok()?);
            let resolved = logs.into_doubts().resolve(&origin.inputs, as_read, check);
            resolved.map_err(Trouble::Import)?;
        }
        if is_empty_pass {
            return Err(Trouble::NoHandoff(format!(
                "the lines are linearizable, but no lock ever had two different owners, so nothing was checked ({}): add the logs of the other hosts, or name the right fields with --fields key=NAME,process=NAME",
                answer.summary.join("; ")
            )));
        }
        Ok(answer)
    }

    fn check(&self, logs: &Imported) -> Result<Report, CheckError> {
        let mut report = if logs.is_lock_log {
            self.check_lock_log(logs)?
        } else {
            self.check_sources(logs, &[Source::Line], self.leases.clone())?
        };
        unread::of_logs(&mut report, logs);
        Ok(report)
    }

    fn check_lock_log(&self, logs: &Imported) -> Result<Report, CheckError> {
        let is_complete = self.is_complete && logs.unread_lines.is_empty();
        let check_with = |counts_from_grant: bool| {
            let leases = Leases {
                counts_from_grant,
                ..self.leases.clone()
            };
            let check = |sources: &[Source]| self.check_sources(logs, sources, leases.clone());
            logs::check(logs, self.kind, is_complete, check)
        };
        let mut report = check_with(self.lease_from == Some(LeaseFrom::Grant))?;
        if report.outcome == Outcome::Linearizable
            && self.lease_from.is_none()
            && logs.has_waits
            && let Outcome::Violated(why) = check_with(true)?.outcome
        {
            let reason = format!(
                "the verdict depends on when a lease begins: --lease-from request gives no violation, and --lease-from grant shows that {}",
                why.summary
            );
            report.withdraw_pass(reason);
        }
        Ok(report)
    }

    /// Checks only the events whose origin, such as a log line, is one of `sources`.
    fn check_sources(
        &self,
        logs: &Imported,
        sources: &[Source],
        mut leases: Leases,
    ) -> Result<Report, CheckError> {
        // The import has applied these options.
        let mut options = self.options.clone();
        let intake = &mut options.intake;
        (intake.map, intake.owner, intake.fence) = (Vec::new(), OwnerBy::Found, None);
        intake.independent &= !self.settings.locks;
        let deadline = self.settings.deadline;
        options.limit = deadline.map(|deadline| deadline.saturating_duration_since(Instant::now()));
        leases.resolution = logs.resolution;
        // In a log, a renewal shows its holder even if the model has no such operation.
        let skips_renewals = logs.is_lock_log && self.kind != ModelKind::FencedMutexLeased;
        let is_known = |record: &Record| !skips_renewals || &*record.event.f != "renew";
        let records = logs.records_from(sources).filter(is_known);
        let report = check_records(records, self.model, self.initial.as_ref(), &options)?;
        let mut is_cut = false;
        let in_time = logs.records_from(sources).take_while(|record| {
            is_cut = record.event.index % 1024 == 0 && self.settings.is_late();
            !is_cut
        });
        let report = check_leases(in_time, report, &leases, &options)?;
        let reason = "the time limit was reached before the leases were checked: raise --limit";
        Ok(if is_cut {
            out_of_time(report, reason.into())
        } else {
            report
        })
    }
}

/// The result for a file that could not be read within the time limit.
fn unread_in_time(model: &str, reason: String) -> Result<Answer, CheckError> {
    let report = check_records([], model, None, &Options::default())?;
    Ok(Answer::new(
        out_of_time(report, reason),
        Vec::new(),
        Vec::new(),
    ))
}

/// Ends the process soon after the time limit, unless the returned sender is dropped first. The
/// file readers look at the clock only between lines, and one line may have many megabytes.
pub(super) fn watchdog(limit: Duration, model: Option<String>, json: bool) -> mpsc::Sender<()> {
    let (running, finished) = mpsc::channel();
    let grace = Duration::from_secs(2) + limit / 10;
    std::thread::spawn(move || {
        if finished.recv_timeout(limit.saturating_add(grace)) == Err(RecvTimeoutError::Timeout) {
            let reason = "the time limit was reached: raise --limit";
            match unread_in_time(&model.unwrap_or_default(), reason.into()) {
                Ok(answer) => drop(answer.tell(json)),
                Err(_) => eprintln!("error: {reason}"),
            }
            std::process::exit(exit::UNKNOWN.into());
        }
    });
    running
}

fn out_of_time(mut report: Report, reason: String) -> Report {
    report.outcome = Outcome::Unknown(Spent {
        reason,
        ..Spent::default()
    });
    (report.violations, report.holding, report.picture) = (Vec::new(), Vec::new(), None);
    (report.undecided, report.held, report.violated) = (report.keys, 0, 0);
    report
}

/// Adds the source file and line of an event to an error about that event.
fn placed(error: CheckError, logs: &Imported) -> Trouble {
    if let CheckError::Malformed { index, what, .. } = &error
        && let Some(place) = logs.place(*index)
    {
        return Trouble::Import(place.error(named(what, logs.names())));
    }
    Trouble::Check(error)
}

fn with_unread(mut report: Report, unread: &[(String, u64)]) -> Report {
    let told = unread.iter().map(|(name, count)| Unjudged {
        what: format!("fields `{name}` of events"),
        count: *count,
    });
    report.unjudged.extend(told);
    report
}
