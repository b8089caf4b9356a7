//! Runs the cases side by side. A finished case can reveal requests, and with them further cases.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use fencepost_reports::suite::{CaseResult, CaseStatus};
use indicatif::ProgressBar;
use tokio::task::JoinSet;

use super::case::{self, Attempt, Context};
use super::plan::{self, Case, Operation};
use crate::proxy::RequestId;

/// How often a case is tried before an inconclusive result stands.
const ATTEMPTS: u32 = 3;

/// The number of an attempt that runs alone.
const DECISIVE: u32 = ATTEMPTS + 1;

/// Cases that run at once even on an overloaded machine.
const FEWEST_JOBS: usize = 4;

const REPEATED: &str = "A case missed a deadline or a waiter's turn once, but not when it was repeated. A busy machine can cause this.";

pub(super) struct Schedule {
    cx: Arc<Context>,
    /// Each with the number of its next attempt.
    waiting: VecDeque<(Case, u32)>,
    /// Last attempts that could fail the test. They run alone at the end, so that the test's own
    /// load cannot cause its verdict, unless the test has failed already.
    decisive: VecDeque<Case>,
    running: JoinSet<(Case, u32, Attempt)>,
    /// How many cases may run at once. It shrinks while the machine is overloaded.
    jobs: usize,
    started: usize,
    /// Cases that were repeated after a liveness violation on an overloaded machine.
    missed_deadline: Vec<Case>,
    /// Cases that failed although their script did not run to its end.
    cut_short: Vec<Case>,
    results: Vec<(Case, CaseResult)>,
    /// The requests of each undisturbed operation. One that failed or was not reached has none.
    pub recorded: BTreeMap<Operation, Vec<RequestId>>,
}

/// The attempt that follows an inconclusive one. A result that would keep the test from passing
/// stands only after a decisive attempt.
fn next_attempt(attempt: u32, status: CaseStatus) -> Option<u32> {
    match status {
        CaseStatus::NotReached | CaseStatus::Passed => (attempt < ATTEMPTS).then_some(attempt + 1),
        _ if attempt == 1 => Some(2),
        _ => (attempt != DECISIVE).then_some(DECISIVE),
    }
}

impl Schedule {
    pub(super) fn new(cx: Arc<Context>) -> Schedule {
        let mut schedule = Schedule {
            jobs: cx.options.jobs,
            cx,
            waiting: VecDeque::new(),
            decisive: VecDeque::new(),
            running: JoinSet::new(),
            started: 0,
            missed_deadline: Vec::new(),
            cut_short: Vec::new(),
            results: Vec::new(),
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
            match self.cx.lock.excludes(&case) {
                None => self.waiting.push_back((case, 1)),
                Some(why) => {
                    let mut result = case::planned(&self.cx, &case);
                    (result.status, result.reason) = (CaseStatus::NotApplicable, why.into());
                    self.results.push((case, result));
                }
            }
        }
    }

    /// The next attempt that may start now.
    fn next(&mut self) -> Option<(Case, u32)> {
        if self.running.len() >= self.jobs {
            return None;
        }
        self.waiting.pop_front().or_else(|| {
            let has_failed = self.results.iter().any(|(_, r)| r.failure.is_some());
            let may_start = has_failed || self.running.is_empty();
            Some((self.decisive.pop_front_if(|_| may_start)?, DECISIVE))
        })
    }

    /// Runs until no case is left. If the future is dropped, the results so far remain.
    pub(super) async fn run(&mut self, bar: &ProgressBar) {
        loop {
            while let Some((case, attempt)) = self.next() {
                self.started += 1;
                let cx = self.cx.clone();
                let lock_name = format!("fp{}-{:04}", cx.cluster.run_id, self.started);
                self.running.spawn(async move {
                    let ran = case::run(&cx, &case, &lock_name).await;
                    (case, attempt, ran)
                });
            }
            let done = self.results.len();
            let left = self.running.len() + self.waiting.len() + self.decisive.len();
            bar.set_length((done + left) as u64);
            bar.set_position(done as u64);
            let (case, attempt, ran) = match self.running.join_next().await {
                Some(Ok(finished)) => finished,
                Some(Err(e)) => std::panic::resume_unwind(e.into_panic()),
                None => return,
            };
            let jobs = if ran.overloaded {
                self.jobs * 7 / 8
            } else {
                self.jobs + 1
            };
            self.jobs = jobs.max(FEWEST_JOBS).min(self.cx.options.jobs);
            let next = next_attempt(attempt, ran.result.status);
            if let Some(next) = next.filter(|_| ran.is_inconclusive(&case)) {
                if ran.result.failure.is_some() {
                    self.missed_deadline.push(case.clone());
                }
                match next {
                    DECISIVE => self.decisive.push_back(case),
                    _ => self.waiting.push_back((case, next)),
                }
                continue;
            }
            if !ran.reached && ran.result.failure.is_some() {
                self.cut_short.push(case.clone());
            }
            let Attempt {
                mut result,
                requests,
                ..
            } = ran;
            if result.failure.is_none() && self.missed_deadline.contains(&case) {
                result.notes.push(REPEATED.into());
            }
            let passed = result.status == CaseStatus::Passed;
            self.follow_up(&case, if passed { requests } else { Vec::new() });
            self.results.push((case, result));
        }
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

    /// The results, with the cases that best explain a bug first. A case about the faulty method
    /// explains it better than one that met it on the way.
    pub(super) fn into_results(mut self) -> Vec<CaseResult> {
        self.results.sort_by_key(|(case, result)| {
            let failure = result.failure.as_ref();
            let is_incidental = failure.is_some_and(|f| f.method != result.method);
            (is_incidental, self.cut_short.contains(case), case.rank())
        });
        self.results.into_iter().map(|(_, result)| result).collect()
    }

    /// Ends the cases that are still running.
    pub(super) async fn stop(&mut self) {
        self.running.shutdown().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_inconclusive_failure_stands_only_after_a_decisive_attempt() {
        use CaseStatus::{Failed, NotReached};
        let attempts = |statuses: &[CaseStatus]| {
            statuses
                .iter()
                .try_fold(1, |attempt, status| next_attempt(attempt, *status))
        };
        assert_eq!(attempts(&[Failed, Failed]), Some(DECISIVE));
        assert_eq!(attempts(&[NotReached, NotReached, Failed]), Some(DECISIVE));
        assert_eq!(attempts(&[Failed; 3]), None);
        assert_eq!(attempts(&[NotReached; 3]), None);
    }
}
