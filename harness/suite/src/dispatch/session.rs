//! Runs one whole `fencepost test` of a worker: starts the servers, learns the lock's features,
//! runs the cases of the lock client and those of the worker's own store, and assembles the
//! results.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use fencepost_reports::suite::{CaseResult, CaseStatus, Results, STORE};
use fencepost_systems::system::System;
use fencepost_testbed::store_service::NO_OWN_STORE;
use fencepost_testbed::{RunError, Testbed, signals};
use indicatif::ProgressBar;

use crate::client::cases::plan;
use crate::client::schedule::rivals::Rivals;
use crate::client::schedule::{Context, SpareServers, discover, test_lock};
use crate::engine::capacity::Usage;
use crate::engine::results::empty_results;
use crate::engine::{folder, salvage, source};
use crate::options::Options;
use crate::selection::{self, Selection};
use crate::store::schedule::{Bench, StoreTest};
use crate::workers::Cluster;

/// Runs the cases of the lock client and of its store against `system`, saves them under `dir`, and
/// returns their results.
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
    if !has_lock && options.budget.is_some() {
        let why = "--budget searches with the cases of a lock, but the worker has only a store; remove --budget";
        return Err(RunError::Wrong(why.into()));
    }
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
    if let Some((store, declared)) = own_store.zip(probe.hello.store.as_ref())
        && (selection.may_have_store() || !has_lock)
    {
        let bench = Bench::new(&cx.options, &cx.cluster, cx.lock.clone(), store, dir);
        let prepared = store_test.insert(StoreTest::prepare(bench, declared, bar).await?);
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
        test_lock(
            &cx,
            system,
            probe,
            recordings,
            interrupts,
            bar,
            &mut results,
        )
        .await?;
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
