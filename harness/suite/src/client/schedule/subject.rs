//! Gives the engine the cases of a lock client, and decides which of them may start.
//!
//! - A *retry* follows an attempt that lacked evidence. It runs in a later [`Round`], which means
//!   on a quieter machine or with a longer lease.
//! - A case that runs an operation without a fault *records* its requests. Each recording adds the
//!   cases that disturb those requests, such as `release/2/delay-past-lease`.
//! - A *basic* case is a plain `acquire`, `renew` or `release`. Every other case contains them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use fencepost_checker::checks;
use fencepost_history::Mode;
use fencepost_reports::suite::{CLIENT_CRASH, CaseResult, CaseStatus};
use rand::SeedableRng;
use rand::seq::SliceRandom;
use rand_chacha::ChaCha8Rng;
use tokio::sync::mpsc::UnboundedReceiver;

use super::attempt::{self, Order, Starting};
use super::context::Context;
use super::diagnose;
use super::recordings::{Recording, Recordings};
use super::scheduled::Scheduled;
use super::search::Search;
use crate::client::cases::{Case, plan};
use crate::engine::capacity::{Capacity, MIN_JOBS};
use crate::engine::case::{Case as _, Job, Running, as_task};
use crate::engine::ledger::Setting;
use crate::engine::queue::{Queue, Subject, Turn};
use crate::lock::{List, Need};
use crate::workers::proof::Round;

pub(super) type ClientQueue = Queue<Scheduled>;

pub(super) struct Client {
    pub cx: Arc<Context>,
    capacity: Capacity,
    /// The recordings that running cases send.
    recordings: UnboundedReceiver<Recording>,
    /// The recordings that have been received.
    pub recorded: Recordings,
    /// The names of all cases that have been added.
    added: HashSet<String>,
    /// How many cases with each [theme](Case::theme) have been queued.
    themes: HashMap<String, usize>,
    search: Option<Search>,
    /// Whether a case has a failure that no known finding accepts.
    has_new_failure: bool,
    /// An undisturbed operation hangs or ends its worker, so every other case would do the same.
    has_fatal_basic_case: bool,
    /// Why the lock cannot be tested, if a case has shown that.
    pub failure: Option<String>,
}

impl Subject<'static> for Client {
    type Case = Scheduled;

    fn choose(&mut self, queue: &mut ClientQueue) -> Option<Turn> {
        while let Ok(recording) = self.recordings.try_recv() {
            self.record(queue, recording);
        }

        // The cases that must be alone wait until the search has ended.
        let is_alone = |turn| {
            queue
                .case(turn)
                .round
                .is_alone(&queue.case(turn).case, &self.cx)
        };
        if !self.has_new_failure
            && waiting(queue).all(is_alone)
            && let Some(search) = &mut self.search
        {
            let random = search.next(&self.cx.lock);
            self.add(queue, Vec::from_iter(random));
        }
        self.most_urgent(queue).filter(|_| self.has_room(queue))
    }

    fn start(&mut self, job: Job<Scheduled>, queue: &ClientQueue) -> Running<'static, Scheduled> {
        let mut scheduled = job.case;

        // If `--case` names one case, that case gets fresh processes. It must not depend on the
        // cases that ran only to discover it.
        let selection = &self.cx.options.cases;
        let is_single = selection.is_single() && selection.has(&scheduled.case.id());
        let (setting, round) = match job.setting {
            Setting::Concurrent if is_single => (Setting::Alone, scheduled.round),
            Setting::Replay => (Setting::Replay, Round::First),
            setting => (setting, scheduled.round),
        };
        let order = Order {
            case: scheduled.case.clone(),
            round,
            setting,
            stop: job.stop,
        };

        self.capacity.started(queue.running().len());
        let starting = Starting::new(&self.cx);
        as_task(async move {
            let (attempt, observed) = attempt::run(starting, &order).await;
            if !attempt.violations.is_empty() && scheduled.at_violation.is_none() {
                scheduled.at_violation = Some(observed.clone());
            }
            scheduled.latest = observed;
            Some((scheduled, attempt))
        })
    }

    fn learn(&mut self, queue: &mut ClientQueue, position: usize) {
        let entry = &queue.entries[position];
        let Some((result, attempt)) = entry.result.clone().zip(entry.attempts.last()) else {
            return;
        };
        let (case, observed) = (entry.case.case.clone(), entry.case.latest.clone());
        let is_selected = entry.case.is_selected;
        let is_final = entry.attempts.next(&result.id, None).is_none();
        let attempts = entry.attempts.of(&result.id);
        let has_passed_before = (attempts.iter().rev().skip(1)).any(|earlier| earlier.has_passed());

        // A violation that noise such as an overload can explain halves the concurrency.
        let has_excuse = attempt
            .violations
            .iter()
            .any(|found| found.excuse.is_some());
        if attempt.setting == Setting::Concurrent && has_excuse {
            self.capacity.try_halve_jobs();
        }

        // A basic case that succeeds without any request has bypassed the proxy, so the lock cannot
        // be tested. An operation that does nothing at all fails its case, and is a finding
        // instead.
        if observed.was_silent && case.is_basic() && result.failure.is_none() && is_final {
            let (lock, options) = (&self.cx.lock, &self.cx.options);
            self.failure = Some(diagnose::bypass(&result.method, lock, options));
        }

        // A basic case that hangs, crashes or keeps ending in an error ends the test, unless
        // `--repeat` applies to it.
        let check = result.failure.as_ref().map(|failure| &*failure.check);
        let is_fatal = matches!(check, Some(checks::RETURNS_IN_TIME | CLIENT_CRASH))
            || (result.status == CaseStatus::Error && is_final);
        let is_repeated = queue.repeats_of(&entry.case).is_some();
        self.has_fatal_basic_case |= is_fatal && case.is_basic() && !is_repeated;

        // Neither an accepted bug nor one outside the selection may hide what the disturbances of
        // this operation would show.
        let is_set_aside = result.known.is_some() || (result.is_new_failure() && !is_selected);
        let reveals_cases = case.records().is_some() && observed.reached && is_set_aside;
        if reveals_cases {
            let (id, path) = (case.id(), observed.path.clone());
            self.record(queue, Recording { id, path });
        }

        if result.is_new_failure() {
            self.has_new_failure = true;
            queue.has_skipped |= case.records().is_some() && !reveals_cases;
            queue.skip_larger_than(position);
            if let Some(search) = &mut self.search {
                let shorter = search.shrink(&case, &self.cx.lock);
                self.add(queue, shorter);
            }
        }

        // In a thorough test, a case's first pass adds those that follow its disturbance with a
        // second one.
        if result.status == CaseStatus::Passed && !has_passed_before && self.is_thorough() {
            self.add(queue, plan::pairs(&case, &observed.path.requests()));
        }
        self.announce(queue);
    }

    /// A fatal basic case ends the test once the other basic cases have finished.
    fn is_hopeless(&self, queue: &ClientQueue) -> bool {
        self.failure.is_some() || (self.has_fatal_basic_case && !self.awaits_basics(queue))
    }
}

impl Client {
    pub(super) fn new(
        cx: Arc<Context>,
        capacity: Capacity,
        recordings: UnboundedReceiver<Recording>,
    ) -> Client {
        let end = cx.options.budget.map(|budget| cx.began + budget);
        Client {
            search: end.map(|end| Search::new(cx.options.seed, end)),
            added: HashSet::new(),
            themes: HashMap::new(),
            cx,
            capacity,
            recordings,
            recorded: Recordings::default(),
            has_new_failure: false,
            has_fatal_basic_case: false,
            failure: None,
        }
    }

    /// Queues the cases that need no recording. `own_lists` are the lists of client steps that the
    /// user has written in `--case`, such as `A.acquire+B.wait`.
    pub(super) fn add_first_cases(&mut self, queue: &mut ClientQueue, own_lists: Vec<List>) {
        let (lock, options) = (&self.cx.lock, &self.cx.options);
        let mut modes = Mode::ALL.to_vec();
        modes.retain(|mode| lock.lacks(Need::Mode(*mode)).is_none());

        let mut cases = plan::first_cases(&modes, self.is_thorough());
        cases.extend(plan::generated(lock, options.thorough));
        // Only a user who asks for these cases is told that the worker cannot run them.
        if lock.is_reusable || options.cases.has_name() {
            cases.extend(plan::with_kept_objects());
        }
        cases.extend(own_lists.into_iter().map(Case::of_list));
        cases.extend((options.cases.0.iter()).filter_map(|name| plan::spelt_by(name, lock)));
        self.add(queue, cases);
    }

    /// Adds the cases that disturb the requests in `recording`.
    pub(super) fn record(&mut self, queue: &mut ClientQueue, recording: Recording) {
        let (lock, options) = (&self.cx.lock, &self.cx.options);
        let mut cases = self.recorded.add(recording, lock, options);
        if self.is_thorough() {
            let combined = (cases.iter().filter(|case| case.omission.is_none()))
                .flat_map(|case| plan::after_steps(case, lock));
            cases.extend(Vec::from_iter(combined));
        }
        self.add(queue, cases);
    }

    /// Whether to generate the cases of `--thorough`. An exact name in `--case` also enables them,
    /// because it may name one.
    fn is_thorough(&self) -> bool {
        self.cx.options.thorough || self.cx.options.cases.has_name()
    }

    /// Adds the new cases that the selection needs and that contain no failed case.
    fn add(&mut self, queue: &mut ClientQueue, mut cases: Vec<Case>) {
        let cx = self.cx.clone();
        let (lock, options) = (&cx.lock, &cx.options);
        cases.retain(|case| options.cases.needs(case) && self.added.insert(case.id()));

        let mut queued = Vec::new();
        for case in cases {
            let mut result = attempt::planned(&cx, &case);
            let scheduled = Scheduled::new(case, lock, options.cases.has(&result.id));
            if queue.is_superseded(&scheduled) {
                continue;
            }

            // A case that records requests runs at once in any event, because it reveals others.
            let can_wait = scheduled.case.records().is_none();
            if let Some((why, cause)) = scheduled.case.reason_to_skip(lock) {
                result.status = CaseStatus::NotApplicable;
                (result.reason, result.gap_cause) = (why.into(), cause);
                queue.list(scheduled, Some(result));
            } else if can_wait && options.only_lists {
                queue.list(scheduled, Some(result));
            } else if can_wait && queue.repeats_of(&scheduled).is_some() {
                let entry = queue.list(scheduled, Some(result));
                queue.hurry(entry, Setting::Alone);
            } else {
                if !can_wait {
                    self.recorded.expect(&scheduled.case);
                }
                queued.push(scheduled);
            }
        }
        self.enqueue(queue, queued);
    }

    /// Queues cases so that a test which is cut off has covered the most themes. A seed other than
    /// 0 changes the order of those that are equally urgent.
    fn enqueue(&mut self, queue: &mut ClientQueue, mut cases: Vec<Scheduled>) {
        if self.cx.options.seed != 0 {
            cases.shuffle(&mut ChaCha8Rng::seed_from_u64(self.cx.options.seed));
        }
        cases.sort_by_key(Scheduled::priority);

        for mut scheduled in cases {
            let earlier = self.themes.entry(scheduled.case.theme()).or_default();
            scheduled.postpone(*earlier);
            *earlier += 1;
            queue.add(scheduled);
        }
    }

    /// The most urgent waiting case that may start now. Retries wait until the machine is quiet,
    /// and only a few run at once. The retry of a plain acquire, renew or release blocks all other
    /// cases, because they would only repeat its failure.
    pub(super) fn most_urgent(&self, queue: &ClientQueue) -> Option<Turn> {
        let cx = &*self.cx;
        let running = queue.running().map(|turn| queue.case(turn));

        // A case may start unless it must be alone, it needs the spare servers while they are in
        // use, or the retry of a basic case holds it up.
        let is_held_up =
            unfinished(queue).any(|own| own.case.is_basic() && own.round > Round::First);
        let needs_spares = |own: &Scheduled| own.round.has_spare_servers(&own.case, cx);
        let are_spares_taken = running.clone().any(needs_spares);
        let mut startable = waiting(queue).filter(|turn| {
            let own = queue.case(*turn);
            let lacks_servers = are_spares_taken && needs_spares(own);
            !own.round.is_alone(&own.case, cx)
                && !lacks_servers
                && (own.case.is_basic() || !is_held_up)
        });

        // If there are more processes than cases may run, a case that uses one up goes first,
        // because an idle process only takes memory.
        let mut preferred = None;
        if self.capacity.has_surplus(running.len() + cx.victims.len()) {
            preferred = startable
                .clone()
                .find(|turn| queue.case(*turn).ends_process);
        }
        let turn = preferred.or_else(|| startable.next())?;

        // A retry starts only while few cases run, unless the lease is too long for load to matter.
        // The limit grows with the queue: it is 4 for up to 19 waiting cases, and 10 for 40.
        let quiet_limit = MIN_JOBS.max(waiting(queue).count() / MIN_JOBS);
        let needs_quiet = queue.case(turn).round != Round::First && !cx.lock.mostly_sleeps();
        (!needs_quiet || running.len() < quiet_limit).then_some(turn)
    }

    /// Whether another case is worth starting, and the machine has room for it.
    fn has_room(&self, queue: &ClientQueue) -> bool {
        let starting = self.cx.starting.load(Ordering::Relaxed);
        let (running, lag) = (queue.running().len(), self.cx.rivals.lag());
        let processes_needed = waiting(queue).filter(|turn| queue.case(*turn).ends_process);

        // A start costs nothing extra if a process is idle, or if a later case will use up the new
        // process anyway. Otherwise the time that it saves must exceed the cost of a process.
        let is_worth_starting = !self.cx.victims.is_empty()
            || running < processes_needed.count()
            || (self.capacity).is_worth_starting(running, waiting(queue).count());
        is_worth_starting && self.capacity.has_room(running, starting, lag)
    }

    /// Whether the undisturbed `acquire`, `renew` or `release` is still unfinished. Any other
    /// failure may only repeat theirs. With `--fail-fast`, their retries are not awaited after a
    /// failure, because their first attempts would have shown it.
    fn awaits_basics(&self, queue: &ClientQueue) -> bool {
        let is_hurried = self.cx.options.fail_fast && self.has_new_failure;
        unfinished(queue)
            .any(|own| own.case.is_basic() && (own.round == Round::First || !is_hurried))
    }

    /// Prints the new findings, with the case that explains each best.
    fn announce(&self, queue: &mut ClientQueue) {
        if !self.has_new_failure || self.awaits_basics(queue) {
            return;
        }

        let mut failed = Vec::<(&Scheduled, CaseResult)>::new();
        for entry in &queue.entries {
            if let Some(result) = entry.result.as_ref().filter(|r| r.failure.is_some())
                && !queue.is_superseded(&entry.case)
            {
                failed.push((&entry.case, result.clone()));
            }
        }
        failed.sort_by_cached_key(|(scheduled, result)| scheduled.rank(result));
        for (_, result) in failed {
            queue.progress.confirmed(&result);
        }
    }
}

/// The waiting turns, except those that must be alone. These come only after all others.
pub(super) fn waiting(queue: &ClientQueue) -> impl Iterator<Item = Turn> + Clone {
    queue.waiting().filter(|turn| turn.is_concurrent())
}

fn unfinished(queue: &ClientQueue) -> impl Iterator<Item = &Scheduled> {
    (waiting(queue).chain(queue.running())).map(|turn| queue.case(turn))
}
