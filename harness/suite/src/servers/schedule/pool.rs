//! Gives the engine the server cases, and decides which of their results are kept.

use std::sync::Arc;

use fencepost_reports::suite::{CaseResult, CaseStatus, Evidence, Reached};
use tokio_util::sync::CancellationToken;

use super::attempt::{self, Context, Order, Purpose};
use super::chains::{self, FailedChain};
use super::idle::IdleMeter;
use crate::engine::case::{Job, Running, as_task};
use crate::engine::ledger::{Attempt, Ledger, Setting};
use crate::engine::queue::{Queue, Subject, Turn};
use crate::servers::cases::ServerList;

/// The server cases of one test, which run in several batches.
pub(super) struct Pool {
    pub cx: Arc<Context>,
    pub queue: Queue<Order>,
    pub kept: Kept,
}

/// What the results of a test are made from.
pub(super) struct Kept {
    pub ledger: Ledger,
    /// The runs that appear in the results, each with its own result.
    pub listed: Vec<(Order, CaseResult)>,
    pub reached: Reached,
    /// How many runs of cases have finished without being cut short.
    pub done: usize,
    pub failed_chains: Vec<FailedChain>,
}

impl Pool {
    /// Runs the orders, and returns the lists that ran to their end, except chains.
    ///
    /// Once `stop` is cancelled, no case starts, and the running ones are cut short. A result that
    /// `is_decisive` cancels it.
    pub(super) async fn run(
        &mut self,
        mut orders: impl Iterator<Item = Order>,
        is_decisive: impl Fn(&CaseResult) -> bool,
        stop: CancellationToken,
    ) -> Vec<ServerList> {
        let queue = &mut self.queue;
        let mut batch = Batch {
            cx: &self.cx,
            kept: &mut self.kept,
            orders: &mut orders,
            is_decisive: &is_decisive,
            idle: IdleMeter::start(),
            finished: Vec::new(),
        };
        queue.stop = stop;
        queue.run(&mut batch).await;

        // A case that was stopped between two attempts must not lose the earlier one.
        for turn in Vec::from_iter(queue.waiting()) {
            queue.withdraw(turn.entry);
            batch.collect(queue, turn.entry);
        }
        batch.finished
    }
}

struct Batch<'b> {
    cx: &'b Arc<Context>,
    kept: &'b mut Kept,
    /// The cases that have not been queued yet. A search draws them only when there is room.
    orders: &'b mut dyn Iterator<Item = Order>,
    is_decisive: &'b dyn Fn(&CaseResult) -> bool,
    idle: IdleMeter,
    finished: Vec<ServerList>,
}

impl Subject<'static> for Batch<'_> {
    type Case = Order;

    fn choose(&mut self, queue: &mut Queue<Order>) -> Option<Turn> {
        let (running, mut slots) = (queue.running().len(), self.cx.jobs);
        if self.idle.poll_for_room() {
            slots = (running + 1).clamp(slots, self.cx.most_jobs);
        }
        if running >= slots {
            return None;
        }

        while queue.waiting().len() == 0 {
            let mut order = self.orders.next()?;
            match order.earlier.take() {
                Some(attempt) => {
                    let (entry, setting) = (queue.list(order, None), attempt.setting);
                    queue.append(self, Turn { entry, setting }, attempt);
                }
                None if queue.stop.is_cancelled() => return None,
                None => queue.add(order),
            }
        }
        queue.waiting().next()
    }

    fn start(&mut self, job: Job<Order>, _: &Queue<Order>) -> Running<'static, Order> {
        as_task(attempt::run(self.cx.clone(), job))
    }

    fn learn(&mut self, queue: &mut Queue<Order>, position: usize) {
        // A chain gets one attempt. If that does not pass, its links are repeated instead.
        if queue.entries[position].case.purpose == Purpose::Chain {
            queue.withdraw(position);
        }
        if !queue.is_finished(position) {
            return;
        }

        // An accepted crash must not hide what the remaining tries would show.
        let entry = &mut queue.entries[position];
        let is_accepted = entry.result.iter().any(|result| result.known.is_some());
        if is_accepted && entry.case.purpose != Purpose::Chain && entry.case.skip_made_tries() {
            queue.hurry(position, Setting::Concurrent);
        } else {
            self.collect(queue, position);
        }
    }

    fn show_progress(&self, queue: &mut Queue<Order>) {
        let links = |turn| queue.case(turn).list.links().len();
        let names = Vec::from_iter(queue.running().map(|turn| match links(turn) {
            1 => queue.case(turn).list.to_string(),
            links => format!("a chain of {links}"),
        }));
        let unfinished = queue.unfinished().map(links).sum::<usize>() + self.orders.size_hint().0;

        // The links of a chain all end at once, so the cases so far do not predict the time left.
        let waiting = unfinished - names.len();
        (queue.progress).update(self.kept.done, 0, names.into_iter(), waiting);
    }
}

impl Batch<'_> {
    /// Keeps or discards a case that gets no further attempt.
    fn collect(&mut self, queue: &mut Queue<Order>, position: usize) {
        let entry = &queue.entries[position];
        let Some((result, last)) = entry.result.clone().zip(entry.attempts.last()) else {
            return;
        };
        if (self.is_decisive)(&result) {
            queue.stop.cancel();
        }

        let order = entry.case.clone();
        if order.purpose == Purpose::Chain {
            let attempt = last.clone();
            self.collect_chain(queue, order, attempt, &result);
        } else if self.is_kept(&order, &entry.attempts, &result) {
            self.kept.ledger.merge(entry.attempts.clone());
            queue.progress.confirmed(&result);
            self.kept.listed.push((order, result));
        } else {
            entry.attempts.remove_folders(&self.cx.dir);
        }
    }

    /// Lists the links of a chain that has passed, or else has them repeated.
    fn collect_chain(
        &mut self,
        queue: &mut Queue<Order>,
        chain: Order,
        attempt: Attempt,
        result: &CaseResult,
    ) {
        if attempt.has_passed() {
            for (link, attempt) in chains::passed_links(self.cx, &chain, &attempt) {
                self.kept.done += 1;
                self.kept.listed.push((link, attempt.outcome.clone()));
                self.kept.ledger.append(attempt);
            }
            return;
        }

        let suspect = chains::suspect(self.cx, &chain, &attempt);
        (queue.progress).confirmed(&chains::as_failure_of(&suspect, result));
        let mut repeated = chains::other_links(&chain, &suspect);
        repeated.push(Order::new(suspect.clone(), chain.seed, Purpose::Fixed));
        for order in repeated {
            let entry = queue.list(order, None);
            queue.hurry(entry, Setting::Concurrent);
        }

        // A missing piece of evidence says nothing about the service, but a stuck lock may.
        let is_undecided = attempt.is_finished && attempt.outcome.status == CaseStatus::Unknown;
        if !attempt.violations.is_empty() || is_undecided {
            self.kept.failed_chains.push(FailedChain {
                order: chain,
                attempt,
                suspect,
            });
        } else if let Some(dir) = attempt.outcome.dir(&self.cx.dir) {
            let _ = std::fs::remove_dir_all(dir);
        }
    }

    /// Counts what a case has covered, and returns whether it belongs in the results.
    fn is_kept(&mut self, order: &Order, attempts: &Ledger, result: &CaseResult) -> bool {
        let attempts = attempts.of(&result.id);
        for attempt in &attempts {
            self.count_crash_points(attempt);
        }

        let has_violation = attempts.iter().any(|a| !a.violations.is_empty());
        if !attempts.iter().all(|attempt| attempt.is_finished) {
            return has_violation || self.cx.site.stop.is_cancelled();
        }
        self.kept.done += 1;
        self.finished.push(order.list.clone());

        match order.purpose {
            Purpose::Fixed | Purpose::Chain => true,
            Purpose::Shrink => has_violation,
            Purpose::Search => {
                let status = result.status.to_string();
                *self.kept.reached.searched.entry(status).or_default() += 1;

                let is_undecided = matches!(result.status, CaseStatus::Unknown | CaseStatus::Error);
                (has_violation || is_undecided) && self.is_new(result)
            }
        }
    }

    fn count_crash_points(&mut self, attempt: &Attempt) {
        let dir = attempt.outcome.dir(&self.cx.dir);
        let evidence = dir
            .and_then(|dir| Evidence::read(&dir).ok())
            .unwrap_or_default();

        let reached = &mut self.kept.reached;
        for point in evidence.crash_points {
            if !point.was_missed {
                reached.crash_points += 1;
                let operations = reached.operations.entry(point.phase).or_default();
                operations.insert(point.operation);
            }
        }
    }

    /// Whether `result` has a failure or an outcome that no listed result has.
    fn is_new(&self, result: &CaseResult) -> bool {
        let listed = (self.kept.listed.iter()).flat_map(|(_, result)| result.with_further());
        result.with_further().any(|new| {
            !listed.clone().any(|old| match new.failure {
                Some(_) => old.explains(new),
                None => {
                    (old.status, &old.reason, &old.notes) == (new.status, &new.reason, &new.notes)
                }
            })
        })
    }
}
