//! The main loop of `fencepost test`, which runs the cases of any [`Subject`].
//!
//! The queue starts the cases that the subject chooses, appends each attempt to the ledger, and
//! queues the further attempts that the ledger asks for: a retry if evidence was lacking, and an
//! attempt alone to confirm a doubtful failure. It also keeps the cases that contain a failed one
//! from running, and ends early after an interrupt or with `--fail-fast`.

use std::time::Duration;

use fencepost_reports::suite::{CaseResult, CaseStatus};
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio_util::sync::CancellationToken;

use super::case::{Case, Job, Running};
use super::ledger::{Attempt, Ledger, Next, Setting};
use super::progress::Progress;

/// How often the subject is asked whether there is room for another case.
const TICK: Duration = Duration::from_millis(20);

/// A thing that `fencepost test` can test, with the decisions that the queue leaves to it.
/// Its attempts may borrow for `'a`.
pub(crate) trait Subject<'a> {
    type Case: Case;

    /// Chooses one of the waiting turns, if there is room for it. This is called many times a
    /// second, and may also add cases.
    fn choose(&mut self, queue: &mut Queue<Self::Case>) -> Option<Turn>;

    /// Starts one attempt.
    fn start(&mut self, job: Job<Self::Case>, queue: &Queue<Self::Case>)
    -> Running<'a, Self::Case>;

    /// Adds or removes the cases that follow from the latest attempt at `queue.entries[entry]`.
    fn learn(&mut self, queue: &mut Queue<Self::Case>, entry: usize);

    /// Whether the subject has seen that no further case is worth running.
    fn is_hopeless(&self, _queue: &Queue<Self::Case>) -> bool {
        false
    }

    fn show_progress(&self, queue: &mut Queue<Self::Case>) {
        queue.show_progress();
    }
}

/// A case in the queue, with all that has become of it.
pub(crate) struct Entry<C> {
    pub case: C,
    /// The case's part of the ledger.
    pub attempts: Ledger,
    /// The result so far. It is `None` until the case has run, unless it was listed with one.
    pub result: Option<CaseResult>,
}

/// One attempt that is waiting or running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Turn {
    /// The position of its case in [`Queue::entries`].
    pub entry: usize,
    pub setting: Setting,
}

impl Turn {
    /// Whether other attempts may run at the same time.
    pub(crate) fn is_concurrent(self) -> bool {
        self.setting == Setting::Concurrent
    }
}

/// What an attempt has yielded, with its turn.
type Ended<C> = (Turn, Option<(C, Attempt)>);

pub(crate) struct Queue<C> {
    /// Every case that was added, in that order.
    pub entries: Vec<Entry<C>>,
    pub progress: Progress,
    /// Cancelling this token ends the running attempts, and keeps the others from starting.
    pub stop: CancellationToken,
    /// Whether the queue ends as soon as a finding has been printed.
    pub fail_fast: bool,
    /// The value of `--repeat`.
    pub repeat: Option<u32>,
    /// Whether a case was left out because it contains a failed one.
    pub has_skipped: bool,
    /// The waiting turns, sorted by the priority of their cases.
    waiting: Vec<Turn>,
    running: Vec<(Turn, CancellationToken)>,
    /// The entries whose failure the cases that contain them would only repeat.
    failed: Vec<usize>,
    /// A ledger without attempts, of which each entry gets a copy.
    blank: Ledger,
}

impl<C: Case> Queue<C> {
    pub(crate) fn new(blank: Ledger, progress: Progress, stop: CancellationToken) -> Queue<C> {
        Queue {
            entries: Vec::new(),
            progress,
            stop,
            fail_fast: false,
            repeat: None,
            has_skipped: false,
            waiting: Vec::new(),
            running: Vec::new(),
            failed: Vec::new(),
            blank,
        }
    }

    /// Adds a case without queuing it, and returns its position in `entries`.
    pub(crate) fn list(&mut self, case: C, result: Option<CaseResult>) -> usize {
        self.entries.push(Entry {
            case,
            attempts: self.blank.clone(),
            result,
        });
        self.entries.len() - 1
    }

    /// Queues a case behind all that are at least as urgent.
    pub(crate) fn add(&mut self, case: C) {
        let priority = case.priority();
        let position =
            (self.waiting).partition_point(|turn| self.case(*turn).priority() <= priority);

        let turn = Turn {
            entry: self.list(case, None),
            setting: Setting::Concurrent,
        };
        self.waiting.insert(position, turn);
    }

    /// Queues an attempt at a listed case, ahead of all that are not more urgent.
    pub(crate) fn hurry(&mut self, entry: usize, setting: Setting) {
        if self.is_superseded(&self.entries[entry].case) {
            return;
        }

        let priority = self.entries[entry].case.priority();
        let position =
            (self.waiting).partition_point(|turn| self.case(*turn).priority() < priority);
        self.waiting.insert(position, Turn { entry, setting });
    }

    /// Takes a case's waiting attempt out of the queue.
    pub(crate) fn withdraw(&mut self, entry: usize) {
        self.waiting.retain(|turn| turn.entry != entry);
    }

    pub(crate) fn case(&self, turn: Turn) -> &C {
        &self.entries[turn.entry].case
    }

    /// The waiting turns, with the most urgent first.
    pub(crate) fn waiting(&self) -> impl ExactSizeIterator<Item = Turn> + Clone {
        self.waiting.iter().copied()
    }

    pub(crate) fn running(&self) -> impl ExactSizeIterator<Item = Turn> + Clone {
        self.running.iter().map(|(turn, _)| *turn)
    }

    pub(crate) fn unfinished(&self) -> impl Iterator<Item = Turn> + Clone {
        self.waiting().chain(self.running())
    }

    pub(crate) fn is_finished(&self, entry: usize) -> bool {
        self.unfinished().all(|turn| turn.entry != entry)
    }

    /// Whether `case` contains a failed one, and would only repeat its failure.
    pub(crate) fn is_superseded(&self, case: &C) -> bool {
        (self.failed.iter()).any(|failed| case.contains(&self.entries[*failed].case))
    }

    /// Whether a case's result is final: it has finished, and so has each case that it contains.
    pub(crate) fn is_settled(&self, entry: usize) -> bool {
        let case = &self.entries[entry].case;
        (self.unfinished()).all(|turn| turn.entry != entry && !case.contains(self.case(turn)))
    }

    /// Removes or stops the cases that contain this one, which has failed.
    pub(crate) fn skip_larger_than(&mut self, failed: usize) {
        let entries = &self.entries;
        let is_larger = |entry: &Entry<C>| entry.case.contains(&entries[failed].case);

        self.has_skipped |= entries.iter().any(is_larger);
        self.waiting.retain(|turn| !is_larger(&entries[turn.entry]));
        for (turn, stop) in &self.running {
            if is_larger(&entries[turn.entry]) {
                stop.cancel();
            }
        }
        self.failed.push(failed);
    }

    /// Prints the new findings whose cases are settled and contain no failed one.
    pub(crate) fn announce(&mut self) {
        for (position, entry) in self.entries.iter().enumerate() {
            if let Some(result) = entry.result.as_ref().filter(|r| r.is_new_failure())
                && self.is_settled(position)
                && !self.is_superseded(&entry.case)
            {
                self.progress.confirmed(result);
            }
        }
    }

    /// The value of `--repeat`, if it applies to this case.
    pub(crate) fn repeats_of(&self, case: &C) -> Option<u32> {
        self.repeat.filter(|_| case.is_repeatable())
    }

    /// All attempts at all cases.
    pub(crate) fn ledger(&self) -> Ledger {
        let mut ledger = self.blank.clone();
        for entry in &self.entries {
            ledger.merge(entry.attempts.clone());
        }
        ledger
    }

    /// Whether no further case may start.
    pub(crate) fn must_stop<'a>(&self, subject: &impl Subject<'a, Case = C>) -> bool {
        self.stop.is_cancelled()
            || (self.fail_fast && self.progress.has_finding())
            || subject.is_hopeless(self)
    }

    /// Runs the cases that `subject` chooses. Returns once none is running and none can start.
    pub(crate) async fn run<'a>(&mut self, subject: &mut impl Subject<'a, Case = C>)
    where
        C: 'a,
    {
        let mut attempts = FuturesUnordered::new();
        loop {
            if self.must_stop(subject) {
                self.running.iter().for_each(|(_, stop)| stop.cancel());
            }

            // An attempt that must be alone waits for the others, and they then wait for it.
            while self.running().all(Turn::is_concurrent)
                && let Some(turn) = subject.choose(self)
                && !self.must_stop(subject)
                && (turn.is_concurrent() || self.running.is_empty())
            {
                attempts.push(self.start(subject, turn));
            }

            subject.show_progress(self);
            match tokio::time::timeout(TICK, attempts.next()).await {
                Ok(Some(ended)) => self.end(subject, ended),
                Ok(None) => return,
                Err(_) => {}
            }
        }
    }

    /// Makes one attempt while nothing else runs, even if the test must otherwise stop.
    pub(crate) async fn run_one<'a>(&mut self, subject: &mut impl Subject<'a, Case = C>, turn: Turn)
    where
        C: 'a,
    {
        let mut attempt = self.start(subject, turn);
        loop {
            subject.show_progress(self);
            if let Ok(ended) = tokio::time::timeout(TICK, &mut attempt).await {
                return self.end(subject, ended);
            }
        }
    }

    fn start<'a>(
        &mut self,
        subject: &mut impl Subject<'a, Case = C>,
        turn: Turn,
    ) -> LocalBoxFuture<'a, Ended<C>>
    where
        C: 'a,
    {
        let stop = self.stop.child_token();
        self.withdraw(turn.entry);
        self.running.push((turn, stop.clone()));

        let entry = &self.entries[turn.entry];
        let job = Job {
            case: entry.case.clone(),
            setting: turn.setting,
            earlier_attempts: entry.attempts.len(),
            stop,
        };
        let attempt = subject.start(job, self);
        attempt.map(move |ended| (turn, ended)).boxed_local()
    }

    fn end<'a>(&mut self, subject: &mut impl Subject<'a, Case = C>, (turn, ended): Ended<C>) {
        self.running.retain(|(other, _)| *other != turn);
        match ended {
            Some((case, attempt)) => {
                self.entries[turn.entry].case = case;
                self.append(subject, turn, attempt);
            }
            // The attempt was stopped, so its case still needs one.
            None => self.hurry(turn.entry, turn.setting),
        }
    }

    /// Appends an attempt to the ledger, and queues the next one if the ledger asks for it.
    pub(crate) fn append<'a>(
        &mut self,
        subject: &mut impl Subject<'a, Case = C>,
        turn: Turn,
        attempt: Attempt,
    ) {
        let id = attempt.outcome.id.clone();
        let repeat = self.repeats_of(&self.entries[turn.entry].case);
        let applies = attempt.outcome.status != CaseStatus::NotApplicable;

        let entry = &mut self.entries[turn.entry];
        entry.attempts.append(attempt);
        entry.result = entry.attempts.result(&id, repeat);

        match entry.attempts.next(&id, repeat.filter(|_| applies)) {
            Some(Next::Retry) if turn.is_concurrent() => {
                entry.case.prepare_retry();
                self.hurry(turn.entry, Setting::Concurrent);
            }
            Some(Next::Retry) => {
                entry.case.prepare_retry();
                self.hurry(turn.entry, Setting::Alone);
            }
            Some(Next::Alone) => self.hurry(turn.entry, Setting::Alone),
            // The result is final. Only a subject whose cases share processes needs to reproduce
            // it.
            Some(Next::Reproduce(_)) | None => {}
        }
        subject.learn(self, turn.entry);
    }

    /// Replaces a case's attempts by the same ones, checked again with what is known now.
    pub(crate) fn replace_attempts<'a>(
        &mut self,
        subject: &mut impl Subject<'a, Case = C>,
        entry: usize,
        attempts: Vec<Attempt>,
    ) {
        if attempts.is_empty() {
            return;
        }

        self.entries[entry].attempts = self.blank.clone();
        for attempt in attempts {
            self.withdraw(entry);
            let setting = attempt.setting;
            self.append(subject, Turn { entry, setting }, attempt);
        }
    }

    pub(crate) fn show_progress(&mut self) {
        let results = self.entries.iter().flat_map(|entry| &entry.result);
        let has_run = results.clone().filter(|result| result.folder.is_some());
        let running = (self.running.iter()).map(|(turn, _)| self.entries[turn.entry].case.id());
        (self.progress).update(
            results.count(),
            has_run.count(),
            running,
            self.waiting.len(),
        );
    }
}
