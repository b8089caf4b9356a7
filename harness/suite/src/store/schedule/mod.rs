//! Runs the cases of a worker's own store, in the order that [`queue`] decides.

mod bench;
mod queue;
mod settings;
mod survey;

use fencepost_history::run::OwnStore;
use fencepost_reports::suite::{CaseResult, CaseStatus, Recorded, Results, STORE};
use fencepost_testbed::{RunError, signals};
use fencepost_workloads::protocol::Tokens;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use indicatif::ProgressBar;
use tokio::sync::mpsc::UnboundedReceiver;

pub(crate) use self::bench::Bench;
use self::queue::Queue;
use super::cases::{StoreCase, generate};
use crate::engine::ledger::{Attempt, Ledger};
use crate::engine::progress::Progress;

/// How many cases run at once. Each has two processes. With a real lock, they mostly wait for
/// leases.
const JOBS: usize = 4;
const JOBS_WITH_LOCK: usize = 12;
/// How often a case is attempted if one of its actions lacks evidence.
const ATTEMPTS: usize = 3;

const NEEDS_LOCK: &str = "without its lock, the store did not reject an old token";
const UNSEEN: &str = "the store sent no request through the proxy, so no holder was stopped in the middle of a call; if it has a server, connect to the store's address";

pub(crate) struct StoreTest<'a> {
    bench: Bench<'a>,
    /// Where the tokens of most cases come from.
    tokens: Tokens,
    cases: Vec<StoreCase>,
    queue: Queue<Attempt>,
    ledger: Ledger,
    progress: Progress,
    interrupts: UnboundedReceiver<()>,
    is_interrupted: bool,
}

impl<'a> StoreTest<'a> {
    /// Tries the store out, and generates its cases.
    pub(crate) async fn prepare(
        mut bench: Bench<'a>,
        bar: &ProgressBar,
    ) -> Result<StoreTest<'a>, RunError> {
        let mut interrupts = signals::listen();
        bar.set_message("trying the store");
        let tokens = tokio::select! {
            surveyed = survey::survey(&mut bench) => surveyed?,
            Some(()) = interrupts.recv() => return Err(RunError::Interrupted),
        };

        let options = bench.options;
        let cases = generate(&bench.requests, tokens, !bench.store.without_lock);
        let runs = |case: &&StoreCase| {
            options.cases.has(&case.id())
                && !needs_other_tokens(case, tokens)
                && !options.only_lists
        };
        let mut selected = Vec::from_iter(cases.iter().filter(runs).copied());
        if !options.fail_fast {
            selected.sort_by_key(|case| !case.is_slow());
        }

        Ok(StoreTest {
            queue: Queue::new(selected),
            ledger: Ledger::new(&options.known, &bench.lock.facts.name),
            bench,
            tokens,
            cases,
            progress: Progress::new(bar),
            interrupts,
            is_interrupted: false,
        })
    }

    pub(crate) fn store(&self) -> &OwnStore {
        &self.bench.store
    }

    /// Whether the whole test must end, because of an interrupt or of `--fail-fast`.
    pub(crate) fn must_stop(&self) -> bool {
        self.is_interrupted || (self.bench.options.fail_fast && self.progress.has_finding())
    }

    /// Runs the cases that disturb no others, and ends their processes.
    pub(crate) async fn run_first_cases(&mut self) {
        self.run(|case| !case.must_run_last()).await;
    }

    /// Runs the remaining cases. No other case may be running.
    pub(crate) async fn run_last_cases(&mut self) {
        self.run(|_| true).await;
    }

    async fn run(&mut self, is_due: impl Fn(&StoreCase) -> bool) {
        if self.must_stop() {
            return;
        }
        let (bench, options) = (&self.bench, self.bench.options);
        let usual_jobs = if self.tokens == Tokens::Granted {
            JOBS_WITH_LOCK
        } else {
            JOBS
        };
        let jobs = if options.repeat.is_some() {
            1
        } else {
            options.jobs.unwrap_or(usual_jobs)
        };

        let mut attempts = FuturesUnordered::new();
        while !(options.fail_fast && self.progress.has_finding()) {
            while attempts.len() < jobs
                && let Some(case) = self.queue.start(&is_due)
            {
                attempts.push(async move { (case, bench.attempt(case).await) });
            }
            let done = self.cases.len() - self.queue.unfinished().count();
            let running = self.queue.running.iter().map(StoreCase::id);
            (self.progress).update(done, done, running, self.queue.waiting.len());

            tokio::select! {
                ended = attempts.next() => match ended {
                    Some((case, attempt)) => self.queue.ended(case, attempt),
                    None => break,
                },
                Some(()) = self.interrupts.recv() => {
                    self.is_interrupted = true;
                    break;
                }
            }

            // Record each attempt that counts, and make another if the ledger asks for one.
            while let Some((case, mut attempt)) = self.queue.settle() {
                if self.queue.is_superseded(&case) {
                    bench.discard(&attempt);
                    continue;
                }

                let id = case.id();
                attempt.can_retry = self.ledger.of(&id).len() + 1 < ATTEMPTS;
                self.ledger.append(attempt);
                if self.ledger.next(&id, options.repeat).is_some() {
                    self.queue.repeat(case);
                } else if let Some(result) = self.ledger.result(&id, options.repeat)
                    && result.status == CaseStatus::Failed
                {
                    self.progress.confirmed(&result);
                    self.queue.fail(case);
                }
            }
        }
        drop(attempts);
        bench.end_processes();

        // After an interrupt, one of these may be the only attempt that has seen a bug.
        for (_, attempt) in self.queue.abandon() {
            if self.is_interrupted {
                self.ledger.append(attempt);
            } else {
                bench.discard(&attempt);
            }
        }
    }

    /// Adds the store's requests and cases to the results of the test.
    pub(crate) fn add_to(&self, results: &mut Results) {
        let options = self.bench.options;
        for (access, requests) in &self.bench.requests {
            let commands = Vec::from_iter(requests.iter().map(|request| request.command.clone()));
            (results.operations).push(Recorded::new(&format!("{STORE}/{access}"), commands));
        }

        for case in &self.cases {
            let mut planned = self.bench.planned(case);
            if !needs_other_tokens(case, self.tokens) {
                let listed = options.only_lists.then_some(planned);
                (results.cases).extend(self.ledger.result(&case.id(), options.repeat).or(listed));
            } else if !self.queue.is_superseded(case) {
                (planned.status, planned.reason) = (CaseStatus::NotApplicable, NEEDS_LOCK.into());
                results.cases.push(planned);
            }
        }

        if self.bench.requests.values().all(Vec::is_empty) {
            let about = "The holders stop at each request of the store.";
            let mut gap = CaseResult::new(&format!("{STORE}/requests"), about.into(), STORE);
            gap.reason = UNSEEN.into();
            results.cases.push(gap);
        }

        results.skipped_larger |= self.queue.has_skipped;
        results.interrupted |= self.is_interrupted;
        results.stopped_early |= self.must_stop() && !self.is_interrupted;
    }
}

/// Whether a case needs chosen tokens, although the store works only with those of its lock.
fn needs_other_tokens(case: &StoreCase, usual: Tokens) -> bool {
    case.tokens == Tokens::Chosen && usual == Tokens::Granted
}
