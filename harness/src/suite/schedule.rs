//! Runs the cases side by side. A finished case can reveal requests, and with them further cases.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use fencepost_reports::suite::{CaseResult, CaseStatus};
use indicatif::ProgressBar;
use tokio::task::JoinSet;

use super::case::{self, Attempt, Context};
use super::confirm::{self, Alone};
use super::operation::Operation;
use super::plan::{self, Case};
use crate::proxy::RequestId;

/// How often a case is tried before it counts as not reached.
const ATTEMPTS: u32 = 3;

const NOT_RECURRED: &str = "A case failed beside other cases, but not when it ran alone in fresh processes. A busy machine can cause this.";
const NEEDS_OTHERS: &str = "A safety violation did not recur when its case ran alone in fresh processes. It needs the other cases' traffic in the rivals' processes, or rare timing, so its command repeats the whole test.";

struct Finished {
    case: Case,
    attempt: Attempt,
    alone: Alone,
}

pub(super) struct Schedule {
    cx: Arc<Context>,
    /// Each with the number of its next attempt.
    waiting: VecDeque<(Case, u32)>,
    running: JoinSet<(Case, u32, Attempt)>,
    finished: Vec<Finished>,
    /// The requests of each undisturbed operation. One that failed or was not reached has none.
    pub recorded: BTreeMap<Operation, Vec<RequestId>>,
}

impl Schedule {
    pub(super) fn new(cx: Arc<Context>) -> Schedule {
        let mut schedule = Schedule {
            cx,
            waiting: VecDeque::new(),
            running: JoinSet::new(),
            finished: Vec::new(),
            recorded: BTreeMap::new(),
        };
        schedule.add(plan::first_cases());
        schedule
    }

    fn add(&mut self, mut cases: Vec<Case>) {
        if let Some(id) = &self.cx.options.case {
            cases.retain(|case| case.leads_to(id));
        }
        for case in cases {
            match case.needs().into_iter().find_map(|n| self.cx.lock.lacks(n)) {
                None => self.waiting.push_back((case, 1)),
                Some(why) => {
                    let status = CaseStatus::NotApplicable;
                    let attempt = Attempt::without_run(&self.cx, &case, status, why.into());
                    self.finish(case, attempt, Alone::NotTried);
                }
            }
        }
    }

    /// Runs until no case is left. If the future is dropped, the results so far remain.
    pub(super) async fn run(&mut self, bar: &ProgressBar) {
        loop {
            self.run_waiting(bar).await;
            self.sort();
            let results = self.finished.iter().map(|f| (&f.attempt.result, f.alone));
            if let Some(at) = confirm::next(&results.collect::<Vec<_>>()) {
                self.repeat_alone(at).await;
                continue;
            }
            // An operation that did not pass has no requests to be the baseline of another.
            let ran = self
                .finished
                .iter()
                .filter(|f| f.attempt.result.folder.is_some());
            let mut operations = ran.filter_map(|f| f.case.records());
            match operations.find(|operation| !self.recorded.contains_key(operation)) {
                Some(operation) => self.follow_up(&Case::Operation(operation, vec![]), vec![]),
                None => return,
            }
        }
    }

    async fn run_waiting(&mut self, bar: &ProgressBar) {
        loop {
            while self.running.len() < self.cx.options.jobs
                && let Some((case, number)) = self.waiting.pop_front()
            {
                let cx = self.cx.clone();
                self.running.spawn(async move {
                    // The case of `--case` must not depend on those that led to it.
                    if cx.options.case == Some(case.id()) {
                        cx.rivals.retire().await;
                    }
                    let attempt = case::run(&cx, &case).await;
                    (case, number, attempt)
                });
            }
            let done = self.finished.len();
            bar.set_length((done + self.running.len() + self.waiting.len()) as u64);
            bar.set_position(done as u64);
            let (case, number, attempt) = match self.running.join_next().await {
                Some(Ok(finished)) => finished,
                Some(Err(e)) => std::panic::resume_unwind(e.into_panic()),
                None => return,
            };
            let result = &attempt.result;
            if result.status == CaseStatus::NotReached && number < ATTEMPTS {
                self.waiting.push_back((case, number + 1));
            } else if self.cx.options.case.is_some() && confirm::is_safety_violation(result) {
                self.finish(case, attempt, Alone::Confirmed);
            } else {
                self.finish(case, attempt, Alone::NotTried);
            }
        }
    }

    /// Runs a finished case again, in fresh processes. No other case may be running.
    async fn repeat_alone(&mut self, at: usize) {
        let (cx, first) = (self.cx.clone(), &mut self.finished[at]);
        let result = &mut first.attempt.result;
        case::set_aside(&cx, result);
        cx.rivals.retire().await;
        let mut again = case::run(&cx, &first.case).await;
        if confirm::is_safety_violation(result) && !confirm::is_alike(result, &again.result) {
            result.repeat = cx.options.command(None);
            result.notes.push(NEEDS_OTHERS.into());
            first.alone = Alone::NotRepeated;
            return;
        }
        if result.failure.is_some() && !confirm::is_bad(&again.result) {
            again.result.notes.push(NOT_RECURRED.into());
        }
        let case = self.finished.remove(at).case;
        self.finish(case, again, Alone::Confirmed);
    }

    fn finish(&mut self, case: Case, mut attempt: Attempt, alone: Alone) {
        if attempt.result.status == CaseStatus::Passed {
            self.follow_up(&case, std::mem::take(&mut attempt.requests));
        }
        self.finished.push(Finished {
            case,
            attempt,
            alone,
        });
    }

    fn follow_up(&mut self, case: &Case, requests: Vec<RequestId>) {
        let options = &self.cx.options;
        let Case::Operation(finished, steps) = case else {
            return;
        };
        if !steps.is_empty() {
            if options.pairs || options.case.is_some() {
                self.add(plan::pairs(case, &requests));
            }
            return;
        }
        self.recorded.insert(*finished, requests);
        for operation in Operation::ALL {
            let baseline = match operation.baseline() {
                Some(baseline) => self.recorded.get(&baseline).map(Vec::as_slice),
                None => Some(&[][..]),
            };
            let is_news = operation == finished || operation.baseline() == Some(*finished);
            if let (true, Some(requests), Some(baseline)) =
                (is_news, self.recorded.get(operation), baseline)
            {
                self.add(plan::disturbed(*operation, requests, baseline));
            }
        }
    }

    /// Puts the cases that best explain a bug first. A case about the faulty method explains it
    /// better than one that met it on the way.
    fn sort(&mut self) {
        self.finished.sort_by_key(|Finished { case, attempt, .. }| {
            let failure = attempt.result.failure.as_ref();
            let is_incidental = failure.is_some_and(|f| f.method != attempt.result.method);
            (
                is_incidental,
                failure.is_some() && !attempt.reached,
                case.rank(),
            )
        });
    }

    /// The results. A finding begins with a case that fails alone, if it has one.
    pub(super) fn into_results(mut self) -> Vec<CaseResult> {
        self.sort();
        let confirmed = self.finished.iter().filter(|f| f.alone == Alone::Confirmed);
        let confirmed: Vec<CaseResult> = confirmed.map(|f| f.attempt.result.clone()).collect();
        self.finished.sort_by_key(|f| {
            f.alone == Alone::NotRepeated && confirmed.iter().any(|c| c.explains(&f.attempt.result))
        });
        self.finished
            .into_iter()
            .map(|f| f.attempt.result)
            .collect()
    }

    /// Ends the cases that are still running.
    pub(super) async fn stop(&mut self) {
        self.running.shutdown().await;
    }
}
