//! Runs one whole `fencepost test --servers`: surveys the service, runs the cases, and assembles
//! the results.

use std::path::Path;
use std::sync::Arc;
use std::time::Instant;

use fencepost_reports::suite::{CaseResult, CaseStatus, Reached, Results, ServerSummary};
use fencepost_testbed::RunError;
use indicatif::ProgressBar;
use tokio::sync::Semaphore;

use super::attempt::{self, Context, Order, Purpose};
use super::deployment::Site;
use super::pool::{Kept, Pool};
use super::settle;
use super::shrink::shrink;
use super::survey::{LockSurvey, Survey, is_outage, survey};
use crate::engine::folder::SURVEY;
use crate::engine::interrupt::Interrupt;
use crate::engine::ledger::Ledger;
use crate::engine::progress::Progress;
use crate::engine::queue::Queue;
use crate::engine::results::empty_results;
use crate::engine::salvage;
use crate::options::Options;
use crate::selection::{is_pattern, matches};
use crate::servers::cases::search::Search;
use crate::servers::cases::{Lack, ServerList, chain, plan};

pub(crate) async fn test(
    options: Options,
    survey_lock: impl LockSurvey,
    dir: &Path,
    bar: &ProgressBar,
) -> Result<Results, RunError> {
    let started = Instant::now();
    let interrupt = Interrupt::listen();
    let site = Site {
        options,
        bar: bar.clone(),
        stop: interrupt.token.clone(),
    };

    let mut survey = survey(&site, survey_lock, dir).await?;
    let options = &site.options;
    let lists = selected(options, &survey)?;
    let mut results = first_results(&site, &survey);
    salvage::begin_test(dir, &results, &options.known)
        .map_err(RunError::io(dir.display().to_string()))?;

    let mut ledger = Ledger::new(&options.known, &survey.lock.facts.name);
    let mut queue = Queue::new(ledger.clone(), Progress::new(bar), site.stop.clone());
    queue.repeat = options.repeat;
    for attempt in survey.attempts.drain(..) {
        ledger.append(attempt);
    }

    let jobs = match options.repeat {
        Some(_) => 1,
        None => survey.jobs.min(lists.len()),
    };
    let most_jobs = match jobs {
        1 => 1,
        _ => survey.most_jobs,
    };

    let cx = Context {
        most_jobs,
        site,
        survey,
        dir: dir.into(),
        fixed: lists.clone(),
        starting: Semaphore::new(1),
        jobs,
        wrong_case: Default::default(),
    };
    let mut pool = Pool {
        cx: Arc::new(cx),
        queue,
        kept: Kept {
            ledger,
            listed: Vec::new(),
            reached: Reached::default(),
            done: 0,
            failed_chains: Vec::new(),
        },
    };

    results.stopped_early = pool
        .kept
        .ledger
        .result(SURVEY, None)
        .is_some_and(|survey| is_hopeless(&survey));
    if !results.stopped_early {
        run_all(&mut pool, &lists, started, &mut results).await;
    }

    sort(&mut results.cases, &lists);
    results.cases.extend(pool.kept.ledger.result(SURVEY, None));
    pool.kept.ledger.guard(&mut results);
    if let Some(why) = pool.cx.wrong_case.get()
        && results.new_failures().next().is_none()
    {
        return Err(RunError::Wrong(why.clone()));
    }

    results.reached = Some(pool.kept.reached);
    results.seconds = started.elapsed().as_secs_f64();
    Ok(results)
}

/// Whether the service does not even work without faults, which every case would only repeat.
fn is_hopeless(survey: &CaseResult) -> bool {
    let needs_no_fault = |result: &CaseResult| result.failure.iter().all(|f| f.faults().is_empty());
    let mut failures = survey
        .with_further()
        .filter(|result| result.is_new_failure());
    failures.any(|result| is_outage(result) && needs_no_fault(result))
}

/// Sorts the cases so that a finding begins with its simplest one.
fn sort(cases: &mut [CaseResult], lists: &[ServerList]) {
    let position = |case: &CaseResult| lists.iter().position(|list| list.to_string() == case.id);
    let complexity = |case: &CaseResult| {
        let list: ServerList = case.id.parse().unwrap_or_default();
        list.complexity()
    };
    let faults = |case: &CaseResult| {
        case.failure
            .as_ref()
            .map(|failure| failure.case_faults().len())
    };

    cases.sort_by_cached_key(|case| {
        (
            faults(case),
            case.repeats.is_none(),
            complexity(case),
            position(case),
        )
    });
}

/// The options that repeat the whole test, besides those that select the service.
fn own_flags(options: &Options) -> Vec<String> {
    let mut flags = Vec::from_iter(options.thorough.then(|| "--thorough".to_owned()));
    if let Some(budget) = options.budget {
        flags.extend(["--budget".into(), format!("{}s", budget.as_secs())]);
    }
    if options.seed != 0 {
        flags.extend(["--seed".into(), options.seed.to_string()]);
    }
    flags
}

/// The generated lists that `--case` selects, and those that it spells out.
fn selected(options: &Options, survey: &Survey) -> Result<Vec<ServerList>, RunError> {
    let mut generated = plan::lists(&survey.servers, options.thorough);
    if !options.thorough && (options.budget.is_some() || !options.cases.0.is_empty()) {
        generated.extend(plan::slow(&survey.servers));
    }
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
        named.retain(|list| !lists.contains(list));
        lists.extend(named);
    }
    Ok(lists)
}

/// Runs the fixed cases and the search, shrinks the findings, and adds the cases to `results`.
async fn run_all(pool: &mut Pool, lists: &[ServerList], started: Instant, results: &mut Results) {
    let cx = pool.cx.clone();
    let (options, servers) = (&cx.site.options, &cx.survey.servers);

    let runnable = runnable(&cx, lists, results);
    let mut queued = runnable.clone();
    // A user who names cases wants exactly those, and a running cluster cannot be replaced.
    let is_own_plan = options.cases.0.is_empty() && cx.survey.lock.owns_servers;
    if is_own_plan {
        queued = chain::chained(&runnable, servers);
    }
    for list in queued {
        let purpose = if is_own_plan && list.is_chain() {
            Purpose::Chain
        } else {
            Purpose::Fixed
        };
        pool.queue.add(Order::new(list, options.seed, purpose));
    }

    run_queue_and_search(pool, started).await;

    // If a finding has ended the test, only the suspects of failed chains still run.
    for chain in &pool.kept.failed_chains {
        if (pool.kept.listed.iter()).all(|(order, _)| order.list != chain.suspect) {
            let order = Order::new(chain.suspect.clone(), options.seed, Purpose::Fixed);
            pool.queue.add(order);
        }
    }
    pool.run(std::iter::empty(), |_| false, cx.site.stop.clone())
        .await;
    settle::settle(pool).await;

    let shrunk = if is_own_plan {
        shrink(pool).await
    } else {
        Vec::new()
    };

    results.interrupted = cx.site.stop.is_cancelled();
    let has_run = |list: &ServerList| {
        pool.kept
            .listed
            .iter()
            .any(|(order, _)| order.list == *list)
    };
    results.stopped_early = !results.interrupted && !runnable.iter().all(has_run);
    pool.kept.reached.seed = options.seed;

    for id in pool.kept.listed.iter().map(|(_, result)| &result.id) {
        if results.cases.iter().all(|case| case.id != *id)
            && let Some(mut result) = pool.kept.ledger.result(id, options.repeat)
        {
            let counted = shrunk.iter().find(|case| case.repeat == result.repeat);
            result.repeats = result.repeats.or(counted.and_then(|case| case.repeats));
            results.cases.push(result);
        }
    }
}

/// Runs the queued cases, and then random ones until the budget is spent. With `--fail-fast`, a new
/// finding ends them.
async fn run_queue_and_search(pool: &mut Pool, started: Instant) {
    let cx = pool.cx.clone();
    let options = &cx.site.options;
    let stop = cx.site.stop.child_token();

    let mut search = Search::new(&cx.survey.servers, options.seed);
    let has_time = || (options.budget).is_some_and(|budget| started.elapsed() < budget);
    let drawn = std::iter::from_fn(|| has_time().then(|| search.draw()))
        .map(|(list, seed)| Order::new(list, seed, Purpose::Search));

    let ends_test = |result: &CaseResult| options.fail_fast && result.is_new_failure();
    pool.run(drawn, ends_test, stop).await;
}

/// Returns the lists that are to run, and adds a result to `results` for each of the others.
fn runnable(cx: &Context, lists: &[ServerList], results: &mut Results) -> Vec<ServerList> {
    let options = &cx.site.options;
    let mut runnable = Vec::new();

    for list in lists {
        let mut result = attempt::planned(cx, list, options.seed);
        match cx.survey.servers.lacks(list) {
            Some(Lack { cause, reason }) => {
                result.status = CaseStatus::NotApplicable;
                (result.gap_cause, result.reason) = (cause, reason);
                results.cases.push(result);
            }
            None if options.only_lists => results.cases.push(result),
            None => runnable.push(list.clone()),
        }
    }
    runnable
}

/// The results before any case has run.
fn first_results(site: &Site, survey: &Survey) -> Results {
    let mut results = empty_results(&site.options, &survey.lock, &site.bar);
    results.command.splice(2..2, own_flags(&site.options));
    let failover_ms = survey.servers.failover.map(|time| time.as_millis() as u64);
    results.servers = Some(ServerSummary {
        nodes: survey.servers.nodes,
        failover_ms,
        clusters: survey.jobs,
    });
    results
}
