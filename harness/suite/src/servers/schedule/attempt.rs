//! Runs a server case on a new cluster, as often as the ledger asks for, and saves each attempt.

use std::path::{Path, PathBuf};

use fencepost_reports::suite::{CaseResult, CaseStatus, GapCause, SERVICE};
use fencepost_testbed::RunError;
use futures_util::future::Either;
use tokio::sync::{RwLock, Semaphore, SetOnce};
use tokio_util::sync::CancellationToken;

use super::deployment::{Deployment, Site};
use super::settings;
use super::survey::Survey;
use crate::engine::folder;
use crate::engine::ledger::{Attempt, Ledger, Next, Setting};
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
    /// Every attempt holds this lock, so the attempt that holds it for writing runs alone.
    pub machine: RwLock<()>,
    /// What is wrong with a `--case`, if only running it has shown that.
    pub wrong_case: SetOnce<String>,
}

impl Context {
    fn usual_setting(&self) -> Setting {
        if self.jobs > 1 {
            Setting::Concurrent
        } else {
            Setting::Alone
        }
    }
}

/// The steps of a server case, and the seed that chooses its crash points and client actions.
#[derive(Clone)]
pub(super) struct Job {
    pub list: ServerList,
    pub seed: u64,
    /// Whether the list chains the other links of a chain that has failed.
    pub is_remainder: bool,
    /// An attempt that has already been made.
    pub earlier: Option<Attempt>,
}

impl Job {
    pub(super) fn new(list: ServerList, seed: u64) -> Job {
        Job {
            list,
            seed,
            is_remainder: false,
            earlier: None,
        }
    }
}

/// The result of a case that has not run.
pub(super) fn planned(cx: &Context, Job { list, seed, .. }: &Job) -> CaseResult {
    let id = list.to_string();
    let mut result = CaseResult::new(&id, list.describe(), SERVICE);
    result.is_searched = !cx.fixed.contains(list);
    result.repeat = cx.site.options.command(&[id]);
    result
        .repeat
        .splice(3..3, ["--seed".into(), seed.to_string()]);
    result
}

/// Makes one attempt at a chain. If that does not pass, its links are repeated instead.
pub(super) async fn run_chain(cx: &Context, job: &Job, stop: &CancellationToken) -> Ledger {
    let mut ledger = Ledger::new(&cx.site.options.known, &cx.survey.lock.facts.name);
    if let Some(attempt) = attempt(cx, job, cx.usual_setting(), &mut 0, stop).await {
        ledger.append(attempt);
    }
    ledger
}

/// Makes attempts at a case until the ledger asks for no other, or until `stop` is cancelled.
pub(super) async fn run(cx: &Context, job: &Job, stop: &CancellationToken) -> Ledger {
    let id = job.list.to_string();
    let mut ledger = Ledger::new(&cx.site.options.known, &cx.survey.lock.facts.name);
    let mut setting = cx.usual_setting();
    let mut earlier = job.earlier.clone();
    let mut can_retry = true;
    let mut skipped_tries = 0;

    loop {
        let mut tries = skipped_tries;
        let next = match earlier.take() {
            None => attempt(cx, job, setting, &mut tries, stop).await,
            earlier => earlier,
        };
        let Some(attempt) = next else {
            return ledger;
        };

        ledger.append(Attempt {
            can_retry,
            ..attempt
        });
        match ledger.next(&id, cx.site.options.repeat) {
            Some(Next::Retry) => can_retry = false,
            Some(Next::Alone) => (setting, can_retry) = (Setting::Alone, true),
            // An accepted crash must not hide what the remaining tries would show.
            None if tries > skipped_tries
                && ledger
                    .result(&id, None)
                    .is_some_and(|result| result.known.is_some()) =>
            {
                (skipped_tries, can_retry) = (tries, true)
            }
            // The case had its own cluster, so its name is enough to repeat it.
            Some(Next::Reproduce(_)) | None => return ledger,
        }
    }
}

/// Runs the case once on a new cluster. Returns `None` if the test was stopped before it began.
/// `tries` is the number of tries to skip. If the case ends early, it is set to the number made.
async fn attempt(
    cx: &Context,
    job: &Job,
    setting: Setting,
    tries: &mut usize,
    stop: &CancellationToken,
) -> Option<Attempt> {
    let _shared_or_exclusive = match setting {
        Setting::Concurrent => Either::Left(cx.machine.read().await),
        _ => Either::Right(cx.machine.write().await),
    };
    let attempt = deploy_and_play(cx, job, tries, stop).await?;
    Some(Attempt { setting, ..attempt })
}

async fn deploy_and_play(
    cx: &Context,
    job: &Job,
    tries: &mut usize,
    stop: &CancellationToken,
) -> Option<Attempt> {
    let turn = cx.starting.acquire().await;
    if stop.is_cancelled() {
        return None;
    }

    let mut planned = planned(cx, job);
    let dir = match &job.list.links()[..] {
        [first, _, ..] => folder::assign_named(&cx.dir, &format!("chain-{first}"), &mut planned),
        _ => folder::assign(&cx.dir, &mut planned),
    };

    let played = match Deployment::start(&cx.site, &job.list, &dir).await {
        Ok(deployment) => {
            let played = play(cx, (job, &planned), &deployment, &dir, turn, tries, stop).await;
            deployment.stop().await;
            played.transpose()?
        }
        Err(RunError::Interrupted) => {
            let _ = std::fs::remove_dir_all(&dir);
            return None;
        }
        // The same servers have started on a plain disk.
        Err(RunError::Host(e)) if job.list.needs_fuse() => {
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
    (job, planned): (&Job, &CaseResult),
    deployment: &Deployment,
    dir: &Path,
    turn: impl Send,
    tries: &mut usize,
    stop: &CancellationToken,
) -> Result<Option<Attempt>, String> {
    let (options, Survey { lock, servers, .. }) = (&cx.site.options, &cx.survey);
    let actions = job
        .list
        .expanded(servers, job.seed)
        .actions(lock.can_expire());
    let starting = ServerCase::start(
        &deployment.cluster,
        (lock, servers),
        (&actions, job.seed),
        dir,
    );
    let Some(case) = stop.run_until_cancelled(starting).await.transpose()? else {
        return Ok(None);
    };
    drop(turn);

    case.skip_tries(*tries);
    if job.list.is_chain() {
        case.plan_links(&job.list.links(), &actions);
    }

    let folder = settings::folder(options, &deployment.cluster, lock, planned.clone(), dir);
    folder.begin(&mut case.recorder());

    // If findings are known, the whole case must run, so that it shows the same symptom each time.
    // The links after a violation in a generated chain are repeated in any case.
    let is_generated_chain = job.list.is_chain() && !cx.fixed.contains(&job.list);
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
        let _ = cx.wrong_case.set(format!("--case {}: {why}", job.list));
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
