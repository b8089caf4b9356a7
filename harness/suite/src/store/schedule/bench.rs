//! Makes one attempt at a store case: gets two processes, performs the actions, saves the folder,
//! and finds the line of code that a failure points to.

use std::cell::{Cell, RefCell};
use std::path::Path;

use fencepost_checker::checks;
use fencepost_findings::advice;
use fencepost_history::F;
use fencepost_history::run::OwnStore;
use fencepost_proxy::RequestId;
use fencepost_reports::suite::{CaseResult, Frame, STORE};
use fencepost_workloads::protocol::{Answer, Tokens};

use super::settings;
use crate::engine::folder;
use crate::engine::ledger::{Attempt, Setting};
use crate::lock::Lock;
use crate::options::Options;
use crate::store::cases::{
    Access, Interleaving, Kind, Point, Requests, Resumption, StoreAction, StoreCase, rehearsal,
};
use crate::store::driver::{Holders, StoreDriver};
use crate::workers::Cluster;
use crate::workers::stacks::align_helper;

/// The numbers in the names of the store's locks begin here, beyond those of the lock's cases.
const FIRST_LOCK: u64 = 90_000;

/// How many pairs of processes are started for one attempt, if the release of a rehearsal fails.
const MOST_STARTS: usize = 3;

/// The first words of commands that only frame a transaction, and of those that usually only read.
const FRAMING: [&str; 6] = ["BEGIN", "START", "COMMIT", "ROLLBACK", "EXEC", "UNWATCH"];
const READING: [&str; 5] = ["SELECT", "GET", "HEAD", "HMGET", "FIND"];

/// What all attempts at the cases of one store share.
pub(crate) struct Bench<'a> {
    pub options: &'a Options,
    pub lock: Lock,
    pub store: OwnStore,
    /// The requests of each access. The survey records them.
    pub requests: Requests,
    /// The folder of the test.
    pub dir: &'a Path,
    cluster: &'a Cluster,
    idle: RefCell<Vec<Holders>>,
    /// How many pairs of processes have been started, and how many locks have been used.
    pairs: Cell<usize>,
    locks: Cell<u64>,
}

impl<'a> Bench<'a> {
    pub(crate) fn new(
        options: &'a Options,
        cluster: &'a Cluster,
        lock: Lock,
        store: OwnStore,
        dir: &'a Path,
    ) -> Bench<'a> {
        Bench {
            options,
            lock,
            store,
            requests: Requests::new(),
            cluster,
            dir,
            idle: RefCell::default(),
            pairs: Cell::new(0),
            locks: Cell::new(0),
        }
    }

    /// The result of a case that has not run.
    pub(super) fn planned(&self, case: &StoreCase) -> CaseResult {
        let mut planned = CaseResult::new(&case.id(), case.describe(), STORE);
        planned.repeat = self.options.command(&[case.id()]);
        let stop = case.kind.interleaving().map(|own| own.stop);
        let request = stop.and_then(|stop| stop.id_in(&self.requests));
        planned.request = request.map(|request| request.command.clone());
        planned
    }

    pub(super) async fn start_holders(&self, tokens: Tokens) -> Result<Holders, String> {
        let pair = self.pairs.replace(self.pairs.get() + 1);
        let logs =
            ["a", "b"].map(|holder| self.dir.join(format!("logs/holder-{pair}{holder}.log")));
        Holders::start(self.cluster, &self.lock, tokens, logs).await
    }

    /// Idle processes, or new ones that have used the store once.
    async fn take_holders(&self, tokens: Tokens) -> Result<Holders, String> {
        let position = self
            .idle
            .borrow()
            .iter()
            .position(|idle| idle.tokens == tokens);
        if let Some(position) = position {
            return Ok(self.idle.borrow_mut().remove(position));
        }

        let mut starts = 1;
        loop {
            let holders = self.start_holders(tokens).await?;
            let is_broken = has_failed_release(&self.rehearse(&holders).await);
            if !is_broken || starts == MOST_STARTS {
                return Ok(holders);
            }
            starts += 1;
        }
    }

    /// Lets both holders use the store undisturbed.
    async fn rehearse<'d>(&'d self, holders: &'d Holders) -> StoreDriver<'d> {
        let mut driver = self.driver(holders, None);
        driver.try_out(&rehearsal()).await;
        driver
    }

    /// Whether every call of a rehearsal succeeds.
    async fn still_work(&self, holders: &Holders) -> bool {
        let driver = self.rehearse(holders).await;
        let mut calls = driver.recorder.calls.iter();
        !calls.any(|call| matches!(&call.result, Some((_, response)) if is_failure(response)))
    }

    pub(super) fn put_back(&self, holders: Holders) {
        if holders.can_serve_again() {
            self.idle.borrow_mut().push(holders);
        }
    }

    pub(super) fn end_processes(&self) {
        self.idle.borrow_mut().clear();
    }

    /// A driver for a new lock. If `boundary` is given, A gets that token and B the next.
    ///
    /// Otherwise the tokens of one lock have the same number of digits, and are higher than those
    /// of earlier locks. A store that compares them as text or across locks then fails only the
    /// cases that are about that.
    pub(super) fn driver<'d>(
        &'d self,
        holders: &'d Holders,
        boundary: Option<u64>,
    ) -> StoreDriver<'d> {
        let number = self.locks.replace(self.locks.get() + 1);
        let name = format!("fp{}-{}", self.cluster.run_id, FIRST_LOCK + number);
        let tokens = match boundary {
            // Beyond 2^53, a 64-bit float has only the even numbers.
            Some(token) => [token - 1, token, token + 1, token + 3].into(),
            None => (1..10).map(|nth| 100 + 10 * number + nth).collect(),
        };
        StoreDriver::new(
            (self.cluster, &self.lock),
            holders,
            &self.requests,
            &name,
            tokens,
        )
    }

    pub(super) async fn attempt(&self, case: StoreCase) -> Attempt {
        let holders = match self.take_holders(case.tokens).await {
            Ok(holders) => holders,
            Err(why) => return Attempt::not_started(self.planned(&case), why),
        };

        let boundary = match case.kind {
            Kind::Across(boundary) => Some(boundary),
            _ => None,
        };
        let mut driver = self.driver(&holders, boundary.map(|boundary| boundary.token));
        driver.has_huge_tokens = boundary.is_some_and(|boundary| boundary.is_huge());
        let is_complete = driver.run(&case.actions()).await;

        let mut attempt = tokio::task::block_in_place(|| self.save(&case, &mut driver));
        let has_rejected_read =
            (driver.responses(F::Read).iter()).any(|read| matches!(read, Answer::Fail(_)));
        let had_error = driver.first_error().is_some() || has_failed_release(&driver);
        drop(driver);

        // After an error or a reset, a process may have broken connections or an open transaction.
        // Its next case would pass or fail for no better reason than that it cannot write at all.
        let was_reset = (case.kind.interleaving()).is_some_and(|own| {
            own.resumption == Resumption::ConnectionError
                || (case.tokens == Tokens::Granted && !self.lock.facts.lease)
        });
        if is_complete && (!(had_error || was_reset) || self.still_work(&holders).await) {
            self.put_back(holders);
        }

        for violation in &mut attempt.violations {
            let result = &mut violation.result;
            if let Some(suspect) = self.suspect(&case, result, has_rejected_read) {
                let frames = self.call_site(suspect, case.tokens).await;
                result.source.get_or_insert_default().frames = frames;
                result.source.take_if(|source| source.frames.is_empty());
            }
        }
        attempt
    }

    fn save(&self, case: &StoreCase, driver: &mut StoreDriver<'_>) -> Attempt {
        let (mut lock, mut store) = (self.lock.clone(), self.store.clone());
        if case.tokens == Tokens::Chosen {
            (lock.facts.lease, lock.facts.fence, store.without_lock) = (false, true, true);
        }

        let mut planned = self.planned(case);
        let dir = folder::assign(self.dir, &mut planned);
        let folder = settings::folder(self.options, self.cluster, &lock, planned, &dir, store);
        folder.begin(&mut driver.recorder);

        // The case had its processes and its lock to itself, so repeating it alone would add
        // nothing.
        let trace = driver.trace();
        Attempt {
            setting: Setting::Alone,
            ..folder.finish(driver.recorder.finish(), &trace, true)
        }
    }

    /// The request that a failure points to, unless the lock is to blame.
    fn suspect(
        &self,
        case: &StoreCase,
        result: &CaseResult,
        has_rejected_read: bool,
    ) -> Option<Point> {
        let failure = result
            .failure
            .as_ref()
            .filter(|failure| failure.method == STORE)?;
        let is_in_read = result.fix.as_deref() == Some(advice::FENCE_THE_READ.name)
            || (failure.check == checks::HOLDER_REJECTED && has_rejected_read);
        if is_in_read {
            let requests = self.requests.get(&Access::Read)?;
            let last = requests.iter().rposition(|request| !is_framing(request))?;
            return Some(Point {
                access: Access::Read,
                request: last + 1,
            });
        }

        // Without a likely fix, nothing shows whether the write or the read is wrong.
        if result.fix.is_none() && failure.check != checks::HOLDER_REJECTED {
            return None;
        }
        let Some(Interleaving { stop, rival, .. }) = case.kind.interleaving() else {
            return self.first_change(Point::BEFORE_WRITE);
        };
        let rival_in_middle = rival.filter(|rival| stop.request == 1 && rival.request > 1);
        self.first_change(rival_in_middle.unwrap_or(stop))
    }

    /// The first request from this point on that changes something, or else the last that reads.
    fn first_change(&self, from: Point) -> Option<Point> {
        let numbered = (1..).zip(self.requests.get(&from.access)?);
        let statements = Vec::from_iter(numbered.filter(|(_, request)| !is_framing(request)));
        let change = statements.iter().find(|(number, request)| {
            *number >= from.request && !request.is_read() && !begins_with(request, &READING)
        });
        let (request, _) = *change.or(statements.last())?;
        Some(Point { request, ..from })
    }

    /// A request of the other method, with another command if there is one. What its stack shares
    /// with that of `suspect` is then only a general helper.
    fn contrast(&self, suspect: Point) -> Option<Point> {
        let access = match suspect.access.method() {
            Access::Read => Access::Write,
            _ => Access::Read,
        };
        let main = self.first_change(Point { access, request: 1 })?;

        let command = |point: Point| point.id_in(&self.requests).map(|id| &id.command);
        let mut candidates = [main]
            .into_iter()
            .chain(Point::all_of(access, &self.requests));
        candidates
            .find(|point| command(*point) != command(suspect))
            .or(Some(main))
    }

    /// The stack that sends a request, without the helpers that all requests pass through.
    async fn call_site(&self, suspect: Point, tokens: Tokens) -> Vec<Frame> {
        let Ok(holders) = self.take_holders(tokens).await else {
            return Vec::new();
        };
        let mut frames = self.stack_at(&holders, suspect).await;

        if let Some(point) = self.contrast(suspect) {
            let other = self.stack_at(&holders, point).await;
            align_helper(&mut frames, &other);
            let shared = frames
                .iter()
                .zip(&other)
                .take_while(|(own, other)| own == other)
                .count();
            frames.drain(..shared.min(frames.len().saturating_sub(1)));
        }
        self.put_back(holders);
        frames
    }

    async fn stack_at(&self, holders: &Holders, point: Point) -> Vec<Frame> {
        let (mut actions, _) = point.approach(true);
        actions.push(StoreAction::Resume {
            then: Vec::new(),
            after_error: false,
        });

        let mut driver = self.driver(holders, None);
        driver.stack = Some(Vec::new());
        driver.try_out(&actions).await;
        driver.stack.unwrap_or_default()
    }
}

/// Whether a release has failed. That can leave the lock's connection in an open transaction, for
/// example if the release met a renewal. The store would then not see that process's later grants.
pub(super) fn has_failed_release(driver: &StoreDriver<'_>) -> bool {
    driver.responses(F::Release).iter().any(is_failure)
}

/// Whether a response is an error or a rejection.
fn is_failure(response: &Answer) -> bool {
    matches!(response, Answer::Fail(_) | Answer::Info(_))
}

/// A pipeline such as `MULTI SET EXEC` is one request, and does more than that.
fn is_framing(request: &RequestId) -> bool {
    request.command == "MULTI" || begins_with(request, &FRAMING)
}

fn begins_with(request: &RequestId, words: &[&str]) -> bool {
    let first = request.command.split(' ').next().unwrap_or_default();
    words.iter().any(|word| word.eq_ignore_ascii_case(first))
}
