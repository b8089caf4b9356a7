//! Runs the cases of a lock client while its probe is calibrated, and adds them to the results.
//!
//! The *survey* is the initial trial of the lock, and the *probe* is the worker that makes it. The
//! probe goes on to measure the lock's timing while the first cases run. The survey appears among
//! the results only if it went wrong in a way that no case shows.

use std::sync::Arc;

use fencepost_reports::suite::{CLIENT_CRASH, CaseResult, CaseStatus, Results};
use fencepost_systems::system::System;
use fencepost_testbed::RunError;
use indicatif::ProgressBar;
use tokio::sync::mpsc::UnboundedReceiver;

use super::context::Context;
use super::discover::Probe;
use super::queue::Schedule;
use super::recordings::Recording;
use super::{calibrate, settings};
use crate::client::driver::{ClientCase, noise, run, trace};
use crate::engine::capacity::Capacity;
use crate::engine::folder;
use crate::engine::ledger::is_proof;
use crate::engine::progress::Progress;
use crate::lock::Lock;
use crate::options::Options;

/// The default limit on concurrent cases. Each has several connections, which servers limit.
const JOBS: usize = 48;
/// The default limit on concurrent cases for servers that Fencepost has not configured.
const EXTERNAL_JOBS: usize = 24;

/// The default limit for a command with a long lease, which has connections only while it runs.
const SLEEPING_JOBS: usize = 256;

/// Runs the cases of the lock, and adds them to `results`.
pub(crate) async fn test_lock(
    cx: &Arc<Context>,
    system: Option<&Arc<dyn System>>,
    probe: Probe,
    recordings: UnboundedReceiver<Recording>,
    interrupts: UnboundedReceiver<()>,
    bar: &ProgressBar,
    results: &mut Results,
) -> Result<(), RunError> {
    let mut capacity = Capacity::new(
        jobs(&cx.options, &cx.lock, system),
        &probe.worker,
        cx.lock.lease,
    );
    if cx.options.jobs.is_none() {
        capacity.limit_memory();
    }
    let own_lists = cx.options.cases.lists(&cx.lock).map_err(RunError::Wrong)?;
    bar.set_message("cases");
    let mut schedule = Schedule::new(
        Arc::clone(cx),
        capacity,
        recordings,
        Progress::new(bar),
        own_lists,
    );

    // A lock-delay keeps a lock taken after its lease. If the service has one and the worker has
    // not declared its own, the calibration must allow for a longer one.
    let may_be_delayed =
        cx.lock.facts.lock_delay_ms > 0 && probe.hello.promises.lock_delay.is_none();

    let ended = supervise(cx, &mut schedule, probe.driver, may_be_delayed, interrupts).await;
    cx.spare.stop().await;
    results.failure = schedule.failure.take();
    add_cases(results, &mut schedule, cx, ended)
}

/// Adds the cases to `results`. `ended` is the return value of [`supervise`].
fn add_cases(
    results: &mut Results,
    schedule: &mut Schedule,
    cx: &Context,
    ended: Result<bool, String>,
) -> Result<(), RunError> {
    results.skipped_larger = schedule.has_skipped;
    results.operations = schedule.recorded.operations();
    results.cases.splice(..0, schedule.results());
    // The survey repeats what the basic cases do, so it is listed only if it shows something new.
    let is_new = |survey: &CaseResult| match survey.status {
        CaseStatus::Error => !results.cases.iter().any(has_lost_worker),
        _ => !results.cases.iter().any(|case| case.explains(survey)),
    };
    let survey = schedule.ledger.result(folder::SURVEY, None).filter(is_new);
    results.cases.extend(survey);

    match ended {
        Ok(_) if cx.stop.is_cancelled() => results.interrupted = true,
        Ok(stopped_early) => results.stopped_early = stopped_early,
        // A safety violation is proof whatever the lock-delay is, so it must not be discarded.
        Err(why) if results.cases.iter().any(is_proof) => {
            results
                .cases
                .retain(|case| case.failure.is_none() || is_proof(case));
            results.failure = Some(why);
        }
        Err(why) => return Err(RunError::Wrong(why)),
    }

    schedule.ledger.guard(results);
    Ok(())
}

/// Whether the case ended in an error or in a crash of its client.
fn has_lost_worker(case: &CaseResult) -> bool {
    case.status == CaseStatus::Error || case.failure.iter().any(|f| f.check == CLIENT_CRASH)
}

/// Runs the cases and the calibration of `probe` concurrently. Returns whether they stopped early.
///
/// # Errors
/// If the calibration shows that the lock cannot be tested.
async fn supervise(
    cx: &Context,
    schedule: &mut Schedule,
    mut probe: ClientCase,
    may_be_delayed: bool,
    mut interrupts: UnboundedReceiver<()>,
) -> Result<bool, String> {
    let folder = settings::folder_of_probe(&cx.options, &cx.cluster, &mut probe, &cx.dir);
    let cut_short = cx.stop.child_token();

    // A calibration that fails stops all cases. Cases that must stop cut the calibration short.
    let calibrating = async {
        let calibration = calibrate::calibrate(&mut probe, may_be_delayed);
        let calibrated = cut_short.run_until_cancelled(calibration).await;
        let is_finished = calibrated == Some(Ok(()));
        if matches!(calibrated, Some(Err(_))) {
            cx.stop.cancel();
        }
        if !is_finished {
            run::abort(&mut probe);
        }
        noise::record_noise(&mut probe);
        let trace = trace::lines(&probe);
        (
            calibrated.unwrap_or(Ok(())),
            folder.finish_survey(probe.recorder.finish(), &trace, is_finished),
        )
    };
    let running = async {
        let stopped_early = schedule.run().await;
        if schedule.must_stop() {
            cut_short.cancel();
        }
        stopped_early
    };

    let listening = async {
        if interrupts.recv().await.is_some() {
            cx.stop.cancel();
        }
        std::future::pending().await
    };

    let (stopped_early, (calibrated, survey)) = tokio::select! {
        ended = async { tokio::join!(running, calibrating) } => ended,
        never = listening => never,
    };

    if let Some(survey) = survey {
        schedule.ledger.append(survey);
    }
    calibrated.map(|()| stopped_early)
}

/// The most cases that may run at once: `--jobs`, or a default that suits the servers and the lock.
fn jobs(options: &Options, lock: &Lock, system: Option<&Arc<dyn System>>) -> usize {
    let default = if system.is_some_and(|system| system.running().is_some()) {
        EXTERNAL_JOBS
    } else if lock.has_fixed_lease && lock.mostly_sleeps() {
        SLEEPING_JOBS
    } else {
        JOBS
    };
    options.jobs.unwrap_or(default)
}
