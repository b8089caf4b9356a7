//! The main loop of `fencepost test`, which runs the cases concurrently and collects their results.
//! It runs a case again if one of its actions could not be shown to have taken place, or if its
//! failure must be confirmed while no other case runs.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fencepost_history::Mode;
use fencepost_reports::suite::{CaseResult, CaseStatus};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{AbortHandle, Id, JoinSet};

use super::attempt::{self, Attempt, Starting};
use super::capacity::{Capacity, FEWEST};
use super::confirm::{self, Alone};
use super::context::Context;
use super::diagnose;
use super::progress::Progress;
use super::recordings::{Recording, Recordings};
use super::waiting::{Entry, Waiting};
use crate::suite::cases::{Case, List, Need, plan};
use crate::suite::driver::Round;

/// How often the schedule looks whether the machine has room for another case.
const TICK: Duration = Duration::from_millis(20);

struct Finished {
    case: Case,
    attempt: Attempt,
    alone: Alone,
}

impl Finished {
    /// Whether it is bad in a way that a busy machine can cause, and has not run alone yet.
    fn is_doubtful(&self) -> bool {
        let result = &self.attempt.result;
        self.alone == Alone::NotTried
            && confirm::is_bad(result)
            && !confirm::is_safety_violation(result)
    }
}

pub(super) struct Schedule {
    cx: Arc<Context>,
    capacity: Capacity,
    progress: Progress,
    waiting: Waiting,
    /// The cases of `--repeat`, which run last.
    repeated: Vec<Case>,
    running: HashMap<Id, (Case, Round, AbortHandle)>,
    tasks: JoinSet<Attempt>,
    finished: Vec<Finished>,
    recordings: UnboundedReceiver<Recording>,
    pub recorded: Recordings,
    /// The failed cases whose failure any larger case would only repeat.
    broken: Vec<Case>,
    /// The names of the failed cases that count, but have not been printed yet.
    unannounced: Vec<String>,
    /// Some cases were left out because they contain a failed one.
    pub has_skipped: bool,
    /// Why the lock cannot be tested, if a case has shown that.
    pub failure: Option<String>,
}

impl Schedule {
    pub(super) fn new(
        cx: Arc<Context>,
        capacity: Capacity,
        recordings: UnboundedReceiver<Recording>,
        progress: Progress,
        own_lists: Vec<List>,
    ) -> Schedule {
        let mut modes = Mode::ALL.to_vec();
        modes.retain(|mode| cx.lock.lacks(Need::Mode(*mode)).is_none());
        let mut schedule = Schedule {
            cx,
            capacity,
            progress,
            waiting: Waiting::default(),
            repeated: Vec::new(),
            running: HashMap::new(),
            tasks: JoinSet::new(),
            finished: Vec::new(),
            recordings,
            recorded: Recordings::default(),
            broken: Vec::new(),
            unannounced: Vec::new(),
            has_skipped: false,
            failure: None,
        };
        let mut cases = plan::first_cases(&modes, schedule.is_thorough());
        cases.extend(plan::generated(
            &schedule.cx.lock,
            schedule.cx.options.thorough,
        ));
        for own in own_lists.into_iter().map(Case::of_list) {
            if cases.iter().all(|case| case.id() != own.id()) {
                cases.push(own);
            }
        }
        schedule.add(cases);
        schedule
    }

    /// Whether thorough cases are generated. They also are if `--case` has an exact name, which may
    /// be one of them.
    fn is_thorough(&self) -> bool {
        self.cx.options.thorough || self.cx.options.cases.has_name()
    }

    fn add(&mut self, mut cases: Vec<Case>) {
        let cx = self.cx.clone();
        cases.retain(|case| cx.options.cases.needs(case));
        cases.retain(|case| !self.broken.iter().any(|smaller| case.contains(smaller)));
        for case in cases {
            let lack = case.needs().into_iter().find_map(|n| cx.lock.lacks(n));
            match lack.or(case.omission) {
                None if cx.options.only_lists && case.records().is_none() => {
                    let listed =
                        Attempt::without_run(&cx, &case, CaseStatus::NotReached, String::new());
                    self.finish(case, listed, Alone::NotTried);
                }
                None if cx.options.repeat.is_some() && cx.options.cases.has(&case.id()) => {
                    if case.records().is_some() {
                        self.waiting.push(case.clone(), Round::First, &cx.lock);
                    }
                    self.repeated.push(case);
                }
                None => self.waiting.push(case, Round::First, &cx.lock),
                Some(why) => {
                    let status = CaseStatus::NotApplicable;
                    let attempt = Attempt::without_run(&self.cx, &case, status, why.into());
                    self.finish(case, attempt, Alone::NotTried);
                }
            }
        }
    }

    /// Runs until no case is left, or until a finding ends the test early, and returns whether it
    /// did. If the future is dropped, the results so far remain.
    pub(super) async fn run(&mut self) -> bool {
        loop {
            self.run_waiting().await;
            if self.has_failed_fast() {
                return !self.waiting.is_empty();
            }
            // No case runs alone before the measurements have ended.
            self.cx.lock.measured.expiry.wait().await;
            if let Some(&at) = self.doubtful().first() {
                self.repeat_alone(at).await;
                continue;
            }
            // An operation that did not pass has no requests to be the baseline of another.
            let ran = self
                .finished
                .iter()
                .filter(|f| f.attempt.result.folder.is_some());
            let mut operations = ran.filter_map(|f| f.case.records());
            if let Some(operation) = operations.find(|op| self.recorded.requests(*op).is_none()) {
                self.record((operation, Vec::new()));
            } else if !self.waiting.is_empty() {
                self.start(self.next().unwrap_or(0));
            } else if let Some(case) = self.repeated.pop() {
                let attempt = attempt::repeat(&self.cx, &case).await;
                self.finished
                    .retain(|f| f.attempt.result.id != attempt.result.id);
                self.finish(case, attempt, Alone::Confirmed);
            } else {
                return false;
            }
        }
    }

    fn has_failed_fast(&self) -> bool {
        let is_fatal =
            |f: &Finished| f.alone == Alone::Confirmed && confirm::is_fatal(&f.attempt.result);
        (self.cx.options.fail_fast && self.progress.has_finding())
            || self.finished.iter().any(is_fatal)
            || self.failure.is_some()
    }

    /// The cases whose results must be confirmed, in order.
    fn doubtful(&mut self) -> Vec<usize> {
        self.sort();
        let results = self.finished.iter().map(|f| (&f.attempt.result, f.alone));
        confirm::due(&results.collect::<Vec<_>>())
    }

    /// The waiting case that may start beside the running ones, and is the most urgent. A case
    /// that was not reached waits until the machine is quiet. Its retries mostly sleep, so a few of
    /// them run at once. The retry of a basic case holds up all others, which would only repeat it.
    fn next(&self) -> Option<usize> {
        let mut running = self.running.values();
        if running.any(|(case, round, _)| round.is_alone(case, &self.cx)) {
            return None;
        }
        let is_held_up = (self.unfinished()).any(|(c, round)| c.is_basic() && round > Round::First);
        let may_start = |Entry { case, round, .. }: &Entry| {
            !round.is_alone(case, &self.cx) && (case.is_basic() || !is_held_up)
        };
        let entries = self.waiting.entries();
        // An idle process only takes memory, so a case that uses one up goes first.
        let has_surplus = (self.capacity).has_surplus(self.running.len() + self.cx.victims.len());
        let uses_process = |entry: &Entry| entry.ends_process && may_start(entry);
        let first = has_surplus.then(|| entries.iter().position(uses_process));
        let at = (first.flatten()).or_else(|| entries.iter().position(may_start))?;
        let retries = FEWEST.max(entries.len() / FEWEST);
        let needs_quiet = entries[at].round != Round::First && !self.cx.lock.mostly_sleeps();
        (!needs_quiet || self.running.len() < retries).then_some(at)
    }

    /// The cases that wait or run, with their rounds.
    fn unfinished(&self) -> impl Iterator<Item = (&Case, Round)> {
        let running = self.running.values().map(|(case, round, _)| (case, *round));
        let waiting = self.waiting.entries().iter();
        waiting.map(|e| (&e.case, e.round)).chain(running)
    }

    fn start(&mut self, at: usize) {
        let Entry { case, round, .. } = self.waiting.remove(at);
        let (starting, own) = (Starting::new(&self.cx), case.clone());
        let attempt = async move { attempt::run(starting, &own, round).await };
        let task = self.tasks.spawn(attempt);
        self.running.insert(task.id(), (case, round, task));
        self.capacity.started(self.running.len());
    }

    /// Whether a failure waits for the running cases to end, so that it can be confirmed alone.
    fn has_urgent_doubt(&mut self) -> bool {
        let is_urgent = |f: &Finished| f.is_doubtful() && f.attempt.result.failure.is_some();
        let is_repeat = |f: &Finished| self.progress.has_printed(&f.attempt.result);
        !self.awaits_basics() && self.finished.iter().any(|f| is_urgent(f) && !is_repeat(f))
    }

    /// Whether nothing that the running cases can show would change how the test ends.
    fn can_stop(&mut self) -> bool {
        let is_new = |result: &CaseResult| result.failure.is_some() && result.known.is_none();
        let mut results = self.finished.iter().map(|f| (&f.attempt.result, f.alone));
        let is_decisive = |(result, alone): (&CaseResult, Alone)| {
            let is_open = alone != Alone::NotRepeated;
            confirm::is_fatal(result) || (self.cx.options.fail_fast && is_open && is_new(result))
        };
        let is_decided = results.any(is_decisive) || self.doubts_basics();
        self.failure.is_some() || (is_decided && !self.awaits_basics())
    }

    /// Returns when no case is running.
    async fn run_waiting(&mut self) {
        loop {
            while let Ok(recording) = self.recordings.try_recv() {
                self.record(recording);
            }
            self.announce();
            if self.can_stop() {
                return self.stop().await;
            }
            while let Some(at) = self.next()
                && !self.has_urgent_doubt()
                && self.has_room()
            {
                self.start(at);
            }
            let left = self.running.len() + self.waiting.len();
            let has_run = self
                .finished
                .iter()
                .filter(|f| f.attempt.result.folder.is_some());
            self.progress
                .update(self.finished.len(), has_run.count(), left);
            match tokio::time::timeout(TICK, self.tasks.join_next_with_id()).await {
                Ok(Some(Ok((id, attempt)))) => {
                    if let Some((case, ..)) = self.running.remove(&id) {
                        self.ended(case, attempt);
                    }
                }
                Ok(Some(Err(e))) if e.is_panic() => std::panic::resume_unwind(e.into_panic()),
                Ok(None) => return,
                Ok(Some(Err(_))) | Err(_) => {}
            }
        }
    }

    fn has_room(&self) -> bool {
        let starting = self.cx.starting.load(Ordering::Relaxed);
        let (running, lag) = (self.running.len(), self.cx.rivals.lag());
        // A process that a later case will use up may as well start now.
        let is_worth_starting = !self.cx.victims.is_empty()
            || running < self.waiting.processes_needed()
            || (self.capacity).is_worth_starting(running, self.waiting.len());
        is_worth_starting && self.capacity.has_room(running, starting, lag)
    }

    fn ended(&mut self, case: Case, mut attempt: Attempt) {
        let result = &attempt.result;
        // The holds of a command share no process, and no load can disturb a long lease.
        let is_isolated = self.cx.lock.is_command && self.cx.lock.mostly_sleeps();
        let was_alone = self.cx.options.cases.is_single()
            || (is_isolated && self.cx.known(result, true).is_none());
        if let Some(next) = attempt.retry() {
            attempt::set_aside(&self.cx, &mut attempt.result);
            self.waiting.push(case, next, &self.cx.lock);
        } else if result.known.is_some() || (was_alone && confirm::is_safety_violation(result)) {
            self.finish(case, attempt, Alone::Confirmed);
        } else {
            self.finish(case, attempt, Alone::NotTried);
        }
    }

    /// Runs a finished case again. No other case may be running.
    async fn repeat_alone(&mut self, at: usize) {
        let Finished { case, attempt, .. } = &mut self.finished[at];
        let is_established = self.progress.has_printed(&attempt.result);
        let again = confirm::repeat_alone(&self.cx, case, attempt, is_established).await;
        let alone = (again.as_ref()).map_or(Alone::NotRepeated, |_| Alone::Confirmed);
        let was_overloaded = again.as_ref().is_some_and(|a| !confirm::is_bad(&a.result));
        let first = self.finished.remove(at);
        self.finish(first.case, again.unwrap_or(first.attempt), alone);
        if was_overloaded {
            self.requeue_doubtful();
        }
    }

    /// Queues the unconfirmed failures again at half the concurrency. An overload can fail most
    /// cases, and running each of them alone would take very long.
    fn requeue_doubtful(&mut self) {
        if self.finished.iter().filter(|f| f.is_doubtful()).count() < 2 || !self.capacity.halve() {
            return;
        }
        for mut doubtful in self.finished.extract_if(.., |f| f.is_doubtful()) {
            attempt::set_aside(&self.cx, &mut doubtful.attempt.result);
            self.waiting
                .push(doubtful.case, doubtful.attempt.round, &self.cx.lock);
        }
    }

    fn finish(&mut self, case: Case, attempt: Attempt, alone: Alone) {
        let result = &attempt.result;
        // An operation that does nothing at all fails its case, and is a finding instead.
        if attempt.was_silent && result.id == result.method && result.failure.is_none() {
            let (lock, options) = (&self.cx.lock, &self.cx.options);
            self.failure = Some(diagnose::bypass(&result.method, lock, options));
        }
        let counts = alone != Alone::NotTried || confirm::is_safety_violation(result);
        // A failure with a known symptom may yet turn out to be the known bug.
        let may_be_known = self.cx.known(result, true).is_some();
        let is_new = result.failure.is_some()
            && result.known.is_none()
            && (alone == Alone::Confirmed || !may_be_known);
        if counts && is_new {
            self.unannounced.push(result.id.clone());
            self.skip_larger_than(&case);
        }
        if result.status == CaseStatus::Passed && self.is_thorough() {
            self.add(plan::pairs(&case, &attempt.requests));
        }
        self.finished.push(Finished {
            case,
            attempt,
            alone,
        });
    }

    /// Drops the cases that contain a failed one, because they would only repeat its failure.
    fn skip_larger_than(&mut self, failed: &Case) {
        let count = |s: &Schedule| s.waiting.len() + s.running.len() + s.finished.len();
        let before = count(self);
        self.waiting.remove_larger(failed);
        for (_, (_, _, task)) in self
            .running
            .extract_if(|_, (case, ..)| case.contains(failed))
        {
            task.abort();
        }
        self.finished.retain(|f| !f.case.contains(failed));
        self.has_skipped |= count(self) < before || failed.records().is_some();
        self.broken.push(failed.clone());
    }

    /// Whether the undisturbed `acquire`, `renew` or `release` has no result that counts yet. Until
    /// then, any other failure may only be a repetition of theirs. With `--fail-fast`, a failure
    /// that counts does not wait for their retries, because their first attempts would have
    /// shown it.
    fn awaits_basics(&self) -> bool {
        let is_hurried = self.cx.options.fail_fast && !self.broken.is_empty();
        let is_awaited = |round| round == Round::First || !is_hurried;
        (self.unfinished()).any(|(case, round)| case.is_basic() && is_awaited(round))
    }

    /// Whether a basic case has failed, and must still be confirmed.
    fn doubts_basics(&mut self) -> bool {
        let is_doubtful = |f: &Finished| f.case.is_basic() && f.is_doubtful();
        if !self.finished.iter().any(is_doubtful) || self.broken.iter().any(Case::is_basic) {
            return false;
        }
        // A case for which another one stands never runs alone, so nothing may wait for it.
        let due = self.doubtful();
        due.iter().any(|at| is_doubtful(&self.finished[*at]))
    }

    /// Prints the findings that count, with the case that explains each best.
    fn announce(&mut self) {
        if self.unannounced.is_empty() || self.awaits_basics() || self.doubts_basics() {
            return;
        }
        self.sort();
        for result in self.finished.iter().map(|f| &f.attempt.result) {
            if self.unannounced.contains(&result.id) {
                self.progress.confirmed(result);
            }
        }
        self.unannounced.clear();
    }

    /// Adds the cases that a recording makes possible.
    fn record(&mut self, recording: Recording) {
        let cases = self.recorded.add(recording, &self.cx.options);
        if self.is_thorough() {
            let combined = (cases.iter().filter(|case| case.omission.is_none()))
                .flat_map(|case| plan::after_steps(case, &self.cx.lock));
            self.add(combined.collect());
        }
        self.add(cases);
    }

    /// Puts the cases that best explain a bug first, beginning with its worst symptom and its most
    /// serious trigger.
    fn sort(&mut self) {
        self.finished.sort_by_key(|Finished { case, attempt, .. }| {
            let failure = attempt.result.failure.as_ref();
            let failed_early = case.is_basic() && attempt.failed_early;
            (
                // A race cannot be repeated at will.
                failure.is_some() && plan::is_race(&attempt.result.id),
                // Any other failure may only repeat that of a basic case.
                failure.is_some() && !case.is_basic(),
                failure.is_some() && !confirm::is_safety_violation(&attempt.result),
                failure.and_then(|failure| failure.trigger),
                confirm::is_incidental(&attempt.result),
                failure.is_some() && !attempt.reached && case.records().is_none(),
                // The ending of each basic case contains the other two operations.
                !failed_early,
                case.records().filter(|_| failed_early).map(|(_, op)| op),
                case.rank(),
            )
        });
    }

    /// The results. A finding begins with a case that fails alone, if it has one.
    pub(super) fn into_results(mut self) -> Vec<CaseResult> {
        self.sort();
        let with = |alone: Alone| -> Vec<CaseResult> {
            let finished = self.finished.iter().filter(|f| f.alone == alone);
            finished.map(|f| f.attempt.result.clone()).collect()
        };
        let confirmed = with(Alone::Confirmed);
        let counting = [with(Alone::NotRepeated), confirmed.clone()].concat();
        for f in self
            .finished
            .iter_mut()
            .filter(|f| f.alone == Alone::NotTried)
        {
            confirm::discount(&mut f.attempt.result, &counting);
        }
        self.finished.sort_by_key(|f| {
            f.alone == Alone::NotRepeated && confirmed.iter().any(|c| c.explains(&f.attempt.result))
        });
        self.finished
            .into_iter()
            .map(|f| f.attempt.result)
            .collect()
    }

    /// Ends the cases that are still running, and puts them back in the queue.
    pub(super) async fn stop(&mut self) {
        self.tasks.shutdown().await;
        for (_, (case, round, _)) in self.running.drain() {
            self.waiting.push(case, round, &self.cx.lock);
        }
    }
}
