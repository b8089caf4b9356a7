//! Finds the line of a store's code that a failure points to. It chooses one request, and stops a
//! holder there to read its stack.

use fencepost_checker::checks;
use fencepost_findings::advice;
use fencepost_proxy::{is_framing, looks_like_write};
use fencepost_reports::suite::{CaseResult, Frame, STORE};
use fencepost_workloads::protocol::Tokens;

use super::bench::Bench;
use crate::engine::ledger::Attempt;
use crate::store::cases::{Access, Interleaving, Kind, Point, StoreAction, StoreCase};
use crate::store::driver::{Holders, Surveyed};
use crate::workers::stacks::align_helper;

/// Makes one attempt at `case`, and adds the line of code to each of its violations.
pub(super) async fn attempt(bench: &Bench<'_>, case: &StoreCase) -> Attempt {
    let (mut attempt, has_rejected_read) = bench.attempt(case).await;
    let surveyed = bench.write_of(case);
    let locator = Locator { bench, surveyed };

    for violation in &mut attempt.violations {
        let result = &mut violation.result;
        if let Some(suspect) = locator.suspect(case, result, has_rejected_read) {
            let frames = locator.call_site(suspect, case.tokens).await;
            result.source.get_or_insert_default().frames = frames;
            result.source.take_if(|source| source.frames.is_empty());
        }
    }
    attempt
}

struct Locator<'a, 'b> {
    bench: &'a Bench<'b>,
    /// The write of the failed case.
    surveyed: &'a Surveyed,
}

impl Locator<'_, '_> {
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
            let requests = self.surveyed.requests.get(&Access::Read)?;
            let last = requests
                .iter()
                .rposition(|request| !is_framing(&request.command))?;
            return Some(Point {
                access: Access::Read,
                request: last + 1,
            });
        }

        // Without a likely fix, nothing shows whether the write or the read is wrong.
        if result.fix.is_none() && failure.check != checks::HOLDER_REJECTED {
            return None;
        }
        if let Kind::Failing(point, _) = case.kind {
            return self.first_change(point);
        }
        let Some(Interleaving { stop, rival, .. }) = case.kind.interleaving() else {
            return self.first_change(Point::BEFORE_WRITE);
        };
        let rival_in_middle = rival.filter(|rival| stop.request == 1 && rival.request > 1);
        self.first_change(rival_in_middle.unwrap_or(stop))
    }

    /// The first request from this point on that changes something, or else the last that reads.
    fn first_change(&self, from: Point) -> Option<Point> {
        let numbered = (1..).zip(self.surveyed.requests.get(&from.access)?);
        let statements =
            Vec::from_iter(numbered.filter(|(_, request)| !is_framing(&request.command)));
        let change = statements.iter().find(|(number, request)| {
            *number >= from.request && looks_like_write(&request.command)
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

        let command = |point: Point| point.id_in(&self.surveyed.requests).map(|id| &id.command);
        let mut candidates = [main]
            .into_iter()
            .chain(Point::all_of(access, &self.surveyed.requests));
        candidates
            .find(|point| command(*point) != command(suspect))
            .or(Some(main))
    }

    /// The stack that sends a request, without the helpers that all requests pass through.
    async fn call_site(&self, suspect: Point, tokens: Tokens) -> Vec<Frame> {
        let Ok(holders) = self.bench.take_holders(tokens).await else {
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
        self.bench.put_back(holders);
        frames
    }

    async fn stack_at(&self, holders: &Holders, point: Point) -> Vec<Frame> {
        let (mut actions, _) = point.approach(true);
        actions.push(StoreAction::Resume {
            then: Vec::new(),
            after_error: false,
        });

        let mut driver = self.bench.driver(holders, self.surveyed, None);
        driver.stack = Some(Vec::new());
        driver.try_out(&actions).await;
        driver.stack.unwrap_or_default()
    }
}
