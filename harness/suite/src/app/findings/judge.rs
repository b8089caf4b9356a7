//! Decides what one recording proves.
//!
//! A wrong outcome is not always a bug of the lock. If a copy crashes between an outside call and
//! its record of that call, the next copy repeats the call, whatever the lock does. And a copy that
//! has lost its lock cannot recall a request that it has already sent. Both are *limits*.

use std::collections::BTreeSet;

use fencepost_findings::advice::{self, Advice};
use fencepost_findings::app::{AppFailure, Cause, Harm};

use crate::app::cases::plan::{Fault, Plan, Point};
use crate::app::cases::recording::Name::{A, B, C, D};
use crate::app::cases::recording::{CopyRecord, Recording, Sent, Standing};
use crate::app::cases::reference::{Complaint, Guard, Reference};
use crate::app::cases::request::Role;

/// A waiter whose clocks were moved further than this may have reached its own timeout.
const SHORTEST_WAIT_MS: u64 = 500;

pub(super) struct Verdict {
    pub evidence: AppFailure,
    pub explanation: String,
    pub advice: Option<Advice>,
    pub is_limit: bool,
}

impl Verdict {
    fn new(harm: Harm, cause: Cause, explanation: String) -> Verdict {
        Verdict {
            evidence: AppFailure {
                harm,
                cause,
                extra: Vec::new(),
                missing: Vec::new(),
                output: Vec::new(),
                marks: Vec::new(),
            },
            explanation,
            advice: None,
            is_limit: false,
        }
    }

    fn marking(mut self, lines: impl IntoIterator<Item = usize>) -> Verdict {
        let marks = &mut self.evidence.marks;
        marks.extend(lines);
        marks.sort_unstable();
        marks.dedup();
        self
    }

    fn advising(self, advice: impl Into<Option<Advice>>) -> Verdict {
        Verdict {
            advice: advice.into(),
            ..self
        }
    }
}

struct Judge<'a> {
    case: &'a Recording,
    reference: &'a Reference,
}

/// Returns `None` if the case shows nothing wrong.
pub(super) fn judge(case: &Recording, reference: &Reference) -> Option<Verdict> {
    let judge = Judge { case, reference };
    match &case.plan {
        Plan::Serial { .. } => judge.failed_unlock(),
        Plan::Crash { at, fault } => judge.lock_left(at, *fault).or_else(|| judge.crash_limit()),
        Plan::Pause { .. } => judge.two_inside().or_else(|| judge.lost_lock()),
        _ if case.has_given_up() => judge.crash_limit(),
        Plan::Race { at, rival_at } => judge
            .race(at, rival_at.is_some())
            .or_else(|| judge.failed_copy()),
        Plan::Slow { is_cut, .. } if *is_cut || case.wait.was_obstructed => judge.lost_lock(),
        Plan::Slow { .. } => judge.slow_work().or_else(|| judge.crash_limit()),
        Plan::RivalError { .. } => judge.rival_error().or_else(|| judge.crash_limit()),
    }
}

fn lines<'a>(requests: impl IntoIterator<Item = &'a Sent>) -> impl Iterator<Item = usize> {
    requests.into_iter().map(|sent| sent.line)
}

fn last_telling(requests: &[Sent]) -> Option<&Sent> {
    requests.iter().rfind(|sent| sent.role.is_telling())
}

impl Judge<'_> {
    fn guard(&self) -> Option<&Guard> {
        self.reference.guard.as_ref()
    }

    /// The verdict if the outcome is wrong. `how` is what the copies did to make it so.
    fn wrong_outcome(&self, cause: Cause, how: &str) -> Option<Verdict> {
        let failed_check = self.case.observations.last()?.failed_check.clone();
        let difference = self.reference.difference(self.case);
        let proof = match (&difference, &failed_check) {
            (None, None) => return None,
            (Some(_), _) => "the outcome matches no serial run",
            (None, Some(_)) => "--check failed",
        };

        let mut verdict = Verdict::new(Harm::WrongOutcome, cause, format!("{how}, and {proof}"));
        let difference = difference.unwrap_or_default();
        verdict.evidence.extra = difference.extra.lines();
        verdict.evidence.missing = difference.missing.lines();
        verdict.evidence.output = failed_check.unwrap_or_default();

        // The story is where each copy was stopped, and where each first did some work. An outside
        // call that was repeated tells more than other work.
        let (copies, repeated) = (self.case.copies.iter(), difference.extra.tables());
        let first_work = copies.clone().filter_map(|copy| {
            let work = self.reference.work_in(&copy.requests);
            let call = work.iter().find(|sent| repeated.contains(&sent.command));
            call.or(work.first()).copied()
        });
        Some(
            verdict.marking(
                copies
                    .filter_map(CopyRecord::trapped_line)
                    .chain(lines(first_work)),
            ),
        )
    }

    fn crash_limit(&self) -> Option<Verdict> {
        // Until a later copy has had the lock, the work is only unfinished.
        let mut later = self.case.copies.iter().skip(1);
        later.find(|copy| self.reference.has_passed_lock(copy))?;

        let verdict = self.wrong_outcome(
            Cause::Crash,
            "A did not complete the step that it had begun",
        )?;
        Some(Verdict {
            is_limit: true,
            ..verdict
        })
    }

    /// A bug that needs no rival is in the serial outcomes too, so only the server can show it.
    fn failed_unlock(&self) -> Option<Verdict> {
        let mut requests = self.case.copies.iter().flat_map(|copy| &copy.requests);
        let unlock = requests.find(|sent| sent.is_failed_unlock)?;

        let explanation = "the server responded that this connection did not hold the lock".into();
        let verdict = Verdict::new(Harm::NotOwner, Cause::NoRival, explanation);
        Some(
            verdict
                .marking([unlock.line])
                .advising(advice::UNLOCK_ON_SAME_CONNECTION),
        )
    }

    fn race(&self, at: &Point, is_rival_inside: bool) -> Option<Verdict> {
        // Until all races have run, it is not known what a refused rival rightly leaves behind.
        let rival = self.case.copy(B)?;
        if self.guard().is_none() && self.reference.is_turned_away(rival) {
            return None;
        }

        // If A has released its lock before it stood still, that is part of the story.
        let holder = self.case.copy(A)?;
        let before_stop = holder.requests.iter().take(holder.trapped.unwrap_or(0));
        let release = self.reference.release_in(before_stop);
        let verdict = self
            .wrong_outcome(Cause::Race, "B ran while A stood still")?
            .marking(lines(release));
        Some(
            verdict.advising(
                self.guard()
                    .and_then(|guard| self.race_fix(guard, at, is_rival_inside)),
            ),
        )
    }

    /// The fix follows from where A stood, compared with the requests that its lock guards.
    fn race_fix(&self, guard: &Guard, at: &Point, is_rival_inside: bool) -> Option<Advice> {
        let Some((first, last)) = guard.guarded().next().zip(guard.guarded().next_back()) else {
            return Some(advice::ONE_LOCK_FOR_ALL);
        };
        let earlier = self.reference.requests.get(..at.number.saturating_sub(1))?;
        let has_read = earlier.iter().any(|point| point.role == Role::Read);
        let has_checked_lock = (earlier.iter())
            .any(|point| guard.attempt().is_some_and(|own| own.shape == point.shape));

        if at.number > last {
            Some(advice::RELEASE_LAST)
        } else if at.number > first {
            None
        } else if is_rival_inside {
            has_checked_lock.then_some(advice::LOCK_IN_ONE_STEP)
        } else {
            has_read.then_some(advice::LOCK_FIRST)
        }
    }

    fn failed_copy(&self) -> Option<Verdict> {
        let guard = self.guard()?;

        // A program may find its lock busy by several paths, but reports that in one way. If rivals
        // normally wait, only a wait that was long enough to time out may end as busy.
        let is_busy = |copy: &CopyRecord| {
            let is_as_usual = self.reference.ends_as_busy(&copy.requests)
                || (guard.complaint.is_some() && Complaint::of(copy) == guard.complaint);
            is_as_usual && (!guard.rivals_wait || copy.skipped_ms > SHORTEST_WAIT_MS)
        };
        let mut copies = self.case.copies.iter();
        let (copy, code) = copies.find_map(|copy| {
            let code = copy.exit.filter(|code| *code != 0 && !is_busy(copy))?;
            Some((copy, code))
        })?;

        let explanation = format!(
            "{} exited with code {code}, and not in the way in which a rival is turned away",
            copy.name
        );
        let mut verdict = Verdict::new(Harm::FailedInRace, Cause::Race, explanation);
        verdict.evidence.output.clone_from(&copy.output);
        let stops = self.case.copies.iter().filter_map(CopyRecord::trapped_line);
        Some(
            verdict.marking(
                stops
                    .chain(lines(last_telling(&copy.requests)))
                    .chain(copy.exit_line),
            ),
        )
    }

    fn slow_work(&self) -> Option<Verdict> {
        self.case
            .copy(B)
            .filter(|rival| self.reference.has_worked(rival))?;
        let verdict =
            self.wrong_outcome(Cause::SlowWork, "B got in while A waited for its request")?;

        let wait = self.case.wait;
        let attempt = self.guard().and_then(Guard::attempt);
        let fix = if wait.has_sent {
            None
        } else if attempt.is_some_and(Point::is_session_lock) {
            (wait.has_closed_connection).then_some(advice::KEEP_LOCK_CONNECTION)
        } else {
            Some(advice::KEEP_LOCK_DURING_WORK)
        };
        Some(verdict.advising(fix))
    }

    fn rival_error(&self) -> Option<Verdict> {
        self.case
            .copy(B)
            .filter(|rival| self.reference.has_worked(rival))?;
        let how = "B went to work after its request had failed, although A held the lock";
        Some(
            self.wrong_outcome(Cause::RivalError, how)?
                .advising(advice::STOP_IF_LOCKING_FAILS),
        )
    }

    /// What A sent after it went on, up to its next attempt to lock.
    fn late_requests(&self) -> &[Sent] {
        let late = self.case.copy(A).map_or(&[][..], CopyRecord::after_wake);

        let refusal = self.guard().map_or(&[][..], |guard| &guard.refusal);
        let is_attempt = |sent: &Sent| {
            let mut attempts = refusal
                .iter()
                .filter(|point| point.role == Role::Write)
                .chain(refusal.last());
            attempts.any(|point| point.shape == self.reference.shape(sent))
        };
        &late[..late.iter().position(is_attempt).unwrap_or(late.len())]
    }

    fn lost_lock(&self) -> Option<Verdict> {
        let rival = self.case.copy(B)?;
        if rival.standing != Standing::Held && !self.reference.has_worked(rival) {
            return self.crash_limit();
        }

        // If A changed nothing after B's turn, a crash in its place would have done the same.
        let ignored = &self.reference.ignored;
        let last = ignored.apply(&self.case.observations.last()?.outcome);
        if self
            .case
            .before_wake
            .as_ref()
            .is_some_and(|before| ignored.apply(before) == last)
        {
            return self.crash_limit();
        }

        // One step may have several requests, but it sends none of them twice.
        let late_work = self.reference.work_in(self.late_requests());
        let mut shapes = BTreeSet::new();
        let repeated = late_work
            .iter()
            .find(|sent| !shapes.insert(self.reference.shape(sent)));
        if let Some(repeated) = repeated {
            let how = "A had lost its lock to B, but began further steps of its work";
            let verdict = self.wrong_outcome(Cause::LostLock, how)?;
            return Some(
                verdict
                    .marking([late_work[0].line, repeated.line])
                    .advising(advice::STOP_AFTER_LOSS),
            );
        }
        if self.case.before_wake.is_none() {
            return self.crash_limit();
        }

        let how = "A had lost its lock to B, but the step that it had begun still took effect";
        let verdict = self
            .wrong_outcome(Cause::LateStep, how)?
            .marking(lines(late_work));
        Some(Verdict {
            is_limit: true,
            ..verdict.advising(advice::FENCE_THE_STEP)
        })
    }

    fn two_inside(&self) -> Option<Verdict> {
        let (second, third) = (self.case.copy(B)?, self.case.copy(C)?);
        let is_inside = second.standing == Standing::Held && second.gave_up_ms.is_none();
        if !is_inside || self.reference.is_turned_away(third) {
            return None;
        }

        // A's release, after it had lost the lock, is what let C in.
        let attempt = self.guard().and_then(Guard::attempt)?;
        let late_release = self.reference.release_in(self.case.copy(A)?.after_wake());
        let entry = third
            .requests
            .iter()
            .find(|sent| self.reference.shape(sent) == attempt.shape);

        let explanation = "after A had woken, C got in while B stood at its work".into();
        let verdict = Verdict::new(Harm::TwoHolders, Cause::LateRelease, explanation);
        let verdict = verdict.advising(late_release.map(|_| advice::RELEASE_ONLY_OWN));
        let stops = self.case.copies.iter().filter_map(CopyRecord::trapped_line);
        Some(verdict.marking(stops.chain(lines(late_release)).chain(lines(entry))))
    }

    fn lock_left(&self, at: &Point, fault: Fault) -> Option<Verdict> {
        let (reference, holder) = (self.reference, self.case.copy(A)?);
        let shut_out = |name| {
            let copy = self.case.copy(name)?;
            (reference.refused_attempt(copy.turn())).filter(|_| reference.is_turned_away(copy))
        };

        // After an error in the release itself, the lock can only expire.
        let has_leaked =
            fault == Fault::Error && self.is_surely_work(at) && !reference.outlasts_run;
        let (cause, attempt, explanation, fix) = match (shut_out(C), shut_out(D)) {
            (Some(attempt), _) if has_leaked && holder.exit.is_some() => (
                Cause::WorkError,
                attempt,
                "A exited after an error in its work, and C then found the lock busy",
                advice::RELEASE_AFTER_EXCEPTION,
            ),
            (_, Some(attempt)) => (
                Cause::Crash,
                attempt,
                "a day after A had ended, D still found the lock busy",
                advice::EXPIRE_WITH_HOLDER,
            ),
            _ => return None,
        };

        let mut before_fault = holder
            .requests
            .iter()
            .take(holder.trapped.map_or(0, |at| at + 1));
        let grant = before_fault.find(|sent| reference.shape(sent) == reference.shape(attempt));
        let marks = lines(grant.into_iter().chain([attempt]))
            .chain(holder.trapped_line())
            .chain(holder.exit_line);
        Some(
            Verdict::new(Harm::StaysTaken, cause, explanation.into())
                .marking(marks)
                .advising(fix),
        )
    }

    /// Whether a request cannot be part of the release, which may have several requests.
    fn is_surely_work(&self, at: &Point) -> bool {
        let Some(guard) = self.guard() else {
            return false;
        };
        let is_work =
            |point: &Point| guard.guards(point) && self.reference.work.contains(&point.shape);
        let first_work = self.reference.requests.iter().find(|point| is_work(point));
        let is_on_other_service = guard.attempt().is_some_and(|own| own.service != at.service);
        is_work(at) && (is_on_other_service || first_work == Some(at))
    }
}
