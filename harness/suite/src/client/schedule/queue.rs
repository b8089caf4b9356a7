//! The main loop of `fencepost test`. It runs the cases concurrently, appends each attempt to the
//! ledger, and then makes the further attempts that the ledger asks for.
//!
//! - An *attempt* is one run of a case. The *ledger* stores all attempts, derives each case's
//!   result from them, and says whether the case must run again.
//! - A *retry* follows an attempt that lacked evidence. It runs in a later [`Round`], which means
//!   on a quieter machine or with a longer lease.
//! - A failed case runs again *alone*, to confirm it and to find a short command that repeats it.
//!   If it then passes, a *replay* first runs the cases that its process had served before.
//! - A case that runs an operation without a fault *records* its requests. Each recording adds the
//!   cases that disturb those requests, such as `release/2/delay-past-lease`.
//! - A *basic* case is a plain `acquire`, `renew` or `release`.
//! - A case *contains* another if it does everything that the other does. If the smaller case
//!   fails, the larger one is skipped. Every case that is not basic contains the basic ones.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use fencepost_checker::checks;
use fencepost_history::Mode;
use fencepost_reports::suite::{CLIENT_CRASH, CaseResult, CaseStatus};
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::task::{Id, JoinSet};

use super::attempt::{self, Job, Observed, Starting};
use super::context::Context;
use super::diagnose;
use super::ranking::Tried;
use super::recordings::{Recording, Recordings};
use super::waiting::{Entry, Waiting};
use crate::client::cases::{Case, plan};
use crate::engine::capacity::{Capacity, MIN_JOBS};
use crate::engine::ledger::{Attempt, Ledger, Next, Setting, is_proof};
use crate::engine::progress::Progress;
use crate::lock::{List, Need};
use crate::workers::proof::Round;

/// How often the scheduler checks whether the machine has room for another case.
const TICK: Duration = Duration::from_millis(20);

/// The maximum number of cases per finding that are run again to find one that fails alone.
const CANDIDATES: usize = 3;

/// The note for a failure that recurred neither alone nor in a replay.
const NEEDS_OTHERS: &str = "A failure did not recur when its case ran alone in fresh processes. It needs the other cases' traffic, or rare timing, so its command repeats the whole test.";

/// The state of the main loop.
pub(super) struct Schedule {
    cx: Arc<Context>,
    capacity: Capacity,
    progress: Progress,
    waiting: Waiting,
    /// The running attempts, by the id of their task in `tasks`.
    running: HashMap<Id, Job>,
    tasks: JoinSet<(Attempt, Observed)>,
    pub ledger: Ledger,
    /// The cases that have had an attempt, or that were listed without one.
    tried: Vec<Tried>,
    /// The recordings that running cases send.
    recordings: UnboundedReceiver<Recording>,
    /// The recordings that have been received.
    pub recorded: Recordings,
    /// The cases that have failed. Larger cases that contain one of them are skipped.
    broken: Vec<Case>,
    /// An undisturbed operation hangs or ends its worker, so every other case would do the same.
    is_hopeless: bool,
    /// Some cases were left out because they contain a failed one.
    pub has_skipped: bool,
    /// Why the lock cannot be tested, if a case has shown that.
    pub failure: Option<String>,
}

impl Schedule {
    /// Queues the cases that need no recording. `own_lists` are the lists of client steps that the
    /// user has written in `--case`, such as `A.acquire+B.wait`.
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
            ledger: Ledger::new(&cx.options.known, &cx.lock.facts.name),
            cx,
            capacity,
            progress,
            waiting: Waiting::default(),
            running: HashMap::new(),
            tasks: JoinSet::new(),
            tried: Vec::new(),
            recordings,
            recorded: Recordings::default(),
            broken: Vec::new(),
            is_hopeless: false,
            has_skipped: false,
            failure: None,
        };

        let mut cases = plan::first_cases(&modes, schedule.is_thorough());
        cases.extend(plan::generated(
            &schedule.cx.lock,
            schedule.cx.options.thorough,
        ));
        // Only a user who asks for these cases is told that the worker cannot run them.
        if schedule.cx.lock.is_reusable || schedule.cx.options.cases.has_name() {
            cases.extend(plan::with_kept_objects());
        }
        for own in own_lists.into_iter().map(Case::of_list) {
            if cases.iter().all(|case| case.id() != own.id()) {
                cases.push(own);
            }
        }

        schedule.add(cases);
        schedule
    }

    /// Whether to generate the cases of `--thorough`. An exact name in `--case` also enables them,
    /// because it may name one.
    fn is_thorough(&self) -> bool {
        self.cx.options.thorough || self.cx.options.cases.has_name()
    }

    /// Queues the cases that the selection needs and that contain no failed case. A case that does
    /// not apply, or that is deferred, goes straight to `tried` without an attempt.
    fn add(&mut self, mut cases: Vec<Case>) {
        let cx = self.cx.clone();
        cases.retain(|case| cx.options.cases.needs(case));
        cases.retain(|case| !self.is_superseded(case));
        for case in cases {
            let mut result = attempt::planned(&cx, &case);

            // A case is deferred if cases are only listed, or if `--repeat` will run it alone
            // later. A case that records requests is queued anyway, because it reveals others.
            let is_deferred = cx.options.only_lists || self.repeat(&result.id).is_some();
            match case.reason_to_skip(&cx.lock) {
                Some((why, cause)) => {
                    result.status = CaseStatus::NotApplicable;
                    (result.reason, result.gap_cause) = (why.into(), cause);
                }
                None if is_deferred && case.records().is_none() => {}
                None => {
                    self.waiting.push(case, Round::First, &cx.lock);
                    continue;
                }
            }
            self.tried.push(Tried {
                case,
                result,
                round: Round::First,
                observed: Observed::default(),
            });
        }
    }

    /// The value of `--repeat`, if it applies to the case `id`.
    fn repeat(&self, id: &str) -> Option<u32> {
        let options = &self.cx.options;
        options.repeat.filter(|_| options.cases.has(id))
    }

    /// Runs cases until none is left. Returns true if the test stopped early instead.
    pub(super) async fn run(&mut self) -> bool {
        let cx = self.cx.clone();
        loop {
            self.run_waiting().await;
            if self.must_stop() && (0..self.tried.len()).all(|at| self.due(at).is_none()) {
                let is_unfinished = |tried: &Tried| !self.has_finished(tried);
                return !self.waiting.is_empty() || self.tried.iter().any(is_unfinished);
            }

            // No case runs alone before the measurements of the lock's timing have ended.
            cx.stop
                .run_until_cancelled(cx.lock.measured.expiry.wait())
                .await;
            self.tried.sort_by_cached_key(Tried::rank);

            // Nothing is running now, so the best-ranked case that needs further attempts gets
            // them.
            if let Some(jobs) = (0..self.tried.len()).find_map(|at| self.due(at)) {
                self.run_in_turn(jobs).await;
                continue;
            }

            // An operation whose case left no recording gets an empty one, because the cases of
            // another operation may be waiting for it. After that, only waiting cases are left,
            // such as those that must run alone.
            let ran = self.tried.iter().filter(|t| t.result.folder.is_some());
            let mut operations = ran.filter_map(|tried| tried.case.records());
            if let Some(operation) = operations.find(|op| self.recorded.requests(*op).is_none()) {
                self.record((operation, Vec::new()));
            } else if !self.waiting.is_empty() {
                self.start(self.next().unwrap_or(0));
            } else {
                return false;
            }
        }
    }

    /// Whether the test must end early: it was cancelled, the lock cannot be tested, `--fail-fast`
    /// has its finding, or a basic case was fatal and the other basic cases have finished.
    pub(super) fn must_stop(&self) -> bool {
        self.cx.stop.is_cancelled()
            || self.failure.is_some()
            || (self.cx.options.fail_fast && self.progress.has_finding())
            || (self.is_hopeless && !self.awaits_basics())
    }

    /// Whether a case's last attempt ran to its end, and needs no retry.
    fn has_finished(&self, tried: &Tried) -> bool {
        let id = &tried.result.id;
        self.ledger
            .of(id)
            .last()
            .is_none_or(|last| last.is_finished)
            && self.ledger.next(id, None) != Some(Next::Retry)
    }

    /// Whether `case` does everything that a failed case does, and would only repeat its failure.
    fn is_superseded(&self, case: &Case) -> bool {
        self.broken.iter().any(|smaller| case.contains(smaller))
    }

    fn job(&self, case: &Case, round: Round, setting: Setting) -> Job {
        Job {
            case: case.clone(),
            round,
            setting,
            stop: self.cx.stop.child_token(),
        }
    }

    /// The next attempts that the ledger requires for `tried[at]`, or `None` if none is to be made
    /// now. They must run one at a time. Only a replay has more than one.
    fn due(&self, at: usize) -> Option<Vec<Job>> {
        let Tried {
            case,
            result,
            round,
            observed,
        } = &self.tried[at];
        let is_queued = || self.unfinished().any(|(other, _)| other.id() == result.id);
        let repeat = self
            .repeat(&result.id)
            .filter(|_| result.status != CaseStatus::NotApplicable);
        let next = self.ledger.next(&result.id, repeat)?;

        // A test that ends early makes no further attempts, except for a failure in a reused
        // process. It must still learn whether that failure needs the earlier cases.
        let was_reused = result.failure.is_some() && !observed.earlier_cases.is_empty();
        if self.cx.stop.is_cancelled() || (self.must_stop() && !was_reused) {
            return None;
        }
        if self.is_superseded(case) || is_queued() {
            return None;
        }

        match next {
            Next::Reproduce(_) if !self.needs_reproduction(at) => None,
            Next::Reproduce(Setting::Replay) => {
                // There is no replay if the process was fresh. Nor is there one after a failure on
                // stale pooled connections, because it would only grow that pool again.
                if observed.earlier_cases.is_empty() || observed.has_stale_connections {
                    return None;
                }
                let cases = observed.earlier_cases.iter().chain([case]);
                let jobs = cases.map(|case| self.job(case, Round::First, Setting::Replay));
                Some(jobs.collect())
            }
            _ => Some(vec![self.job(case, *round, Setting::Alone)]),
        }
    }

    /// Whether to keep looking for a single case that reproduces the finding of `tried[at]`. The
    /// search ends when a better-ranked case of that finding has failed alone, or when
    /// [`CANDIDATES`] of them have been run alone.
    fn needs_reproduction(&self, at: usize) -> bool {
        let better = self.tried[..at].iter().map(|tried| &tried.result);
        let alike = better.filter(|other| other.explains(&self.tried[at].result));
        let settings: Vec<Setting> = alike.filter_map(|r| self.ledger.reproduced_in(r)).collect();

        // Other cases cannot affect a command-line lock with a long lease, so it needs no search.
        // Its holds share no process, and no load can disturb a long lease.
        let is_isolated = self.cx.lock.is_command && self.cx.lock.mostly_sleeps();
        !is_isolated && !settings.contains(&Setting::Alone) && settings.len() < CANDIDATES
    }

    /// Runs the jobs one after another. A replay starts with fresh processes, so that its cases
    /// pass one process on to each other.
    async fn run_in_turn(&mut self, jobs: Vec<Job>) {
        if jobs.len() > 1 {
            self.cx.retire_rivals().await;
            self.cx.victims.clear();
        }
        for job in jobs {
            self.spawn(job);
            while self.await_attempt().await {}
        }
    }

    /// The index of the most urgent waiting case that may start now. Retries wait until the machine
    /// is quiet, and only a few run at once. The retry of a plain acquire, renew or release blocks
    /// all other cases, because they would only repeat its failure.
    fn next(&self) -> Option<usize> {
        // Nothing starts while a case that must be alone is running.
        let mut running = self.running.values();
        if running.any(|job| job.round.is_alone(&job.case, &self.cx)) {
            return None;
        }

        // A case may start unless it must be alone, it needs the spare servers while they are in
        // use, or the retry of a basic case holds it up.
        let is_held_up = (self.unfinished()).any(|(c, round)| c.is_basic() && round > Round::First);
        let are_spares_taken =
            (self.running.values()).any(|job| job.round.has_spare_servers(&job.case, &self.cx));
        let may_start = |Entry { case, round, .. }: &Entry| {
            let lacks_servers = are_spares_taken && round.has_spare_servers(case, &self.cx);
            !round.is_alone(case, &self.cx) && !lacks_servers && (case.is_basic() || !is_held_up)
        };

        // If there are more processes than cases may run, a case that uses one up goes first,
        // because an idle process only takes memory.
        let entries = self.waiting.entries();
        let has_surplus = (self.capacity).has_surplus(self.running.len() + self.cx.victims.len());
        let uses_process = |entry: &Entry| entry.ends_process && may_start(entry);
        let preferred = if has_surplus {
            entries.iter().position(uses_process)
        } else {
            None
        };
        let at = preferred.or_else(|| entries.iter().position(may_start))?;

        // A retry starts only while few cases run, unless the lease is too long for load to matter.
        // The limit grows with the queue: it is 4 for up to 19 waiting cases, and 10 for 40.
        let quiet_limit = MIN_JOBS.max(entries.len() / MIN_JOBS);
        let needs_quiet = entries[at].round != Round::First && !self.cx.lock.mostly_sleeps();
        (!needs_quiet || self.running.len() < quiet_limit).then_some(at)
    }

    /// The waiting and running cases, with their rounds.
    fn unfinished(&self) -> impl Iterator<Item = (&Case, Round)> {
        let running = self.running.values().map(|job| (&job.case, job.round));
        let waiting = self.waiting.entries().iter();
        waiting.map(|e| (&e.case, e.round)).chain(running)
    }

    /// Starts the waiting case with the index `at`.
    fn start(&mut self, at: usize) {
        let Entry { case, round, .. } = self.waiting.remove(at);
        let selection = &self.cx.options.cases;

        // If `--case` names one case, that case runs alone in fresh processes. It must not depend
        // on the cases that ran only to discover it.
        let is_single = selection.is_single() && selection.has(&case.id());
        let setting = if is_single {
            Setting::Alone
        } else {
            Setting::Concurrent
        };
        self.spawn(self.job(&case, round, setting));
    }

    fn spawn(&mut self, job: Job) {
        let (starting, own) = (Starting::new(&self.cx), job.clone());
        let task = self
            .tasks
            .spawn(async move { attempt::run(starting, &own).await });
        self.running.insert(task.id(), job);
        self.capacity.started(self.running.len());
    }

    /// Starts waiting cases as capacity allows, and returns when no case is running.
    async fn run_waiting(&mut self) {
        loop {
            while let Ok(recording) = self.recordings.try_recv() {
                self.record(recording);
            }
            if self.must_stop() {
                self.running.values().for_each(|job| job.stop.cancel());
            }
            while let Some(at) = self.next()
                && !self.must_stop()
                && self.has_room()
            {
                self.start(at);
            }
            if !self.await_attempt().await {
                return;
            }
        }
    }

    /// Shows the progress, and waits briefly for an attempt to end. Returns false if none runs.
    async fn await_attempt(&mut self) -> bool {
        let has_run = self.tried.iter().filter(|t| t.result.folder.is_some());
        let running = self.running.values().map(|job| job.case.id());
        self.progress.update(
            self.tried.len(),
            has_run.count(),
            running,
            self.waiting.len(),
        );
        match tokio::time::timeout(TICK, self.tasks.join_next_with_id()).await {
            Ok(Some(Ok((id, (attempt, observed))))) => {
                if let Some(job) = self.running.remove(&id) {
                    self.ended(job, attempt, observed);
                    self.announce();
                }
            }
            Ok(Some(Err(e))) => std::panic::resume_unwind(e.into_panic()),
            Ok(None) => return false,
            // No attempt ended within the tick.
            Err(_) => {}
        }
        true
    }

    /// Whether another case is worth starting, and the machine has room for it.
    fn has_room(&self) -> bool {
        let starting = self.cx.starting.load(Ordering::Relaxed);
        let (running, lag) = (self.running.len(), self.cx.rivals.lag());

        // A start costs nothing extra if a process is idle, or if a later case will use up the new
        // process anyway. Otherwise the time that it saves must exceed the cost of a process.
        let is_worth_starting = !self.cx.victims.is_empty()
            || running < self.waiting.processes_needed()
            || (self.capacity).is_worth_starting(running, self.waiting.len());
        is_worth_starting && self.capacity.has_room(running, starting, lag)
    }

    /// Appends a finished attempt to the ledger, updates its case's result, and adds or removes the
    /// cases that depend on that result.
    fn ended(&mut self, job: Job, attempt: Attempt, mut observed: Observed) {
        let (case, mut round) = (job.case, job.round);
        let id = attempt.outcome.id.clone();

        // A violation that noise such as an overload can explain halves the concurrency.
        let is_concurrent = attempt.setting == Setting::Concurrent;
        if is_concurrent && attempt.violations.iter().any(|v| v.excuse.is_some()) {
            self.capacity.try_halve_jobs();
        }

        let had_violation = self.ledger.of(&id).iter().any(|a| !a.violations.is_empty());
        self.ledger.append(attempt);
        let Some(result) = self.ledger.result(&id, self.repeat(&id)) else {
            return;
        };

        // The retry of a concurrent attempt goes back into the queue. `due` finds any other retry.
        let next = self.ledger.next(&id, None);
        if next == Some(Next::Retry) {
            round = observed.next_round.unwrap_or(round);
            if is_concurrent && !self.is_superseded(&case) {
                self.waiting.push(case.clone(), round, &self.cx.lock);
            }
        }

        // A basic case that succeeds without any request has bypassed the proxy, so the lock cannot
        // be tested. An operation that does nothing at all fails its case, and is a finding
        // instead.
        if observed.was_silent && case.is_basic() && result.failure.is_none() && next.is_none() {
            let (lock, options) = (&self.cx.lock, &self.cx.options);
            self.failure = Some(diagnose::bypass(&result.method, lock, options));
        }

        // A basic case that hangs, crashes or keeps ending in an error ends the test, unless
        // `--repeat` applies to it.
        let check = result.failure.as_ref().map(|failure| &*failure.check);
        let is_fatal = matches!(check, Some(checks::RETURNS_IN_TIME | CLIENT_CRASH))
            || (result.status == CaseStatus::Error && next.is_none());
        self.is_hopeless |= is_fatal && case.is_basic() && self.repeat(&id).is_none();

        if result.is_new_failure() {
            self.skip_larger_than(&case);
        } else if let Some(operation) = case
            .records()
            .filter(|_| observed.reached && result.known.is_some())
        {
            // An accepted bug must not hide what the disturbances of this operation would show.
            self.record((operation, observed.requests.clone()));
        }

        // Replace the case's entry in `tried`. In a thorough test, its first pass adds the cases
        // that follow its disturbance with a second one.
        let earlier = self.tried.extract_if(.., |t| t.result.id == id).next();
        let had_passed = earlier
            .as_ref()
            .is_some_and(|t| t.result.status == CaseStatus::Passed);
        if result.status == CaseStatus::Passed && !had_passed && self.is_thorough() {
            self.add(plan::pairs(&case, &observed.requests));
        }

        // Keep the observations of the first attempt that had a violation, for a replay.
        if let Some(earlier) = earlier.filter(|_| had_violation) {
            observed = earlier.observed;
        }
        self.tried.push(Tried {
            case,
            result,
            round,
            observed,
        });
    }

    /// Stops the cases that contain a failed one, because they would only repeat its failure.
    fn skip_larger_than(&mut self, failed: &Case) {
        let is_larger = |case: &Case| case.contains(failed);
        self.has_skipped |= failed.records().is_some()
            || self.unfinished().any(|(case, _)| is_larger(case))
            || self.tried.iter().any(|tried| is_larger(&tried.case));
        self.waiting.remove_larger(failed);
        let larger = self.running.values().filter(|job| is_larger(&job.case));
        larger.for_each(|job| job.stop.cancel());
        self.broken.push(failed.clone());
    }

    /// Whether the undisturbed `acquire`, `renew` or `release` is still unfinished. Any other
    /// failure may only repeat theirs. With `--fail-fast`, their retries are not awaited after a
    /// failure, because their first attempts would have shown it.
    fn awaits_basics(&self) -> bool {
        let is_hurried = self.cx.options.fail_fast && !self.broken.is_empty();
        let is_awaited = |round| round == Round::First || !is_hurried;
        (self.unfinished()).any(|(case, round)| case.is_basic() && is_awaited(round))
    }

    /// Prints the new findings, with the case that explains each best.
    fn announce(&mut self) {
        if self.broken.is_empty() || self.awaits_basics() {
            return;
        }
        let mut failed: Vec<&Tried> = self
            .tried
            .iter()
            .filter(|t| t.result.failure.is_some())
            .collect();
        failed.retain(|tried| !self.is_superseded(&tried.case));
        failed.sort_by_cached_key(|tried| tried.rank());
        for tried in failed {
            self.progress.confirmed(&tried.result);
        }
    }

    /// Adds the cases that disturb the requests in `recording`.
    fn record(&mut self, recording: Recording) {
        let cases = self
            .recorded
            .add(recording, &self.cx.lock, &self.cx.options);
        if self.is_thorough() {
            let combined = (cases.iter().filter(|case| case.omission.is_none()))
                .flat_map(|case| plan::after_steps(case, &self.cx.lock));
            self.add(combined.collect());
        }
        self.add(cases);
    }

    /// The results of all cases. A case that was stopped because of another's failure is listed
    /// only if it proved a violation. Within a finding, cases that fail alone come first.
    pub(super) fn results(&mut self) -> Vec<CaseResult> {
        self.tried.sort_by_cached_key(Tried::rank);
        let mut results = Vec::new();
        for tried in &self.tried {
            let mut result = tried.result.clone();
            let is_listed =
                self.has_finished(tried) || result.failure.is_some() || self.cx.stop.is_cancelled();
            if (!is_listed || self.is_superseded(&tried.case))
                && !result.with_further().any(is_proof)
            {
                continue;
            }

            // If the failure did not recur alone, it needs a replay or concurrent cases. The
            // command that repeats it is then that of the whole test.
            let setting = self.ledger.reproduced_in(&result);
            if setting > Some(Setting::Alone) {
                let earlier: Vec<_> = tried.observed.earlier_cases.iter().map(Case::id).collect();
                result.needs_used_process = !earlier.is_empty();
                result.repeat = self.cx.options.command(&self.cx.options.cases.0);
                result.notes.push(match setting {
                    Some(Setting::Replay) => format!(
                        "A case fails only in a process that has served other cases: {}.",
                        earlier.join(", ")
                    ),
                    _ => NEEDS_OTHERS.into(),
                });
            }
            results.push((setting, result));
        }

        // The sort is stable. It moves a case that did not fail alone to the end, if another case
        // of its finding did.
        let alone = results
            .iter()
            .filter(|(setting, _)| *setting == Some(Setting::Alone));
        let alone: Vec<CaseResult> = alone.map(|(_, result)| result.clone()).collect();
        results.sort_by_key(|(setting, result)| {
            *setting > Some(Setting::Alone) && alone.iter().any(|other| other.explains(result))
        });
        results.into_iter().map(|(_, result)| result).collect()
    }
}
