//! Makes one attempt at a store case: gets two processes, performs the actions, and saves the
//! folder.

use std::cell::{Cell, RefCell};
use std::path::Path;

use fencepost_history::F;
use fencepost_history::run::{OwnStore, Waiver};
use fencepost_reports::suite::{CaseResult, STORE};
use fencepost_workloads::protocol::{Answer, Tokens};

use super::settings;
use crate::engine::folder;
use crate::engine::ledger::{Attempt, Setting};
use crate::lock::Lock;
use crate::options::Options;
use crate::store::cases::{Kind, Resumption, StoreCase, rehearsal};
use crate::store::driver::{Holders, StoreDriver, Surveyed};
use crate::workers::Cluster;

/// The numbers in the names of the store's locks begin here, beyond those of the lock's cases.
const FIRST_LOCK: u64 = 90_000;

/// How many pairs of processes are started for one attempt, if the release of a rehearsal fails.
const MOST_STARTS: usize = 3;

/// What all attempts at the cases of one store share.
pub(crate) struct Bench<'a> {
    pub options: &'a Options,
    pub lock: Lock,
    pub store: OwnStore,
    /// The store's writes, with the usual one first. The survey adds them.
    pub writes: Vec<Surveyed>,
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
            writes: Vec::new(),
            cluster,
            dir,
            idle: RefCell::default(),
            pairs: Cell::new(0),
            locks: Cell::new(0),
        }
    }

    /// The write that A makes in `case`.
    pub(super) fn write_of(&self, case: &StoreCase) -> &Surveyed {
        let surveyed = self.writes.iter().find(|own| own.write == case.write);
        surveyed.expect("invariant: every case is generated for a surveyed write")
    }

    /// The result of a case that has not run.
    pub(super) fn planned(&self, case: &StoreCase) -> CaseResult {
        let mut planned = CaseResult::new(&case.id(), case.describe(), STORE);
        planned.repeat = self.options.command(&[case.id()]);
        let stop = match case.kind {
            Kind::Failing(point, _) => Some(point),
            kind => kind.interleaving().map(|own| own.stop),
        };
        let request = stop.and_then(|stop| stop.id_in(&self.write_of(case).requests));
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
    pub(super) async fn take_holders(&self, tokens: Tokens) -> Result<Holders, String> {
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
        let usual = &self.writes[0];
        let mut driver = self.driver(holders, usual, None);
        driver.try_out(&rehearsal(&usual.write)).await;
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
        surveyed: &'d Surveyed,
        boundary: Option<u64>,
    ) -> StoreDriver<'d> {
        let number = self.locks.replace(self.locks.get() + 1);
        let name = format!("fp{}-{}", self.cluster.run_id, FIRST_LOCK + number);
        let tokens = match boundary {
            // Beyond 2^53, a 64-bit float has only the even numbers.
            Some(token) => [token - 1, token, token + 1, token + 3, token + 5].into(),
            None => (1..10).map(|nth| 100 + 10 * number + nth).collect(),
        };
        StoreDriver::new((self.cluster, &self.lock), holders, surveyed, &name, tokens)
    }

    /// Returns the attempt, and whether the store has rejected a read.
    pub(super) async fn attempt(&self, case: &StoreCase) -> (Attempt, bool) {
        let holders = match self.take_holders(case.tokens).await {
            Ok(holders) => holders,
            Err(why) => return (Attempt::not_started(self.planned(case), why), false),
        };

        let boundary = match case.kind {
            Kind::Across(boundary) => Some(boundary),
            _ => None,
        };
        let token = boundary.map(|boundary| boundary.token);
        let mut driver = self.driver(&holders, self.write_of(case), token);
        driver.has_huge_tokens = boundary.is_some_and(|boundary| boundary.is_huge());
        if case.kind == Kind::EqualValues {
            // The first holder writes 1, and A and B both add one to that.
            driver.highest_value = 2;
        }
        let is_complete = driver.run(&case.actions()).await;

        let attempt = tokio::task::block_in_place(|| self.save(case, &mut driver));
        let has_rejected_read =
            (driver.responses(F::Read).iter()).any(|read| matches!(read, Answer::Fail(_)));
        let had_error = driver.first_error().is_some() || has_failed_release(&driver);
        drop(driver);

        // After an error or a reset, a process may have broken connections or an open transaction.
        // Its next case would pass or fail for no better reason than that it cannot write at all.
        let was_reset = matches!(case.kind, Kind::Failing(..))
            || (case.kind.interleaving()).is_some_and(|own| {
                own.resumption == Resumption::ConnectionError
                    || (case.tokens == Tokens::Granted && !self.lock.facts.lease)
            });
        if is_complete && (!(had_error || was_reset) || self.still_work(&holders).await) {
            self.put_back(holders);
        }
        (attempt, has_rejected_read)
    }

    fn save(&self, case: &StoreCase, driver: &mut StoreDriver<'_>) -> Attempt {
        let (mut lock, mut store) = (self.lock.clone(), self.store.clone());
        if case.tokens == Tokens::Chosen {
            (lock.facts.lease, lock.facts.fence, store.without_lock) = (false, true, true);
        }

        let mut planned = self.planned(case);
        let dir = folder::assign(self.dir, &mut planned);
        let mut folder = settings::folder(self.options, self.cluster, &lock, planned, &dir, store);
        if matches!(case.kind, Kind::Failing(..)) {
            folder.run.rules.waivers.push(Waiver::FailedRequest);
        }
        folder.begin(&mut driver.recorder);

        // The case had its processes and its lock to itself, so repeating it alone would add
        // nothing.
        let trace = driver.trace();
        Attempt {
            setting: Setting::Alone,
            ..folder.finish(driver.recorder.finish(), &trace, true)
        }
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
