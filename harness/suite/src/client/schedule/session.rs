//! Runs the cases of a lock client while its probe is calibrated, and adds them to the results.
//!
//! The *survey* is the initial trial of the lock, and the *probe* is the worker that makes it. The
//! probe goes on to measure the lock's timing while the first cases run. The survey appears among
//! the results only if it went wrong in a way that no case shows.

use std::path::Path;
use std::sync::Arc;

use fencepost_reports::suite::{CLIENT_CRASH, CaseResult, CaseStatus, Results};
use fencepost_systems::system::System;
use fencepost_testbed::RunError;
use indicatif::ProgressBar;
use tokio::sync::mpsc::UnboundedReceiver;

use super::context::Context;
use super::discover::{Probe, discover};
use super::recordings::Recording;
use super::rivals::Rivals;
use super::subject::{Client, ClientQueue};
use super::{calibrate, reproduce, settings};
use crate::client::driver::{ClientCase, noise, run, trace};
use crate::engine::capacity::Capacity;
use crate::engine::folder;
use crate::engine::ledger::{Attempt, Ledger, is_proof};
use crate::engine::progress::Progress;
use crate::engine::queue::Queue;
use crate::lock::Lock;
use crate::options::Options;
use crate::workers::Cluster;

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
    let blank = Ledger::new(&cx.options.known, &cx.lock.facts.name);
    let mut queue = Queue::new(blank, Progress::new(bar), cx.stop.clone());
    (queue.fail_fast, queue.repeat) = (cx.options.fail_fast, cx.options.repeat);
    let mut client = Client::new(Arc::clone(cx), capacity, recordings);
    client.add_first_cases(&mut queue, own_lists);

    // A lock-delay keeps a lock taken after its lease. If the service has one and the worker has
    // not declared its own, the calibration must allow for a longer one.
    let may_be_delayed =
        cx.lock.facts.lock_delay_ms > 0 && probe.hello.promises.lock_delay.is_none();

    let (ended, survey) = supervise(
        &mut client,
        &mut queue,
        probe.driver,
        may_be_delayed,
        interrupts,
    )
    .await;
    cx.spare.stop().await;

    let mut ledger = queue.ledger();
    if let Some(survey) = survey {
        ledger.append(survey);
    }
    results.failure = client.failure.take();
    results.skipped_larger = queue.has_skipped;
    results.operations = client.recorded.operations();
    (results.cases).splice(..0, reproduce::results(&client, &queue));
    conclude(results, &ledger, cx, ended)?;

    let is_whole = !results.interrupted && !results.stopped_early && !results.skipped_larger;
    results.paths = client
        .recorded
        .paths(is_whole && cx.options.cases.0.is_empty());
    Ok(())
}

/// Learns the lock's features for a test that runs no client case. The attempt is the survey, if
/// that has shown a violation.
///
/// # Errors
/// A sentence that says why the worker cannot be tested.
pub(crate) async fn survey_lock(
    cluster: &Arc<Cluster>,
    options: &Options,
    dir: &Path,
) -> Result<(Lock, Option<Attempt>), String> {
    let rivals = Rivals::new(dir.join("logs"));
    let mut probe = discover(cluster, options, &rivals, dir).await?;

    let folder = settings::folder_of_probe(options, cluster, &mut probe.driver, dir);
    let trace = trace::lines(&probe.driver);
    let attempt = folder.finish_survey(probe.driver.recorder.finish(), &trace, false);
    Ok((probe.driver.lock.clone(), attempt))
}

/// Adds the survey to `results`, and says how the test has ended. `ended` is from [`supervise`].
fn conclude(
    results: &mut Results,
    ledger: &Ledger,
    cx: &Context,
    ended: Result<bool, String>,
) -> Result<(), RunError> {
    // The survey repeats what the basic cases do, so it is listed only if it shows something new.
    let is_new = |survey: &CaseResult| match survey.status {
        CaseStatus::Error => !results.cases.iter().any(has_lost_worker),
        _ => !results.cases.iter().any(|case| case.explains(survey)),
    };
    let survey = ledger.result(folder::SURVEY, None).filter(is_new);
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

    ledger.guard(results);
    Ok(())
}

/// Whether the case ended in an error or in a crash of its client.
fn has_lost_worker(case: &CaseResult) -> bool {
    case.status == CaseStatus::Error || case.failure.iter().any(|f| f.check == CLIENT_CRASH)
}

/// Runs the cases and the calibration of `probe` concurrently. Returns whether they stopped early,
/// or else why the lock cannot be tested. It also returns the survey, if that went wrong.
async fn supervise(
    client: &mut Client,
    queue: &mut ClientQueue,
    mut probe: ClientCase,
    may_be_delayed: bool,
    mut interrupts: UnboundedReceiver<()>,
) -> (Result<bool, String>, Option<Attempt>) {
    let cx = client.cx.clone();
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
        let stopped_early = reproduce::run(client, queue).await;
        if queue.must_stop(client) {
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

    (calibrated.map(|()| stopped_early), survey)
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
