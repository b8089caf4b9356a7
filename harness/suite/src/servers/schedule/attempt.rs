//! Runs a server case once, on a new cluster, and saves that attempt.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use fencepost_reports::suite::{CaseResult, CaseStatus, GapCause, SERVICE};
use fencepost_testbed::RunError;
use tokio::sync::{Semaphore, SetOnce};
use tokio_util::sync::CancellationToken;

use super::deployment::{Deployment, Site};
use super::settings;
use super::survey::Survey;
use crate::engine::case::{Case, Job};
use crate::engine::folder;
use crate::engine::ledger::{Attempt, Setting};
use crate::servers::cases::ServerList;
use crate::servers::driver::ServerCase;

pub(super) struct Context {
    pub site: Site,
    pub survey: Survey,
    pub dir: PathBuf,
    /// The cases that the plan or the user has chosen.
    pub fixed: Vec<ServerList>,
    /// Limits how many clusters start at once, because a start keeps the processors busy and
    /// delays running cases.
    pub starting: Semaphore,
    /// How many cases run at once.
    pub jobs: usize,
    /// How many run at once while the processors are partly idle.
    pub most_jobs: usize,
    /// What is wrong with a `--case`, if only running it has shown that.
    pub wrong_case: SetOnce<String>,
}

/// A server case in the engine's queue.
#[derive(Clone)]
pub(super) struct Order {
    pub list: ServerList,
    /// Chooses the case's crash points and client actions.
    pub seed: u64,
    pub purpose: Purpose,
    /// Whether the list chains the other links of a chain that has failed.
    pub is_remainder: bool,
    /// An attempt that was made before the case was queued.
    pub earlier: Option<Attempt>,
    /// Whether the next attempt repeats one that lacked evidence. There is only one such retry.
    is_retry: bool,
    /// How many of its tries the next attempt leaves out.
    skipped_tries: usize,
    /// How many tries had been made when the last attempt ended early.
    made_tries: usize,
}

impl Order {
    pub(super) fn new(list: ServerList, seed: u64, purpose: Purpose) -> Order {
        Order {
            list,
            seed,
            purpose,
            is_remainder: false,
            earlier: None,
            is_retry: false,
            skipped_tries: 0,
            made_tries: 0,
        }
    }

    /// Lets the next attempt begin after the try that ended the last one. Returns false if no try
    /// has ended it.
    pub(super) fn skip_made_tries(&mut self) -> bool {
        let has_ended_early = self.made_tries > self.skipped_tries;
        self.skipped_tries = self.made_tries;
        has_ended_early
    }
}

impl Case for Order {
    fn id(&self) -> String {
        self.list.to_string()
    }

    fn prepare_retry(&mut self) {
        self.is_retry = true;
    }
}

/// The result of a case that has not run.
pub(super) fn planned(cx: &Context, list: &ServerList, seed: u64) -> CaseResult {
    let id = list.to_string();
    let mut result = CaseResult::new(&id, list.describe(), SERVICE);
    result.is_searched = !cx.fixed.contains(list);
    result.repeat = cx.site.options.command(&[id]);
    result
        .repeat
        .splice(3..3, ["--seed".into(), seed.to_string()]);
    result
}

/// Runs the case once. Returns `None` if the test was stopped before it began.
pub(super) async fn run(cx: Arc<Context>, job: Job<Order>) -> Option<(Order, Attempt)> {
    let mut order = job.case;
    let mut tries = order.skipped_tries;
    let mut attempt = deploy_and_play(&cx, &order, &mut tries, &job.stop).await?;

    order.made_tries = tries;
    attempt.can_retry = !std::mem::take(&mut order.is_retry);
    attempt.setting = if cx.jobs > 1 {
        job.setting
    } else {
        Setting::Alone
    };
    Some((order, attempt))
}

/// `tries` is the number of tries to skip. If the case ends early, it is set to the number made.
async fn deploy_and_play(
    cx: &Context,
    order: &Order,
    tries: &mut usize,
    stop: &CancellationToken,
) -> Option<Attempt> {
    let turn = cx.starting.acquire().await;
    if stop.is_cancelled() {
        return None;
    }

    let mut planned = planned(cx, &order.list, order.seed);
    let dir = match &order.list.links()[..] {
        [first, _, ..] => folder::assign_named(&cx.dir, &format!("chain-{first}"), &mut planned),
        _ => folder::assign(&cx.dir, &mut planned),
    };

    let played = match Deployment::start(&cx.site, &order.list, &dir).await {
        Ok(deployment) => {
            let played = play(cx, (order, &planned), &deployment, &dir, turn, tries, stop).await;
            deployment.stop().await;
            played.transpose()?
        }
        Err(RunError::Interrupted) => {
            let _ = std::fs::remove_dir_all(&dir);
            return None;
        }
        // The same servers have started on a plain disk.
        Err(RunError::Host(e)) if order.list.needs_fuse() => {
            (planned.status, planned.folder) = (CaseStatus::NotApplicable, None);
            planned.gap_cause = Some(GapCause::Machine);
            planned.reason = format!("a disk fault needs a FUSE mount, but {e}");
            return Some(Attempt::of(planned));
        }
        Err(e) => Err(format!("the servers did not start: {e}")),
    };
    Some(played.unwrap_or_else(|why| Attempt::not_started(planned, why)))
}

/// Performs the case, and saves its folder. `turn` is dropped once its workers have started.
/// Returns `None` if the test is stopped before that.
async fn play(
    cx: &Context,
    (order, planned): (&Order, &CaseResult),
    deployment: &Deployment,
    dir: &Path,
    turn: impl Send,
    tries: &mut usize,
    stop: &CancellationToken,
) -> Result<Option<Attempt>, String> {
    let (options, Survey { lock, servers, .. }) = (&cx.site.options, &cx.survey);
    let actions = order
        .list
        .expanded(servers, order.seed)
        .actions(lock.can_expire());
    let starting = ServerCase::start(
        &deployment.cluster,
        (lock, servers),
        (&actions, order.seed),
        dir,
    );
    let Some(case) = stop.run_until_cancelled(starting).await.transpose()? else {
        return Ok(None);
    };
    drop(turn);

    case.skip_tries(*tries);
    if order.list.is_chain() {
        case.plan_links(&order.list.links(), &actions);
    }

    let folder = settings::folder(options, &deployment.cluster, lock, planned.clone(), dir);
    folder.begin(&mut case.recorder());

    // If findings are known, the whole case must run, so that it shows the same symptom each time.
    // The links after a violation in a generated chain are repeated in any case.
    let is_generated_chain = order.list.is_chain() && !cx.fixed.contains(&order.list);
    let may_end_early =
        is_generated_chain || (options.fail_fast && options.known.entries.is_empty());
    let is_decided = || {
        may_end_early && {
            let recorded = case.recorder().snapshot();
            tokio::task::block_in_place(|| folder.is_violated(&recorded))
        }
    };

    let is_finished = tokio::select! {
        () = case.run(&actions, is_decided) => true,
        () = stop.cancelled() => false,
    };
    case.close(is_finished).await;

    *tries = case.ended_after_tries().unwrap_or(*tries);
    if let Some(why) = case.unknown_point() {
        let _ = cx.wrong_case.set(format!("--case {}: {why}", order.list));
    }

    Ok(tokio::task::block_in_place(|| {
        let (recorded, trace) = case.finish();
        Some(folder.finish(recorded, &trace, is_finished))
    }))
}

/// Why a case runs, which decides whether its folders are kept.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A planned or selected case, which always appears in the results.
    Fixed,
    /// Several planned cases on one cluster. They appear in the results, and the chain does not.
    Chain,
    /// A random case of `--budget`, which appears in the results only if it shows something new.
    Search,
    /// A shortened or repeated failed case, which appears in the results only if it fails.
    Shrink,
}
