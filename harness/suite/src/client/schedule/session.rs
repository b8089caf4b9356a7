//! Runs one whole `fencepost test`: starts the servers, learns the lock's features, runs the cases,
//! and assembles the results.
//!
//! The *survey* is the initial trial of the lock, and the *probe* is the worker that makes it. The
//! probe goes on to measure the lock's timing while the first cases run. The survey appears among
//! the results only if it went wrong in a way that no case shows.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use fencepost_reports::suite::{CLIENT_CRASH, CaseResult, CaseStatus, Results, STORE};
use fencepost_systems::system::{System, Which, provenance};
use fencepost_testbed::store_service::NO_OWN_STORE;
use fencepost_testbed::{RunError, Testbed, signals};
use indicatif::ProgressBar;
use tokio::sync::mpsc::UnboundedReceiver;

use super::context::Context;
use super::discover::Probe;
use super::queue::Schedule;
use super::rivals::Rivals;
use super::spare::SpareServers;
use super::{calibrate, diagnose, discover};
use crate::client::cases::plan;
use crate::client::driver::{ClientCase, noise, run, trace};
use crate::engine::capacity::{Capacity, Usage};
use crate::engine::ledger::is_proof;
use crate::engine::progress::Progress;
use crate::engine::{folder, salvage, source};
use crate::lock::Lock;
use crate::options::Options;
use crate::selection;
use crate::selection::Selection;
use crate::store::schedule::{Bench, StoreTest};
use crate::workers::Cluster;

/// The default limit on concurrent cases. Each has several connections, which servers limit.
const JOBS: usize = 48;
/// The default limit on concurrent cases for servers that Fencepost has not configured.
const EXTERNAL_JOBS: usize = 24;

/// The default limit for a command with a long lease, which has connections only while it runs.
const SLEEPING_JOBS: usize = 256;

/// Runs the client cases against `system`, saves them under `dir`, and returns their results.
pub(crate) async fn test(
    options: Options,
    system: Option<&Arc<dyn System>>,
    testbed: &mut Testbed,
    run_id: &str,
    dir: &Path,
    bar: &ProgressBar,
) -> Result<Results, RunError> {
    let started = Instant::now();
    let mut interrupts = signals::listen();
    let rivals = Rivals::new(dir.join("logs"));

    // Start the servers and try the lock out, unless the user interrupts that.
    let preparing = async {
        bar.set_message("starting the servers");
        let mut cluster = Cluster::start(&options, system, testbed, run_id, dir).await?;
        cluster.meter_servers();
        let cluster = Arc::new(cluster);
        let servers = Usage::of(testbed.nodes.iter().flat_map(|node| node.pids()));
        bar.set_message("starting the worker");
        let probe = discover::discover(&cluster, &options, &rivals, dir).await;
        Ok::<_, RunError>((probe.map_err(RunError::Setup)?, cluster, servers))
    };
    let (probe, cluster, servers) = tokio::select! {
        prepared = preparing => prepared?,
        Some(()) = interrupts.recv() => return Err(RunError::Interrupted),
    };

    let lock = probe.driver.lock.clone();
    let mut results = empty_results(&options, &lock, bar);
    let stated = probe.hello.promises.library.clone();
    results.library = stated.or_else(|| source::library(&probe.driver.seen.sent_from));
    results.worker = Some(probe.hello.name.to_string());

    let own_store = (probe.hello.store.as_ref())
        .map(|store| store.recorded(options.store.as_ref().map(ToString::to_string)));
    if own_store.is_none() && options.store.is_some() {
        return Err(RunError::Wrong(NO_OWN_STORE.into()));
    }
    let has_lock = own_store.as_ref().is_none_or(|store| !store.without_lock);
    if !has_lock {
        (results.lock.fence, results.lease_ms) = (true, None);
    }

    let (recorded, recordings) = tokio::sync::mpsc::unbounded_channel();
    let spare = SpareServers::new(&options, servers.is_affordable(lock.lease));
    let cx = Arc::new(Context::new(
        options, cluster, lock, rivals, spare, dir, recorded,
    ));
    let selection = &cx.options.cases;

    let mut store_test = None;
    if let Some(store) = own_store.filter(|_| selection.may_have_store() || !has_lock) {
        let bench = Bench::new(&cx.options, &cx.cluster, cx.lock.clone(), store, dir);
        let prepared = store_test.insert(StoreTest::prepare(bench, bar).await?);
        results.store = Some(prepared.store().clone());
    } else if let Some(gap) = missing_store(selection) {
        results.cases.push(gap);
    }
    salvage::begin_test(dir, &results, &cx.options.known)
        .map_err(RunError::io(dir.display().to_string()))?;

    // The store's cases are the quicker ones, so they come first.
    if let Some(store_test) = &mut store_test {
        store_test.run_first_cases().await;
    }
    if has_lock
        && !selection.has_only_store()
        && !store_test.as_ref().is_some_and(StoreTest::must_stop)
    {
        let mut capacity = Capacity::new(
            jobs(&cx.options, &cx.lock, system),
            &probe.worker,
            cx.lock.lease,
        );
        if cx.options.jobs.is_none() {
            capacity.limit_memory();
        }
        let own_lists = selection.lists(&cx.lock).map_err(RunError::Wrong)?;
        bar.set_message("cases");
        let schedule = Schedule::new(
            cx.clone(),
            capacity,
            recordings,
            Progress::new(bar),
            own_lists,
        );
        test_lock(&cx, schedule, probe, interrupts, &mut results).await?;
    }
    if let Some(store_test) = &mut store_test {
        if !results.interrupted && !results.stopped_early {
            store_test.run_last_cases().await;
        }
        store_test.add_to(&mut results);
    }

    results.failure = exited_server(testbed).await.or(results.failure);
    keep_selected(&mut results, selection)?;
    source::attach(&mut results.cases);
    results.seconds = started.elapsed().as_secs_f64();
    Ok(results)
}

/// The result of the case `store`, if `--case` selects it although the worker has no store.
fn missing_store(selection: &Selection) -> Option<CaseResult> {
    let mut case = CaseResult::new(STORE, "Holders use the worker's own store.".into(), STORE);
    case.status = CaseStatus::NotApplicable;
    case.reason = "the worker has no store of its own".into();
    selection
        .0
        .iter()
        .any(|word| word.starts_with(STORE) && selection::matches(word, STORE))
        .then_some(case)
}

/// Runs the cases of the lock, and adds them to `results`.
async fn test_lock(
    cx: &Context,
    mut schedule: Schedule,
    probe: Probe,
    interrupts: UnboundedReceiver<()>,
    results: &mut Results,
) -> Result<(), RunError> {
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
    let folder = folder::Folder::of_probe(&cx.options, &cx.cluster, &mut probe, &cx.dir);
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

/// The results before any case has run, which describe the command and the lock. This also warns if
/// `--ttl` has no effect.
pub(crate) fn empty_results(options: &Options, lock: &Lock, bar: &ProgressBar) -> Results {
    if options.ttl.is_some() && lock.ttl.is_none() {
        let advice = diagnose::NO_LEASE;
        bar.suspend(|| {
            eprintln!("warning: --ttl has no effect, because the lock has no lease. {advice}.")
        });
    }
    let mut results = Results::new(options.command(&options.cases.0), lock.facts.clone());
    if let Some(file) = &options.known.file {
        // The option goes after the first two words, which are `fencepost test`.
        results
            .command
            .splice(2..2, ["--known".into(), file.clone()]);
    }
    results.selection.clone_from(&options.cases.0);
    if let Some(file @ Which::Described(_)) = &options.system
        && let Ok(system) = file.open(options.params.clone())
    {
        results.provenance = provenance(&*system, options.host, options.image.as_deref());
    }
    results.renews = lock.renews;
    results.lease_ms = lock.facts.lease.then_some(lock.lease.as_millis() as u64);
    results
}

/// Describes the first server that has exited, if any has.
async fn exited_server(testbed: &Testbed) -> Option<String> {
    for node in 0..testbed.nodes.len() {
        if let Some(how) = testbed.host.node_exit(node).await {
            return Some(format!(
                "server {node} exited ({how}); see its log in logs/"
            ));
        }
    }
    None
}

/// Keeps the selected cases, every failed case, and those that prevented the discovery of others.
///
/// # Errors
/// If a word of `--case` matches no case, although nothing went wrong that could have hidden it.
fn keep_selected(results: &mut Results, selection: &Selection) -> Result<(), RunError> {
    let has_case = |word: &&String| {
        results
            .cases
            .iter()
            .any(|case| selection::matches(word, &case.id))
    };
    let missing = selection.0.iter().find(|word| !has_case(word));

    // Some cases exist only after another has run. For example, if `release` fails, there are no
    // cases that disturb its requests, and naming one of those is not the user's mistake.
    let may_hide_others = |case: &CaseResult| {
        use CaseStatus::{Error, Failed, NotReached};
        case.folder.is_some() && case.status == NotReached || matches!(case.status, Failed | Error)
    };
    let is_explained = results.interrupted
        || results.failure.is_some()
        || results.cases.iter().any(may_hide_others);
    if let Some(word) = missing.filter(|_| !is_explained) {
        let advice = match (plan::corrected(word), plan::for_any_request(word)) {
            (Some(near), _) => format!("did you mean {near}?"),
            (None, Some(pattern)) => format!(
                "if a fix has changed its requests, try --case '{pattern}', or see --list-cases"
            ),
            (None, None) => "--list-cases prints the names".into(),
        };
        return Err(RunError::Wrong(format!(
            "this lock has no case {word:?}; {advice}"
        )));
    }

    let is_always_listed = |case: &CaseResult| {
        case.id == folder::SURVEY || matches!(case.status, CaseStatus::Failed | CaseStatus::Unknown)
    };
    results.cases.retain(|case| {
        selection.has(&case.id)
            || is_always_listed(case)
            || (missing.is_some() && may_hide_others(case))
    });
    Ok(())
}
