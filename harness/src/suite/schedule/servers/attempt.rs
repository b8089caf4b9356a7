//! Runs a server case on a new cluster, and saves and checks its folder. A case gets one further
//! attempt if an action lacked its evidence or the cluster did not start. A server that did not
//! recover may only have been starved by the other clusters, so that case runs again alone. No
//! other finding is tried again, because it rests on the history alone.

use std::path::{Path, PathBuf};

use fencepost_checker::verdict::Symptom;
use fencepost_reports::suite::{CaseResult, CaseStatus, Failure, Repeats, SERVICE};
use tokio::sync::{RwLock, Semaphore};

use super::deployment::{Deployment, Site};
use super::survey::Survey;
use crate::suite::cases::{ServerFault, ServerList};
use crate::suite::driver::{Driver, ServerCase, WallClock};
use crate::suite::findings::verdict::{self, clock_step_note};
use crate::suite::schedule::folder::Folder;
use crate::testbed::RunError;

/// What the cases of one test share.
pub(super) struct Context {
    pub site: Site,
    pub survey: Survey,
    pub dir: PathBuf,
    /// Limits how many clusters start at once, because a start keeps the processors busy and
    /// delays running cases.
    pub starting: Semaphore,
    /// How many cases run at once.
    pub jobs: usize,
    /// Whether a server has failed to recover while its case ran alone. Every attempt holds this
    /// lock, so the attempt that holds it for writing runs alone.
    pub stalls_alone: RwLock<bool>,
}

/// The result of a case that has not run.
pub(super) fn planned(cx: &Context, list: &ServerList) -> CaseResult {
    let id = list.to_string();
    let mut result = CaseResult::new(&id, list.describe(), SERVICE);
    result.repeat = cx.site.options.command(&[id]);
    result
}

/// Runs a case as often as `--repeat` demands. Returns its first failure, or else its last result.
/// There is none if the test was stopped before the case showed anything.
pub(super) async fn run(cx: &Context, list: &ServerList) -> Option<CaseResult> {
    let (mut kept, mut repeats, mut attempts) = (None::<CaseResult>, Repeats::default(), 1..);
    while repeats.runs < cx.site.options.repeat.unwrap_or(1) {
        let stalls_alone = cx.stalls_alone.read().await;
        let mut result = attempt(cx, list, attempts.next()?).await;
        let is_open = |result: &CaseResult| {
            matches!(result.status, CaseStatus::NotReached | CaseStatus::Error)
        };
        if let Some(first) = result.take_if(|result| is_open(result) && result.known.is_none()) {
            result = attempt(cx, list, attempts.next()?).await;
            if let Some(result) = &mut result {
                let note = format!("A case was run again, because {}.", first.reason);
                result.notes.push(note);
                // A first attempt that a clock step spoiled has no folder to keep its notes.
                result
                    .notes
                    .extend(first.notes.into_iter().filter(|_| first.folder.is_none()));
            }
        }
        let is_in_doubt = cx.jobs > 1 && !*stalls_alone;
        drop(stalls_alone);
        if let Some(first) = result.take_if(|result| is_in_doubt && is_new_stall(result)) {
            result = confirm_stall(cx, list, first, attempts.next()?).await;
        }
        let Some(result) = result else {
            break;
        };
        repeats.runs += 1;
        repeats.failed += u32::from(result.failure.is_some());
        kept = kept.filter(|kept| kept.failure.is_some()).or(Some(result));
    }
    let mut result = kept?;
    result.repeats = cx.site.options.repeat.map(|_| repeats);
    Some(result)
}

fn is_new_stall(result: &CaseResult) -> bool {
    let symptom = result.failure.as_ref().map(Failure::symptom_name);
    symptom == Some(Symptom::NoRecovery.name()) && result.known.is_none()
}

/// Runs the case of `first` again with no other case beside it, unless another case has already
/// shown that the servers stall alone.
async fn confirm_stall(
    cx: &Context,
    list: &ServerList,
    first: CaseResult,
    number: u32,
) -> Option<CaseResult> {
    let mut stalls_alone = cx.stalls_alone.write().await;
    if *stalls_alone {
        return Some(first);
    }
    let mut result = attempt(cx, list, number).await?;
    *stalls_alone = is_new_stall(&result);
    if !*stalls_alone {
        let folder = first.folder.unwrap_or_default();
        result.notes.push(format!(
            "A server did not recover beside other cases, and this did not recur when its case ran \
             alone. A busy machine or a rare race can cause it, so read {folder}."
        ));
    }
    Some(result)
}

async fn attempt(cx: &Context, list: &ServerList, number: u32) -> Option<CaseResult> {
    let mut result = planned(cx, list);
    let folder = match number {
        1 => format!("cases/{list}"),
        _ => format!("cases/{list}-attempt-{number}"),
    };
    let dir = cx.dir.join(&folder);
    let is_layered = list.has(ServerFault::needs_layered_disk);
    let turn = cx.starting.acquire().await;
    if cx.site.stop.initialized() {
        return None;
    }
    let clock = WallClock::read();
    let outcome = match Deployment::start(&cx.site, is_layered, &dir).await {
        Ok(deployment) => {
            let played = play(cx, list, &deployment, &dir, turn).await;
            deployment.stop().await;
            played
        }
        // The same servers have started on a plain disk.
        Err(RunError::Host(e)) if is_layered => {
            result.status = CaseStatus::NotApplicable;
            result.reason = format!("a disk fault needs a FUSE mount, but {e}");
            return Some(result);
        }
        Err(e) => Err(format!("the servers did not start: {e}")),
    };
    let judged = outcome.and_then(|notes| {
        (result.folder, result.notes) = (Some(folder), notes);
        tokio::task::block_in_place(|| verdict::judge_case(&dir, &mut result, None))
    });
    if let Err(why) = judged {
        (result.status, result.reason) = (CaseStatus::Error, why);
    }
    if let Some(step) = clock.step() {
        let note = (result.failure.is_some()).then(|| clock_step_note(&step, &result));
        result = planned(cx, list);
        (result.reason, result.notes) = (step, Vec::from_iter(note));
    }
    if cx.site.stop.initialized()
        && !matches!(result.status, CaseStatus::Failed | CaseStatus::Passed)
    {
        let _ = std::fs::remove_dir_all(&dir);
        return None;
    }
    result.known = (cx.site.options.known).of(&cx.survey.lock.facts.name, &result, false);
    Some(result)
}

/// Performs the case, saves its folder and returns its notes. `turn` is dropped once its workers
/// have started.
async fn play(
    cx: &Context,
    list: &ServerList,
    deployment: &Deployment,
    dir: &Path,
    turn: impl Send,
) -> Result<Vec<String>, String> {
    let (options, Survey { lock, servers, .. }) = (&cx.site.options, &cx.survey);
    let actions = list.actions(lock.facts.lease || lock.facts.ends_with_connection);
    let mut case = ServerCase::start(&deployment.cluster, (lock, servers), &actions, dir).await?;
    drop(turn);
    let folder = Folder::of_servers(options, &deployment.cluster, list, lock);
    // If findings are known, the whole case must run, so that it shows the same symptom each time.
    let may_end_early = options.fail_fast && options.known.entries.is_empty();
    let is_decided = |driver: &Driver| {
        may_end_early && tokio::task::block_in_place(|| folder.is_violated(driver))
    };
    tokio::select! {
        () = case.run(&actions, is_decided) => {}
        _ = cx.site.stop.wait() => {}
    }
    case.close().await;
    let notes = std::mem::take(&mut case.driver.notes);
    let saved = tokio::task::block_in_place(|| {
        let trace = case.trace();
        folder.save(case.driver, None, &trace, dir)
    });
    saved.map_err(|e| format!("{}: {e}", dir.display()))?;
    Ok(notes)
}
