//! Computes the verdict of a run folder, as a pure function of `run.json`, `history.jsonl` and
//! `store.jsonl`.

mod asked;
mod live;
mod outcome;
mod tokenless;
mod waivers;

use std::borrow::Borrow;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use fencepost_history::body::{Body, FaultStatus, Phase, Told};
use fencepost_history::{
    Event, EventType, F, Process, ReadError, Reader, Record, Refusal, RunFile, Status, Value,
    Warning, read_path, saved, select,
};

use self::asked::Asked;
pub use self::live::{Certain, Live};
use self::outcome::Circumstances;
use self::tokenless::Tokens;
pub use self::waivers::waived_checks;
use crate::checks::{self, Lineup, applied, unknown};
use crate::fold::{Fold, Seen};
use crate::leadership::Elections;
use crate::read_ahead::read_ahead;
use crate::store::{LockGroup, LogEnd, StoreOp, read_selected, read_store};
use crate::tried;
use crate::verdict::{CheckResult, LEADERSHIP_CHECK, Outcome, Step, Verdict, VerdictFile};

/// An error that prevents a run folder from being checked. An invalid history is not such an error:
/// it gives the outcome `malformed`, with the results of what could be checked.
#[derive(Debug, thiserror::Error)]
pub enum JudgeError {
    #[error("cannot read {file}: {source}")]
    Read { file: String, source: io::Error },
    #[error("run.json: {0}")]
    RunFile(String),
}

/// Receives a run's data while [`judge_observed`] checks it, which saves reading the folder twice.
pub trait Observer {
    /// Receives the next line of the store's log. All lines come before the first event.
    fn store(&mut self, _: &StoreOp) {}

    /// Receives the next event, what the checker took it to mean, and the locks' state after it.
    /// The event of a client may come without its `value`.
    fn event(&mut self, _: &Event, _: &Seen, _: &Fold) {}
}

impl Observer for () {}

/// The checker's state after [`judge_observed`] has read the whole history.
pub struct Observed {
    /// The state after the last event.
    pub fold: Fold,
    pub log: LogEnd,
}

/// Everything that checking a run folder has found.
pub struct Judged {
    pub run: RunFile,
    pub verdict: VerdictFile,
    /// The outcome that the run would have without its violations, and the reason for it.
    pub otherwise: (Outcome, String),
    /// If a check was violated in several circumstances, one result for each of them. They differ
    /// in their lock, their time, their faults or their cause. Excused violations are left out.
    pub occurrences: BTreeMap<String, Vec<CheckResult>>,
    pub observed: Observed,
    /// Whether the history had no problem, so that the observer has seen all of it.
    pub is_plain: bool,
}

/// Checks a run folder, and writes nothing. [`VerdictFile::to_json`] gives the text of
/// `verdict.json`.
///
/// # Errors
/// If `run.json` is missing or malformed, or a file cannot be read.
pub fn judge(folder: &Path) -> Result<VerdictFile, JudgeError> {
    Ok(judge_observed(folder, &mut ())?.0)
}

/// Like [`judge`], with an observer. If the history had any problem, no [`Observed`] is returned,
/// because the observer may have seen only part of it.
///
/// # Errors
/// As [`judge`].
pub fn judge_observed(
    folder: &Path,
    observer: &mut dyn Observer,
) -> Result<(VerdictFile, Option<Observed>), JudgeError> {
    let judged = judge_in_full(folder, observer)?;
    Ok((judged.verdict, judged.is_plain.then_some(judged.observed)))
}

/// Like [`judge_observed`], and also returns what the verdict leaves out.
///
/// # Errors
/// As [`judge`].
pub fn judge_in_full(folder: &Path, observer: &mut dyn Observer) -> Result<Judged, JudgeError> {
    let run = run_file(folder)?;
    let mut judging = Judging::new(&run).with_store(folder, observer)?;
    let history = history_of(folder);
    let streamed = judging.stream(&history, observer);
    let plain = streamed.is_ok() && judging.warnings.is_empty();
    match streamed {
        Err(Stop::Read(ReadError::Io { source, .. }))
            if source.kind() == io::ErrorKind::NotFound =>
        {
            judging.malformed = Some("history.jsonl is missing: nothing can be checked".into());
            judging.cut = true;
        }
        Err(Stop::Read(ReadError::Io { source, .. })) => {
            return Err(JudgeError::Read {
                file: "history.jsonl".into(),
                source,
            });
        }
        // The events are out of order, which can also make them look malformed.
        Err(Stop::Read(ReadError::OutOfOrder { .. }) | Stop::Sequence) => {
            judging = Judging::new(&run).sorted(folder, &history)?;
        }
        Err(Stop::Read(e)) => judging.stop(&e),
        Ok(()) => {}
    }
    judging.mind_the_end(&run);
    judging.store_again(folder)?;
    let mut judged = judging.finish(&run);
    stamp_stories(&mut judged.verdict, |indexes| {
        let events = select(&history, indexes);
        events.map(|event| (event.index, event.time)).collect()
    });
    judged.is_plain = plain;
    Ok(judged)
}

/// Applies the checks of a run to events in memory, which have the format of `history.jsonl` and
/// rising indexes. `run` states what the lock promises and what is expected of each check.
pub fn judge_events<I>(run: &RunFile, events: I) -> VerdictFile
where
    I: IntoIterator,
    I::Item: Borrow<Event>,
{
    let mut judging = Judging::new(run);
    let mut times = Vec::new();
    for (position, event) in (1..).zip(events) {
        let event: &Event = event.borrow();
        let checked = if judging.last >= Some(event.index) {
            let what = "the index does not increase; sort the events by index";
            Err(ReadError::malformed(position, what))
        } else {
            judging.event(event, Body::decode(event), position, &mut ())
        };
        if let Err(error) = checked {
            judging.malformed = Some(error.to_string());
            break;
        }
        times.push((event.index, event.time));
    }
    let mut verdict = judging.finish(run).verdict;
    stamp_stories(&mut verdict, |_| times);
    verdict
}

/// Reads `run.json` of a folder.
///
/// # Errors
/// When it is missing, unreadable or malformed.
fn run_file(folder: &Path) -> Result<RunFile, JudgeError> {
    let text = saved::read_text(&folder.join("run.json"));
    let text = text.map_err(|source| JudgeError::Read {
        file: "run.json".to_owned(),
        source,
    })?;
    RunFile::parse(&text).map_err(JudgeError::RunFile)
}

/// Fills in the times of trace steps from the history, because the linearizability engines know
/// only indexes.
fn stamp_stories(
    verdict: &mut VerdictFile,
    times_of: impl FnOnce(BTreeSet<u64>) -> Vec<(u64, i64)>,
) {
    let stories = verdict.checks.values_mut().map(|c| &mut c.story);
    let mut bare: Vec<&mut Step> = stories.flatten().filter(|s| s.time == 0).collect();
    if bare.is_empty() {
        return;
    }
    for (index, time) in times_of(bare.iter().map(|step| step.index).collect()) {
        for step in bare.iter_mut().filter(|s| s.index == index) {
            step.time = time;
        }
    }
    for check in verdict.checks.values_mut() {
        check.story.sort_by_key(|s| (s.time, s.index));
    }
}

/// Why the streaming of a history ended early.
enum Stop {
    Read(ReadError),
    Sequence,
}

/// The path of a run folder's history, which may be compressed.
pub fn history_of(folder: &Path) -> PathBuf {
    ["history.jsonl", "history.jsonl.gz", "history.jsonl.zst"]
        .iter()
        .map(|n| folder.join(n))
        .find(|p| p.exists())
        .unwrap_or_else(|| folder.join("history.jsonl"))
}

/// The state of checking one run folder.
struct Judging {
    lineup: Lineup,
    asked: Asked,
    tokens: Tokens,
    tried: tried::Count,
    elections: Elections,
    events: u64,
    warnings: Vec<String>,
    malformed: Option<String>,
    /// The history was not checked to its end, so the rest of the store's log proves nothing.
    cut: bool,
    known_until: i64,
    log: LogEnd,
    /// The group of each operation in the store's log.
    groups: Vec<LockGroup>,
    /// The last phase that was recorded, if any.
    phase: Option<Phase>,
    last: Option<u64>,
    /// The numbers of writes and adds that the store's log shows as accepted and refused, and the
    /// same numbers according to the clients.
    accepted: u64,
    refused: u64,
    acknowledged: u64,
    told_refused: u64,
    /// The number of writes and adds that are still open, or whose outcome is unknown.
    unanswered: u64,
}

impl Judging {
    fn new(run: &RunFile) -> Judging {
        Judging {
            lineup: Lineup::new(run),
            asked: Asked::default(),
            tokens: Tokens::default(),
            tried: tried::Count::default(),
            elections: Elections::new(run, run.rules.election.as_deref()),
            events: 0,
            warnings: Vec::new(),
            malformed: None,
            cut: false,
            known_until: run.known_until.unwrap_or(i64::MAX),
            log: LogEnd::default(),
            groups: Vec::new(),
            phase: None,
            last: None,
            accepted: 0,
            refused: 0,
            acknowledged: 0,
            told_refused: 0,
            unanswered: 0,
        }
    }

    fn with_store(
        mut self,
        folder: &Path,
        observer: &mut dyn Observer,
    ) -> Result<Judging, JudgeError> {
        let log = read_store(folder, |op| {
            self.accepted += u64::from(op.f.changes() && op.accepted);
            self.refused += u64::from(op.f.changes() && !op.accepted);
            self.groups.push(LockGroup::of(&op.key));
            self.lineup.store(op);
            observer.store(op);
        });
        self.log = log.map_err(of_store)?;
        Ok(self)
    }

    /// Shows the checks the lines of the store's log about which the history left a question.
    fn store_again(&mut self, folder: &Path) -> Result<(), JudgeError> {
        let asked = self.lineup.asks_store();
        if !self.cut && !asked.is_empty() {
            let selection = self.groups.iter().map(|group| asked.contains(group));
            read_selected(folder, selection, |op| self.lineup.store_again(op)).map_err(of_store)?;
        }
        Ok(())
    }

    fn event(
        &mut self,
        event: &Event,
        body: Body,
        line: u64,
        observer: &mut dyn Observer,
    ) -> Result<(), ReadError> {
        // The history does not record the loss of a machine as a fault, so its effects could cause
        // false positives.
        if event.time > self.known_until {
            if !std::mem::replace(&mut self.cut, true) {
                self.warnings.push(format!(
                    "a machine was lost: events from {} on were not checked",
                    event.index
                ));
            }
            return Ok(());
        }
        if let Body::Fault(told) = &body {
            known_kind(told).map_err(|what| ReadError::malformed(line, what))?;
        }
        let seen = self.lineup.decoded_event(event, body);
        if let Some(why) = seen.odd {
            return Err(ReadError::malformed(line, why));
        }
        if let Body::Phase { phase, .. } = seen.said {
            self.phase = phase;
        }
        self.asked.event(event);
        self.tokens.event(&seen, self.lineup.fold());
        self.tried.event(&seen, self.lineup.fold());
        self.elections.event(&seen);
        observer.event(event, &seen, self.lineup.fold());
        self.events += 1;
        self.last = Some(event.index);
        if F::of(&event.f).is_some_and(F::changes) {
            self.acknowledged += u64::from(event.kind == EventType::Ok);
            self.told_refused += u64::from(event.says(Refusal::StaleFence));
            match event.kind {
                EventType::Invoke => self.unanswered += 1,
                EventType::Ok | EventType::Fail => {
                    self.unanswered = self.unanswered.saturating_sub(1);
                }
                EventType::Info => {}
            }
        }
        Ok(())
    }

    fn stop(&mut self, e: &ReadError) {
        self.malformed = Some(format!("history.jsonl, {e}"));
        self.cut = true;
    }

    fn stream(&mut self, path: &Path, observer: &mut dyn Observer) -> Result<(), Stop> {
        let mut reader = Reader::open(path).map_err(Stop::Read)?;
        let (mut followers, known_until) = (self.lineup.take_followers(), self.known_until);

        // The reading thread does all that needs an event's general value, and frees it while it is
        // still in that core's cache.
        let decoded = reader.by_ref().map(move |record| {
            let Record {
                mut event, line, ..
            } = record?;
            if event.time <= known_until {
                followers.iter_mut().for_each(|follower| follower(&event));
            }

            let body = Body::decode(&event);
            if matches!(event.process, Process::Client(_)) {
                event.value = Value::Null;
            }
            Ok((event, body, line))
        });
        let result = read_ahead(decoded, |records| {
            for record in records {
                let (event, body, line) = record.map_err(Stop::Read)?;
                let checked = self.event(&event, body, line, observer);
                checked.map_err(|_| Stop::Sequence)?;
            }
            Ok(())
        });
        self.warn(reader.warnings());
        result
    }

    fn warn(&mut self, warnings: &[Warning]) {
        let said = warnings.iter().map(|w| format!("history.jsonl, {w}"));
        self.warnings.extend(said);
    }

    /// Reads all events, sorts them by index, and checks them up to the first malformed one.
    fn sorted(self, folder: &Path, path: &Path) -> Result<Judging, JudgeError> {
        let mut judging = self.with_store(folder, &mut ())?;
        let history = match read_path(path) {
            Ok(history) => history,
            Err(e) => {
                judging.stop(&e);
                return Ok(judging);
            }
        };
        judging.warn(&history.warnings);
        if !history.lines.is_sorted() {
            judging
                .warnings
                .push("history.jsonl is not in the order of index; it was sorted".into());
        }
        for (event, line) in history.events.iter().zip(&history.lines) {
            if let Err(e) = judging.event(event, Body::decode(event), *line, &mut ()) {
                judging.stop(&e);
                break;
            }
        }
        Ok(judging)
    }

    /// Detects a truncated history. A run that finished has `end` as its last phase.
    fn mind_the_end(&mut self, run: &RunFile) {
        let whole = matches!(run.status, Status::Complete | Status::Interrupted);
        let ended = self.phase.is_none_or(|phase| phase == Phase::End);
        if whole && !ended && !self.cut {
            self.cut = true;
            self.malformed = Some(format!(
                "history.jsonl was cut after event {}, before the run ended; it was checked up to there",
                self.last.unwrap_or(0)
            ));
        }
    }

    /// The number of acknowledged writes that the store's log lacks. A write that was acknowledged
    /// although the store refused it is not lacking.
    fn unlogged_writes(&self) -> u64 {
        let untold = self.refused.saturating_sub(self.told_refused);
        self.acknowledged.saturating_sub(self.accepted + untold)
    }

    /// Explains why the store's log is incomplete, if it is.
    fn log_lacks(&self) -> Option<String> {
        let lacking = self.unlogged_writes();
        if self.log.lines == 0 || (lacking == 0 && !self.log.torn) {
            return None;
        }
        Some(match lacking {
            0 => "store.jsonl: the last line is torn and was left out".into(),
            n => format!(
                "store.jsonl was cut: it lacks {n} of {} acknowledged writes",
                self.acknowledged
            ),
        })
    }

    fn finish(mut self, run: &RunFile) -> Judged {
        let lacks = self.log_lacks();
        let may_lack_a_write = self.unlogged_writes() > 0 || self.unanswered > 0;
        let faults = &self.lineup.fold().faults;
        let (_, too_few) = applied(faults, run.faults_planned);
        let never_applied = checks::never_applied(faults, &run.rules.required_faults);
        let not_applied = (never_applied.first().map(|first| first.reason.clone())).or(too_few);
        let around = Circumstances {
            malformed: self.malformed.or(self.log.malformed.clone()),
            not_applied,
            useless: self.asked.useless(run),
        };
        let (mut checks, fold) = self.lineup.into_parts();
        if let Some(why) = lacks.as_ref().filter(|_| may_lack_a_write) {
            // The write that the log lacks may be the one that violates these checks.
            for name in [checks::STALE_FENCE_ACCEPTED, checks::UNHELD_WRITE] {
                if let Some(check) = checks.get_mut(name).filter(|c| c.verdict == Verdict::Holds) {
                    *check = unknown(why);
                }
            }
        }
        self.warnings.extend(lacks);
        if run.known_until.is_some() {
            for check in checks.values_mut().filter(|c| c.verdict == Verdict::Holds) {
                *check = unknown("it held until a machine was lost");
            }
        }
        if let Some(why) = &around.useless {
            outcome::not_of_the_service(why, &mut checks);
        }
        if run.foreign_worker && !run.rules.blames_service {
            outcome::of_the_lock(&mut checks);
        }
        if let Some(check) = checks.get_mut(LEADERSHIP_CHECK) {
            check.details.leadership = self.elections.finish(&fold);
        }
        if let Some(coverage) = checks.get_mut(checks::COVERAGE) {
            let untested = &mut coverage.details.untested;
            untested.retain(|own| never_applied.iter().all(|other| other.name != own.name));
            untested.extend(never_applied);
        }
        self.tokens.require(run, &mut checks);
        outcome::expect(run, &mut checks);
        let occurrences = take_occurrences(&mut checks);
        let missing_token = self.tokens.missing(run);
        if let Some(missing) = &missing_token {
            self.warnings.push(missing.warning.clone());
        }
        self.warnings.extend(fold.leaders.warnings(&fold.faults));
        let (outcome, reason) = outcome::decide(run, &checks, &around);
        let otherwise = outcome::apart_from_violations(run, &checks, &around);
        let verdict = VerdictFile {
            format: 1,
            outcome,
            exit_code: outcome.exit_code(),
            reason,
            checks,
            warnings: self.warnings,
            events: self.events,
            tried: self.tried.finish(),
            missing_token,
        };
        let log = self.log;
        Judged {
            run: run.clone(),
            verdict,
            otherwise,
            occurrences,
            observed: Observed { fold, log },
            is_plain: true,
        }
    }
}

/// Removes the further examples from each result, and turns them into results of their own.
fn take_occurrences(
    checks: &mut BTreeMap<String, CheckResult>,
) -> BTreeMap<String, Vec<CheckResult>> {
    let mut occurrences = BTreeMap::new();
    for (name, whole) in checks {
        let examples = std::mem::take(&mut whole.details.occurrences);
        if examples.len() < 2 {
            continue;
        }

        let results = examples.into_iter().map(|example| CheckResult {
            reason: example.reason,
            evidence: example.evidence,
            story: example.story,
            count: example.count,
            details: example.details,
            ..*whole
        });
        occurrences.insert(name.clone(), results.collect());
    }
    occurrences
}

/// Rejects a fault of unknown kind. The kind decides whom a finding blames, so it is never guessed.
fn known_kind(told: &Told) -> Result<(), String> {
    match &told.kind {
        Ok(None) if told.status != Some(FaultStatus::Skipped) => {
            Err(format!("fault {} has no kind", told.id))
        }
        Ok(_) => Ok(()),
        Err(unknown) => Err(unknown.to_string()),
    }
}

fn of_store(source: io::Error) -> JudgeError {
    JudgeError::Read {
        file: "store.jsonl".into(),
        source,
    }
}
