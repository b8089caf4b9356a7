//! Gives the engine the cases of a worker's own store.
//!
//! A case's result counts only if all simpler cases that it contains have passed. One bug therefore
//! fails only the simplest cases that can show it. A case need not wait for the simpler ones before
//! it starts, which would cost a lease for each of them.

mod bench;
mod locate;
mod settings;
mod survey;

use std::rc::Rc;

use fencepost_history::run::OwnStore;
use fencepost_reports::suite::{CaseResult, CaseStatus, Recorded, Results, STORE};
use fencepost_testbed::RunError;
use fencepost_workloads::protocol::{DeclaredStore, Tokens};
use indicatif::ProgressBar;

pub(crate) use self::bench::Bench;
use super::cases::{Access, Kind, StoreCase, generate};
use super::driver::Surveyed;
use crate::engine::case::{Case, Job, Running};
use crate::engine::interrupt::Interrupt;
use crate::engine::ledger::Ledger;
use crate::engine::progress::Progress;
use crate::engine::queue::{Queue, Subject, Turn};

/// How many cases run at once. Each has two processes. With a real lock, they mostly wait for
/// leases.
const JOBS: usize = 4;
const JOBS_WITH_LOCK: usize = 12;
/// How often a case is attempted if one of its actions lacks evidence.
const ATTEMPTS: usize = 3;

const NEEDS_LOCK: &str = "without its lock, the store did not reject an old token";
const UNSEEN: &str = "the store sent no request through the proxy, so no holder was stopped in the middle of a call; if it has a server, connect to the store's address";

impl Case for StoreCase {
    fn id(&self) -> String {
        StoreCase::id(self)
    }

    fn contains(&self, smaller: &StoreCase) -> bool {
        StoreCase::contains(self, smaller)
    }
}

struct Store<'a> {
    bench: Rc<Bench<'a>>,
    jobs: usize,
    /// Whether the lock's cases have ended, so that the cases which would disturb them may start.
    is_last_part: bool,
}

impl<'a> Subject<'a> for Store<'a> {
    type Case = StoreCase;

    fn choose(&mut self, queue: &mut Queue<StoreCase>) -> Option<Turn> {
        if queue.running().len() >= self.jobs {
            return None;
        }

        // The basic cases are quick, and show whether cases can run side by side at all.
        let unfinished = queue.unfinished().map(|turn| queue.case(turn));
        let basic = unfinished.filter(|case| matches!(case.kind, Kind::InTurns | Kind::TwoLocks));
        queue.waiting().find(|turn| {
            let case = queue.case(*turn);
            (self.is_last_part || !case.must_run_last())
                && !basic.clone().any(|basic| case.contains(basic))
        })
    }

    fn start(&mut self, job: Job<StoreCase>, _: &Queue<StoreCase>) -> Running<'a, StoreCase> {
        let bench = self.bench.clone();
        Box::pin(async move {
            let attempt = job
                .stop
                .run_until_cancelled(locate::attempt(&bench, &job.case));
            let mut attempt = attempt.await?;
            attempt.can_retry = job.earlier_attempts + 1 < ATTEMPTS;
            Some((job.case, attempt))
        })
    }

    fn learn(&mut self, queue: &mut Queue<StoreCase>, entry: usize) {
        let result = queue.entries[entry].result.as_ref();
        if queue.is_finished(entry) && result.is_some_and(|r| r.status == CaseStatus::Failed) {
            queue.skip_larger_than(entry);
        }
        queue.announce();
    }
}

pub(crate) struct StoreTest<'a> {
    store: Store<'a>,
    /// Where the tokens of most cases come from.
    tokens: Tokens,
    cases: Vec<StoreCase>,
    queue: Queue<StoreCase>,
    interrupt: Interrupt,
}

impl<'a> StoreTest<'a> {
    /// Tries the store out, and generates its cases.
    pub(crate) async fn prepare(
        mut bench: Bench<'a>,
        declared: &DeclaredStore,
        bar: &ProgressBar,
    ) -> Result<StoreTest<'a>, RunError> {
        let interrupt = Interrupt::listen();
        bar.set_message("trying the store");
        let surveyed = (interrupt.token).run_until_cancelled(survey::survey(&mut bench, declared));
        let tokens = surveyed.await.ok_or(RunError::Interrupted)??;

        let options = bench.options;
        let has_lock = !bench.store.without_lock;
        let writes = bench.writes.iter();
        let cases = writes.flat_map(|own| generate(&own.write, &own.requests, tokens, has_lock));
        // A blind write that changes nothing loses nothing, however late it is.
        let is_harmless =
            |case: &StoreCase| declared.blind_writes && case.kind == Kind::EqualValues;
        let cases = Vec::from_iter(cases.filter(|case| !is_harmless(case)));
        let runs = |case: &&StoreCase| {
            options.cases.has(&case.id())
                && !needs_other_tokens(case, tokens)
                && !options.only_lists
        };
        let mut selected = Vec::from_iter(cases.iter().filter(runs).cloned());
        if !options.fail_fast {
            selected.sort_by_key(|case| !case.is_slow());
        }

        let blank = Ledger::new(&options.known, &bench.lock.facts.name);
        let mut queue = Queue::new(blank, Progress::new(bar), interrupt.token.clone());
        (queue.fail_fast, queue.repeat) = (options.fail_fast, options.repeat);
        selected.into_iter().for_each(|case| queue.add(case));

        let jobs = match tokens {
            _ if options.repeat.is_some() => 1,
            Tokens::Granted => options.jobs.unwrap_or(JOBS_WITH_LOCK),
            Tokens::Chosen => options.jobs.unwrap_or(JOBS),
        };
        let store = Store {
            bench: Rc::new(bench),
            jobs,
            is_last_part: false,
        };
        Ok(StoreTest {
            store,
            tokens,
            cases,
            queue,
            interrupt,
        })
    }

    pub(crate) fn store(&self) -> &OwnStore {
        &self.store.bench.store
    }

    /// Whether the whole test must end, because of an interrupt or of `--fail-fast`.
    pub(crate) fn must_stop(&self) -> bool {
        self.queue.must_stop(&self.store)
    }

    /// Runs the cases that disturb no others, and ends their processes.
    pub(crate) async fn run_first_cases(&mut self) {
        self.queue.run(&mut self.store).await;
        self.store.bench.end_processes();
    }

    /// Runs the remaining cases. No other case may be running.
    pub(crate) async fn run_last_cases(&mut self) {
        self.store.is_last_part = true;
        self.run_first_cases().await;
    }

    /// Adds the store's requests and cases to the results of the test.
    pub(crate) fn add_to(&self, results: &mut Results) {
        let bench = &self.store.bench;
        for Surveyed {
            write, requests, ..
        } in &bench.writes
        {
            for (access, requests) in requests {
                let name = match write.prefix() {
                    None => format!("{STORE}/{access}"),
                    Some(prefix) if *access == Access::Write => {
                        format!("{STORE}/{prefix}/{access}")
                    }
                    Some(_) => continue,
                };
                let commands = requests.iter().map(|request| request.command.clone());
                (results.operations).push(Recorded::new(&name, commands.collect()));
            }
        }

        for case in &self.cases {
            let mut planned = bench.planned(case);
            if !needs_other_tokens(case, self.tokens) {
                let listed = bench.options.only_lists.then_some(planned);
                results.cases.extend(self.take_result(case).or(listed));
            } else if !self.queue.is_superseded(case) {
                (planned.status, planned.reason) = (CaseStatus::NotApplicable, NEEDS_LOCK.into());
                results.cases.push(planned);
            }
        }

        if bench.writes[0].requests.values().all(Vec::is_empty) {
            let about = "The holders stop at each request of the store.";
            let mut gap = CaseResult::new(&format!("{STORE}/requests"), about.into(), STORE);
            gap.reason = UNSEEN.into();
            results.cases.push(gap);
        }

        let is_interrupted = self.interrupt.token.is_cancelled();
        results.skipped_larger |= self.queue.has_skipped;
        results.interrupted |= is_interrupted;
        results.stopped_early |= self.must_stop() && !is_interrupted;
    }

    /// The result of a case, if it has one that counts. Otherwise its folders are removed.
    fn take_result(&self, case: &StoreCase) -> Option<CaseResult> {
        let position = (self.queue.entries.iter()).position(|entry| entry.case == *case)?;
        let entry = &self.queue.entries[position];

        // After an interrupt, an unsettled case may be the only one that has seen a bug.
        let is_final = self.queue.is_settled(position) || self.interrupt.token.is_cancelled();
        if is_final && !self.queue.is_superseded(case) {
            return entry.result.clone();
        }
        entry.attempts.remove_folders(self.store.bench.dir);
        None
    }
}

/// Whether a case needs chosen tokens, although the store works only with those of its lock.
fn needs_other_tokens(case: &StoreCase, usual: Tokens) -> bool {
    case.tokens == Tokens::Chosen && usual == Tokens::Granted
}
