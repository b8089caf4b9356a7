//! Runs one whole `fencepost test --servers`: surveys the service, runs the cases, and assembles
//! the results.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_reports::suite::{CaseResult, CaseStatus, Results, ServerSummary};
use indicatif::ProgressBar;
use tokio::sync::{RwLock, Semaphore, SetOnce};
use tokio::task::JoinSet;

use super::attempt::{self, Context};
use super::deployment::Site;
use super::survey::{Survey, survey};
use crate::suite::cases::ServerList;
use crate::suite::cases::selection::{is_pattern, matches};
use crate::suite::cases::servers::plan;
use crate::suite::findings::ledger::Ledger;
use crate::suite::findings::salvage;
use crate::suite::options::Options;
use crate::suite::schedule::folder::SURVEY;
use crate::suite::schedule::progress::Progress;
use crate::suite::schedule::session::empty_results;
use crate::testbed::{RunError, signals};

/// How often the progress is updated.
const TICK: Duration = Duration::from_millis(500);

/// Runs the cases, and returns their results.
pub(in crate::suite) async fn test(
    options: Options,
    dir: &Path,
    bar: &ProgressBar,
) -> Result<Results, RunError> {
    let (started, mut interrupts) = (Instant::now(), signals::listen());
    let site = Site {
        options,
        bar: bar.clone(),
        stop: SetOnce::new(),
    };
    let mut survey = {
        let mut surveying = pin!(survey(&site, dir));
        loop {
            tokio::select! {
                survey = &mut surveying => break survey?,
                Some(()) = interrupts.recv() => drop(site.stop.set(())),
            }
        }
    };
    let lists = selected(&site.options, &survey)?;
    let mut results = empty_results(&site.options, &survey.lock, bar);
    results
        .command
        .splice(2..2, site.options.thorough.then(|| "--thorough".into()));
    let failover_ms = survey.servers.failover.map(|time| time.as_millis() as u64);
    results.servers = Some(ServerSummary::new(survey.servers.nodes, failover_ms));
    results.interrupted = site.stop.initialized();
    let jobs = match site.options.repeat {
        Some(_) => 1,
        None => survey.jobs.min(lists.len()),
    };
    salvage::begin_test(dir, &results, &site.options.known)
        .map_err(RunError::io(dir.display().to_string()))?;
    let mut ledger = Ledger::new(&site.options.known, &survey.lock.facts.name);
    survey
        .attempts
        .drain(..)
        .for_each(|attempt| ledger.append(attempt));
    let cx = Arc::new(Context {
        site,
        survey,
        dir: dir.into(),
        starting: Semaphore::new(1),
        jobs,
        ledger: ledger.into(),
        machine: RwLock::default(),
    });
    run_all(&cx, &lists, &mut results, interrupts).await;
    // A finding begins with its shortest case.
    let position = |case: &CaseResult| lists.iter().position(|list| list.to_string() == case.id);
    results
        .cases
        .sort_by_cached_key(|case| (case.id.matches('+').count(), position(case)));
    let ledger = cx.ledger.lock();
    results.cases.extend(ledger.result(SURVEY, None));
    ledger.guard(&mut results);
    results.seconds = started.elapsed().as_secs_f64();
    Ok(results)
}

/// The generated lists that `--case` selects, and those that it spells out.
fn selected(options: &Options, survey: &Survey) -> Result<Vec<ServerList>, RunError> {
    let generated = plan::lists(&survey.servers, options.thorough);
    if options.cases.0.is_empty() {
        return Ok(generated);
    }
    let mut lists: Vec<ServerList> = Vec::new();
    for word in &options.cases.0 {
        let mut named = generated.clone();
        named.retain(|list| matches(word, &list.to_string()));
        if !is_pattern(word) {
            named = vec![word.parse().map_err(RunError::Wrong)?];
        } else if named.is_empty() {
            let why = format!("this service has no case {word:?}; --list-cases prints the names");
            return Err(RunError::Wrong(why));
        }
        if let Some(step) = named.iter().find_map(|l| survey.servers.unknown_server(l)) {
            let last = survey.servers.nodes.saturating_sub(1);
            return Err(RunError::Wrong(format!(
                "--case {word}: `{step}` names a server that does not exist; the last is node{last}"
            )));
        }
        named.retain(|list| !lists.contains(list));
        lists.extend(named);
    }
    Ok(lists)
}

async fn run_all(
    cx: &Arc<Context>,
    lists: &[ServerList],
    results: &mut Results,
    mut interrupts: tokio::sync::mpsc::UnboundedReceiver<()>,
) {
    let (options, stop) = (&cx.site.options, &cx.site.stop);
    let mut waiting = Vec::new();
    for list in lists.iter().rev() {
        let mut result = attempt::planned(cx, list);
        match cx.survey.servers.lacks(list) {
            Some(why) => (result.status, result.reason) = (CaseStatus::NotApplicable, why),
            None if options.only_lists => {}
            None => {
                waiting.push(list.clone());
                continue;
            }
        }
        results.cases.push(result);
    }
    let (mut tasks, mut progress) = (JoinSet::new(), Progress::new(&cx.site.bar));
    let mut running: Vec<String> = Vec::new();
    loop {
        while let Some(list) = waiting.pop_if(|_| tasks.len() < cx.jobs && !stop.initialized()) {
            let cx = cx.clone();
            running.push(list.to_string());
            tasks.spawn(async move {
                attempt::run(&cx, &list).await;
                list.to_string()
            });
        }
        let has_run = results.cases.iter().filter(|case| case.folder.is_some());
        progress.update(
            results.cases.len(),
            has_run.count(),
            running.iter().cloned(),
            waiting.len(),
        );
        tokio::select! {
            ended = tasks.join_next() => match ended {
                Some(Ok(id)) => {
                    running.retain(|other| *other != id);
                    let result = cx.ledger.lock().result(&id, options.repeat);
                    result.iter().for_each(|result| progress.confirmed(result));
                    let lists_all = results.interrupted || !stop.initialized();
                    results.cases.extend(result.filter(|r| lists_all || r.failure.is_some()));
                }
                Some(Err(e)) => std::panic::resume_unwind(e.into_panic()),
                None => break,
            },
            Some(()) = interrupts.recv() => results.interrupted = true,
            () = tokio::time::sleep(TICK) => {}
        }
        if results.interrupted || (options.fail_fast && progress.has_finding()) {
            let _ = stop.set(());
        }
    }
    results.stopped_early = !results.interrupted && results.cases.len() < lists.len();
}
