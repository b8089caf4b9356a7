//! The ledger of a test, to which every attempt at a case is appended. Nothing in it is changed or
//! removed. [`Ledger::next`] chooses a case's next attempt, and [`Ledger::result`] derives its
//! result. Both are pure, and client cases, server cases and gates share them.
//!
//! An attempt is one execution of a case. An excuse is noise that can explain what an attempt
//! showed, such as an overloaded machine. A known failure is one that the user has accepted in the
//! file of known findings. A gap is an action without evidence that it took place. To run alone is
//! to run in fresh processes while no other case runs.
//!
//! | an attempt showed | with an excuse | result |
//! |---|---|---|
//! | any violation | no | It fails. |
//! | a safety violation | a step of the wall clock | It fails if it recurs, and is unknown otherwise. |
//! | a liveness failure | an overload | It fails if it recurs alone, and is a note otherwise. |
//! | an error or an unknown outcome | an overload | It runs again alone, and that attempt decides. |
//! | a known failure in a case that its entry does not list | | It fails if it recurs alone, and is known otherwise. |
//! | a gap in its evidence | | It runs again, and after the last attempt it is not reached. |

use std::collections::BTreeSet;
use std::path::Path;

use fencepost_checker::exit;
use fencepost_findings::causes::is_safety;
use fencepost_findings::known::{Cover, KnownFindings};
use fencepost_reports::suite::{CaseResult, CaseStatus, Known, Repeats, Results};

/// The excuse for a known failure in a case that the failure's entry does not list.
const UNLISTED: &str = "a known bug may have struck by chance";

/// Whether a case has failed with a safety violation or a crash. Either proves a bug, because no
/// delay can cause it.
pub(crate) fn is_proof(result: &CaseResult) -> bool {
    let failure = result.failure.as_ref();
    failure.is_some_and(|failure| is_safety(&failure.check) || failure.is_crash())
}

/// What else ran during an attempt. The variants are ordered from most to least reproducible.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Setting {
    /// No other case ran, and the attempt had fresh processes.
    Alone,
    /// No other case ran, but the process under test had first served earlier cases again.
    Replay,
    /// Other cases may have run at the same time.
    Concurrent,
}

/// One failure that an attempt showed.
#[derive(Clone, Debug)]
pub(crate) struct Violation {
    /// The result of the case if this were its only failure.
    pub result: CaseResult,
    /// A description of the noise, such as an overload, that can explain this violation.
    pub excuse: Option<String>,
}

/// What one execution of a case showed.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    /// The attempt's result if its violations are ignored.
    pub outcome: CaseResult,
    /// A description of the noise that can explain an error or an unknown outcome.
    pub excuse: Option<String>,
    pub violations: Vec<Violation>,
    pub setting: Setting,
    /// Whether the attempt ran to its end.
    pub is_finished: bool,
    /// Whether another attempt could supply the evidence that this one lacks.
    pub can_retry: bool,
}

impl Attempt {
    /// An attempt without a violation.
    pub(crate) fn of(outcome: CaseResult) -> Attempt {
        Attempt {
            outcome,
            excuse: None,
            violations: Vec::new(),
            setting: Setting::Concurrent,
            is_finished: true,
            can_retry: false,
        }
    }

    /// An attempt that failed before its first action, because its processes did not start.
    pub(crate) fn not_started(mut planned: CaseResult, why: String) -> Attempt {
        (planned.status, planned.reason, planned.folder) = (CaseStatus::Error, why, None);
        let excuse = Some("its processes did not start".into());
        Attempt {
            excuse,
            ..Attempt::of(planned)
        }
    }

    /// Marks the attempt as unfinished, and keeps only its safety violations and crashes.
    pub(crate) fn cut_short(&mut self) {
        self.violations.retain(|found| is_proof(&found.result));
        (self.is_finished, self.outcome.status) = (false, CaseStatus::Unknown);
        self.outcome.reason = "unfinished, with no violation so far".into();
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.outcome.status == CaseStatus::Passed && self.violations.is_empty()
    }

    /// Whether this attempt has a failure like that of `result`, with the same symptom and cause.
    fn shows(&self, result: &CaseResult) -> bool {
        let Some(wanted) = &result.failure else {
            return false;
        };
        let mut failures = self.violations.iter().flat_map(|v| &v.result.failure);
        failures.any(|failure| failure.is_like(wanted))
    }

    /// Whether the attempt finished without a violation, but with an error or an unknown outcome.
    fn is_undecided(&self) -> bool {
        self.is_finished
            && self.violations.is_empty()
            && matches!(self.outcome.status, CaseStatus::Error | CaseStatus::Unknown)
    }
}

/// The attempt that a case needs next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// Run the case again, because an action of the last attempt lacked evidence.
    Retry,
    /// Run the case alone. The result of the case depends on that attempt.
    Alone,
    /// The case has failed. Run it in this setting, to find a shorter way to reproduce the failure.
    Reproduce(Setting),
}

/// Whether a violation counts, given all attempts at its case.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing<'a> {
    /// The violation has no excuse, has recurred, or is accepted as a known finding.
    Counts,
    /// The violation has this excuse, and its case has not run alone since.
    Unconfirmed(&'a str),
    /// The violation has this excuse, and did not recur when its case ran alone.
    Excused(&'a str),
    /// A known finding struck a case that its entry does not list, and did not recur alone.
    KnownByChance,
}

/// A violation, with the setting of its attempt and the decision whether it counts.
struct Weighed<'a> {
    found: &'a CaseResult,
    setting: Setting,
    standing: Standing<'a>,
}

/// The attempts at all cases of a test, in the order in which they were appended.
#[derive(Clone)]
pub(crate) struct Ledger {
    attempts: Vec<Attempt>,
    known: KnownFindings,
    /// The name of the lock service, by which a known finding can be restricted.
    system: String,
}

impl Ledger {
    pub(crate) fn new(known: &KnownFindings, system: &str) -> Ledger {
        Ledger {
            attempts: Vec::new(),
            known: known.clone(),
            system: system.into(),
        }
    }

    pub(crate) fn append(&mut self, attempt: Attempt) {
        self.attempts.push(attempt);
    }

    pub(crate) fn merge(&mut self, other: Ledger) {
        self.attempts.extend(other.attempts);
    }

    pub(crate) fn len(&self) -> usize {
        self.attempts.len()
    }

    pub(crate) fn last(&self) -> Option<&Attempt> {
        self.attempts.last()
    }

    /// Removes the folders of attempts that do not count. `test` is the folder of the test.
    pub(crate) fn remove_folders(&self, test: &Path) {
        for dir in self.attempts.iter().filter_map(|a| a.outcome.dir(test)) {
            let _ = std::fs::remove_dir_all(dir);
        }
    }

    /// The attempts at the case `id`, in order.
    pub(crate) fn of(&self, id: &str) -> Vec<&Attempt> {
        let is_own = |attempt: &&Attempt| attempt.outcome.id == id;
        self.attempts.iter().filter(is_own).collect()
    }

    /// Whether a known finding accepts the failure or the gap of `result`.
    pub(crate) fn is_accepted(&self, result: &CaseResult) -> bool {
        self.known.of(&self.system, result).is_some()
    }

    /// The known finding that covers a violation. An entry that does not list the violation's case
    /// covers it only if it did not recur alone.
    fn known_as(&self, result: &CaseResult, standing: Standing<'_>) -> Option<Known> {
        match self.known.cover(&self.system, result) {
            Cover::Accepted(known) => Some(known),
            Cover::UnlessItRecurs(known) if standing == Standing::KnownByChance => Some(known),
            Cover::UnlessItRecurs(_) | Cover::New => None,
        }
    }

    /// Whether an attempt has a gap that is not accepted and that a retry may close. A new
    /// violation makes the retry needless, and a crash would end it at the same point. Any other
    /// accepted violation must not hide what the missing action would show.
    fn needs_retry(&self, attempt: &Attempt) -> bool {
        let has_gap = attempt.outcome.status == CaseStatus::NotReached;
        let is_decided = attempt.violations.iter().any(|violation| {
            let failure = violation.result.failure.as_ref();
            !self.is_accepted(&violation.result) || failure.is_some_and(|own| own.is_crash())
        });
        has_gap && attempt.can_retry && !is_decided && !self.is_accepted(&attempt.outcome)
    }

    /// Whether an attempt counts as one whole run of its case.
    fn is_run(&self, attempt: &Attempt) -> bool {
        attempt.is_finished && attempt.setting != Setting::Replay && !self.needs_retry(attempt)
    }

    /// Whether one of `attempts` is a whole run of its case alone.
    fn has_run_alone(&self, attempts: &[&Attempt]) -> bool {
        attempts
            .iter()
            .any(|a| a.setting == Setting::Alone && self.is_run(a))
    }

    /// Decides for each violation in `attempts`, which are all those of one case, whether it
    /// counts.
    fn weigh<'a>(&self, attempts: &[&'a Attempt]) -> Vec<Weighed<'a>> {
        let mut weighed = Vec::new();
        for (nth, attempt) in attempts.iter().enumerate() {
            for Violation { result, excuse } in &attempt.violations {
                // A failure recurs if an attempt after the first that showed it shows it too, while
                // no other case runs.
                let mut again = attempts.iter().filter(|other| other.shows(result)).skip(1);
                let recurs = again.any(|other| other.setting != Setting::Concurrent);
                let was_repeated = self.has_run_alone(&attempts[nth + 1..]);

                let standing = match (self.known.cover(&self.system, result), excuse) {
                    (Cover::Accepted(_), _) | (Cover::New, None) => Standing::Counts,
                    _ if recurs => Standing::Counts,
                    (Cover::UnlessItRecurs(_), _) if was_repeated => Standing::KnownByChance,
                    (Cover::UnlessItRecurs(_), _) => Standing::Unconfirmed(UNLISTED),
                    (Cover::New, Some(why)) if was_repeated => Standing::Excused(why),
                    (Cover::New, Some(why)) => Standing::Unconfirmed(why),
                };
                weighed.push(Weighed {
                    found: result,
                    setting: attempt.setting,
                    standing,
                });
            }
        }
        weighed
    }

    /// The attempt that a case needs next, if any. `repeat` is the value of `--repeat`.
    pub(crate) fn next(&self, id: &str, repeat: Option<u32>) -> Option<Next> {
        let attempts = self.of(id);
        let last = attempts.iter().rfind(|a| a.setting != Setting::Replay);
        if last.is_some_and(|last| self.needs_retry(last)) {
            return Some(Next::Retry);
        }

        // The case runs alone to confirm a violation that has an excuse, to decide a first run that
        // ended in an error or an unknown outcome, or to reach the count of `--repeat`.
        let weighed = self.weigh(&attempts);
        let runs = attempts.iter().filter(|a| self.is_run(a)).count();
        let has_unconfirmed = weighed
            .iter()
            .any(|violation| matches!(violation.standing, Standing::Unconfirmed(_)));
        if has_unconfirmed
            || (runs == 1 && last.is_some_and(|last| last.is_undecided()))
            || runs < repeat.unwrap_or(0) as usize
        {
            return Some(Next::Alone);
        }

        // If a new failure has shown only while other cases ran, the user still needs a way to
        // reproduce it. Each of the two other settings is tried once.
        let is_unrepeated = |result: &CaseResult| {
            let mut showing = attempts.iter().filter(|attempt| attempt.shows(result));
            !self.is_accepted(result) && showing.all(|a| a.setting == Setting::Concurrent)
        };
        let needs_reproduction = weighed.iter().any(|violation| {
            violation.standing != Standing::KnownByChance && is_unrepeated(violation.found)
        });
        if !needs_reproduction {
            return None;
        }
        let is_untried = |setting: &Setting| attempts.iter().all(|a| a.setting != *setting);
        [Setting::Alone, Setting::Replay]
            .into_iter()
            .find(is_untried)
            .map(Next::Reproduce)
    }

    /// Derives a case's result from its attempts. Returns `None` if it has none.
    pub(crate) fn result(&self, id: &str, repeat: Option<u32>) -> Option<CaseResult> {
        let attempts = self.of(id);
        let (mut result, mut notes) = self.outcome(&attempts)?;

        // New failures come before known ones. Within each group, safety violations and crashes
        // come first, and then the failures from the most reproducible setting.
        let mut weighed = self.weigh(&attempts);
        weighed.sort_by_key(|violation| {
            (
                self.known_as(violation.found, violation.standing).is_some(),
                !is_proof(violation.found),
                violation.setting,
            )
        });

        // Collect the distinct failures that count. Every other violation becomes a note.
        let mut failed = Vec::<CaseResult>::new();
        let mut is_undecided = false;
        for violation in weighed {
            let (found, standing) = (violation.found, violation.standing);
            match standing {
                Standing::Counts | Standing::KnownByChance => {
                    let mut found = found.clone();
                    found.known = self.known_as(&found, standing);
                    if !failed.iter().any(|other| is_same_failure(other, &found)) {
                        failed.push(found);
                    }
                }
                Standing::Excused(why) if !is_proof(found) => notes.push(excused(found, why)),
                // An excused safety violation or crash, or any violation whose case has not run
                // alone since, makes the result unknown.
                Standing::Excused(why) | Standing::Unconfirmed(why) => {
                    notes.push(excused(found, why));
                    is_undecided = true;
                    // Without a folder, `fencepost check` leaves this status as it is.
                    (result.status, result.folder, result.known) =
                        (CaseStatus::Unknown, None, None);
                    result.reason =
                        format!("it failed once while {why}, and that was not confirmed");
                }
            }
        }

        // The first failure becomes the result, and the others are attached to it. But a known
        // failure must not hide one that is undecided, so it does not replace an unknown result.
        if failed
            .first()
            .is_some_and(|first| first.known.is_none() || !is_undecided)
        {
            result = failed.remove(0);
        }
        result.further = failed;
        result.notes.extend(notes);
        result.repeats = repeat.map(|_| self.repeats(&attempts));
        Some(result)
    }

    /// The case's result if violations are ignored, and a note for each attempt that noise spoiled.
    /// Returns `None` if there is no attempt.
    fn outcome(&self, attempts: &[&Attempt]) -> Option<(CaseResult, Vec<String>)> {
        // Normally the last finished attempt that is no replay decides, or else the last of all.
        let is_whole = |a: &&&Attempt| a.is_finished && a.setting != Setting::Replay;
        let mut chosen = *attempts.iter().rfind(is_whole).or(attempts.last())?;

        // An error or an unknown outcome without an excuse overrides that choice. One with an
        // excuse becomes a note, unless the chosen attempt is undecided too.
        let mut notes = Vec::new();
        for attempt in attempts.iter().filter(|attempt| attempt.is_undecided()) {
            match &attempt.excuse {
                None => chosen = attempt,
                Some(why) if !chosen.is_undecided() => notes.push(excused(&attempt.outcome, why)),
                Some(_) => {}
            }
        }

        let mut outcome = chosen.outcome.clone();
        outcome.known = self.known.of(&self.system, &outcome);
        Some((outcome, notes))
    }

    /// Counts the whole runs of a case and those with a violation, for `--repeat`.
    fn repeats(&self, attempts: &[&Attempt]) -> Repeats {
        let mut repeats = Repeats::default();
        for attempt in attempts.iter().filter(|attempt| self.is_run(attempt)) {
            repeats.runs += 1;
            repeats.failed += u32::from(!attempt.violations.is_empty());
        }
        repeats
    }

    /// The most reproducible setting in which the failure of `result` occurred. Returns `None`
    /// until its case has run alone.
    pub(crate) fn reproduced_in(&self, result: &CaseResult) -> Option<Setting> {
        let attempts = self.of(&result.id);
        let showing = attempts.iter().filter(|attempt| attempt.shows(result));
        let best = showing.map(|attempt| attempt.setting).min();
        best.filter(|_| self.has_run_alone(&attempts))
    }

    /// Adds a case back to `results` if the test would otherwise pass although that case has a
    /// safety violation or a crash that no known finding accepts.
    pub(crate) fn guard(&self, results: &mut Results) {
        let ids: BTreeSet<&str> = self.attempts.iter().map(|a| &*a.outcome.id).collect();
        let mut weighed = ids.into_iter().flat_map(|id| self.weigh(&self.of(id)));
        if results.exit_code() == exit::OK
            && let Some(Weighed { found: lost, .. }) = weighed.find(|violation| {
                is_proof(violation.found)
                    && self.known_as(violation.found, violation.standing).is_none()
            })
        {
            results.cases.retain(|case| case.id != lost.id);
            results.cases.extend(self.result(&lost.id, None));
        }
    }
}

/// Whether neither a report nor a known finding would tell two failures apart.
fn is_same_failure(one: &CaseResult, other: &CaseResult) -> bool {
    let failures = one.failure.as_ref().zip(other.failure.as_ref());
    one.explains(other)
        && failures.is_some_and(|(a, b)| {
            a.is_like(b) && a.fingerprint == b.fingerprint && a.trigger == b.trigger
        })
}

/// The note that tells the user why an attempt's result does not count.
fn excused(result: &CaseResult, why: &str) -> String {
    let what = result
        .failure
        .as_ref()
        .map_or(&*result.reason, |failure| failure.headline());
    let place = result.folder.as_ref().map(|folder| format!(" in {folder}"));
    let place = place.unwrap_or_default();
    format!(
        "An attempt{place} does not count, because {why}. It showed this: {what} Only the case's other attempts decide."
    )
}
