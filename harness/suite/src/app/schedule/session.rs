//! Starts the services, surveys the program, runs its cases, and assembles the results.

use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_findings::app::{AppRequest, AppSummary};
use fencepost_findings::{CaseResult, Results, json};
use fencepost_secrets::passwords;
use fencepost_systems::system::System;
use fencepost_testbed::worker::launch;
use fencepost_testbed::{RunError, Testbed};
use indicatif::ProgressBar;
use tokio::sync::Mutex;

use super::attempt;
use super::command::check_command;
use super::subject::{AppCase, Application, Saved};
use crate::app::cases::generate;
use crate::app::cases::reference::{REFERENCE_FILE, Reference, Rules};
use crate::app::driver::{Halt, World, set_up};
use crate::app::findings::unusable::{self, Unusable};
use crate::app::services::Service;
use crate::engine::interrupt::Interrupt;
use crate::engine::ledger::{Ledger, Setting};
use crate::engine::progress::Progress;
use crate::engine::queue::{Queue, Turn};
use crate::engine::salvage;
use crate::options::{App, Options};
use crate::selection::matches;

/// A copy may stay busy for this long, or for `--start-timeout` if that is longer.
const BUSY_LIMIT: Duration = Duration::from_secs(120);

fn setup_error(error: impl ToString) -> RunError {
    RunError::Setup(error.to_string())
}

pub(crate) async fn test(
    options: &Options,
    app: &App,
    system: &Arc<dyn System>,
    testbed: &mut Testbed,
    dir: &Path,
    bar: &ProgressBar,
) -> Result<Results, RunError> {
    let started = Instant::now();
    let interrupt = Interrupt::listen();

    let preparing = async {
        bar.set_message("starting the servers");
        let mut world = start_world(options, app, system, testbed, dir).await?;
        bar.set_message("running the program by itself");
        let surveyed = run_serially(options, app, &mut world, dir).await?;
        Ok::<_, RunError>((world, surveyed))
    };
    let prepared = interrupt.token.run_until_cancelled(preparing).await;
    let (world, (reference, serial)) = prepared.ok_or(RunError::Interrupted)??;

    let mut results = first_results(options, system, testbed, &world);
    salvage::begin_test(dir, &results, &options.known)
        .map_err(RunError::io(dir.display().to_string()))?;
    save(dir, &reference)?;

    let blank = Ledger::new(&options.known, &results.lock.name);
    let mut queue = Queue::new(blank, Progress::new(bar), interrupt.token.clone());
    (queue.fail_fast, queue.repeat) = (options.fail_fast, options.repeat);
    let world = Mutex::new(world);
    let mut application = Application {
        options,
        dir,
        world: &world,
        reference: Rc::new(reference),
        refused: Rc::default(),
    };
    for saved in serial {
        application
            .refused
            .borrow_mut()
            .extend(saved.recording.refused.iter().cloned());
        let mut case = AppCase::new(saved.recording.plan.clone(), options);
        let attempt = saved.attempt(&application.reference);
        case.attempts.push(Rc::new(saved));
        let turn = Turn {
            entry: queue.list(case, None),
            setting: Setting::Alone,
        };
        queue.append(&mut application, turn, attempt);
    }

    let is_complete = run_cases(&mut application, &mut queue).await?;
    results.interrupted = interrupt.token.is_cancelled();
    results.stopped_early = !is_complete && !results.interrupted;
    results.skipped_larger = queue.has_skipped;
    results.cases = selected_results(options, &queue, is_complete)?;
    if let Some(summary) = &mut results.app {
        summarize(summary, &application);
    }
    results.seconds = started.elapsed().as_secs_f64();
    Ok(results)
}

async fn start_world(
    options: &Options,
    app: &App,
    system: &Arc<dyn System>,
    testbed: &mut Testbed,
    dir: &Path,
) -> Result<World, RunError> {
    let words = check_command(&options.worker).map_err(|e| RunError::Wrong(e.to_string()))?;
    let mut app = app.clone();
    for line in app.setup.iter_mut().chain(&mut app.check) {
        *line = passwords::resolve(line).map_err(RunError::Wrong)?;
    }

    testbed.start_servers(&**system).await?;
    if let Some(which) = &options.store {
        testbed.start_store_service(which, options.host).await?;
    }
    let mut services = vec![Service::open(system, testbed).await.map_err(setup_error)?];
    if let Some(store) = &testbed.store_service {
        let mut service = Service::open(&store.system, &store.testbed)
            .await
            .map_err(setup_error)?;
        if service.name == services[0].name {
            service.name += "-store";
        }
        services.push(service);
    }

    let busy_limit = BUSY_LIMIT.max(options.start_timeout);
    let scratch = testbed.temporary_folder("machines-").map_err(setup_error)?;
    let mut world = World::new(&app, launch::split(&words), services, busy_limit, scratch)
        .map_err(setup_error)?;
    if let Some(failed) = set_up(&mut world, &dir.join("logs"))
        .await
        .map_err(setup_error)?
    {
        let how = failed.code.map_or("did not end".into(), |code| {
            format!("exited with code {code}")
        });
        return Err(RunError::Wrong(format!(
            "--setup {how}{}",
            unusable::quote(&failed.output)
        )));
    }
    Ok(world)
}

/// Runs the serial cases, and learns from them.
async fn run_serially(
    options: &Options,
    app: &App,
    world: &mut World,
    dir: &Path,
) -> Result<(Reference, Vec<Saved>), RunError> {
    let rules = Rules {
        is_daemon: app.is_daemon,
        is_fenced: app.is_fenced,
        has_check: app.check.is_some(),
    };
    let unlearned = Reference {
        rules,
        ..Reference::default()
    };

    let mut cases = Vec::<Saved>::new();
    for plan in generate::serial() {
        let mut planned = attempt::planned(options, &plan);
        let played = attempt::run(world, &unlearned, &plan, &mut planned, dir)
            .await
            .map_err(setup_error)?;
        if let Some(gap) = played.evidence.first_gap() {
            return Err(setup_error(Halt::Gap(gap)));
        }
        let checked = unusable::check_runs(&played.recording, app.is_daemon);
        checked.map_err(|why| refusal(&why, &played.recording.refused))?;

        cases.push(Saved {
            planned,
            recording: played.recording,
            evidence: played.evidence,
            can_retry: false,
        });
    }

    let recordings = Vec::from_iter(cases.iter().map(|saved| &saved.recording));
    let mut reference = Reference::of_serial(rules, &recordings);
    match unusable::check_outcomes(&reference, &recordings) {
        Ok(()) => {}
        // The user's check can decide alone.
        Err(_) if app.check.is_some() => reference.serial.clear(),
        Err(why) => return Err(refusal(&why, &recordings[0].refused)),
    }
    Ok((reference, cases))
}

/// A refused connection is the likeliest reason why a program does not work.
fn refusal<'a>(why: &Unusable, refused: impl IntoIterator<Item = &'a String>) -> RunError {
    let refused = Vec::from_iter(refused.into_iter().map(String::as_str)).join(", ");
    if refused.is_empty() {
        return RunError::Wrong(why.to_string());
    }
    RunError::Wrong(format!(
        "{}. It tried to connect to {refused}, which a copy cannot reach. Redirect it with --env and {{addr}}, {{store_addr}} or {{calls_addr}}",
        why.to_string().trim_end_matches('.')
    ))
}

fn save(dir: &Path, reference: &Reference) -> Result<(), RunError> {
    json::write(&dir.join(REFERENCE_FILE), reference).map_err(setup_error)
}

/// Runs the plain races, and then all other cases. Returns whether none was cut off.
async fn run_cases(
    application: &mut Application<'_>,
    queue: &mut Queue<AppCase>,
) -> Result<bool, RunError> {
    for plan in generate::races(&application.reference) {
        application.add(queue, plan);
    }
    queue.run(application).await;
    if queue.waiting().len() > 0 {
        return Ok(false);
    }

    // What the races have shown together may change the verdict of each.
    let recordings = queue
        .entries
        .iter()
        .filter_map(|entry| entry.case.recording());
    let races = Vec::from_iter(recordings.filter(|recording| recording.plan.point().is_some()));
    Rc::make_mut(&mut application.reference).learn_guard(&races);
    let reference = application.reference.clone();
    save(application.dir, &reference)?;
    for position in 0..queue.entries.len() {
        let saved = queue.entries[position].case.attempts.iter();
        let attempts = Vec::from_iter(saved.map(|saved| saved.attempt(&reference)));
        queue.replace_attempts(application, position, attempts);
    }

    for plan in reference
        .guard
        .iter()
        .flat_map(|guard| generate::after_races(&reference, guard))
    {
        application.add(queue, plan);
    }
    queue.run(application).await;
    Ok(queue.waiting().len() == 0)
}

/// The results of the selected cases and of the failed ones. A finding begins with the case whose
/// harm tells most, and among those with one that points to a fix.
fn selected_results(
    options: &Options,
    queue: &Queue<AppCase>,
    is_complete: bool,
) -> Result<Vec<CaseResult>, RunError> {
    let mut cases = Vec::from_iter(
        queue
            .entries
            .iter()
            .filter_map(|entry| entry.result.clone()),
    );
    cases.retain(|case| options.cases.has(&case.id) || case.failure.is_some());

    let is_missing = |word: &&String| !cases.iter().any(|case| matches(word, &case.id));
    if let Some(word) = options
        .cases
        .0
        .iter()
        .find(is_missing)
        .filter(|_| is_complete && !queue.has_skipped)
    {
        return Err(RunError::Wrong(format!(
            "this program has no case {word:?}; --list-cases prints the names"
        )));
    }

    cases.sort_by_key(|case| {
        let harm = case.failure.as_ref()?.app.as_ref()?.harm;
        Some((harm, case.fix.is_none()))
    });
    Ok(cases)
}

/// The results before any case has run.
fn first_results(
    options: &Options,
    system: &Arc<dyn System>,
    testbed: &Testbed,
    world: &World,
) -> Results {
    let mut facts = system.facts();
    facts.version.clone_from(&testbed.service.version);
    let mut results = crate::engine::results::of_command(options, facts);

    let names = |is_readable: bool| {
        let services = world
            .services()
            .filter(|service| service.is_readable() == is_readable);
        services.map(|service| service.name.clone()).collect()
    };
    results.app = Some(AppSummary {
        program: launch::split(&options.worker).1.into(),
        read: names(true),
        unread: names(false),
        has_check: options.app.iter().any(|app| app.check.is_some()),
        ..AppSummary::default()
    });
    results
}

fn summarize(summary: &mut AppSummary, application: &Application<'_>) {
    let reference = &application.reference;
    let guard = reference.guard.as_ref();
    summary.requests = Vec::from_iter(reference.requests.iter().map(|point| AppRequest {
        service: point.service.clone(),
        command: point.command.clone(),
        is_guarded: guard.and_then(|guard| guard.is_guarded.get(&point.number).copied()),
    }));
    summary.ignored = reference.ignored.names();
    summary.refused = application.refused.borrow().iter().cloned().collect();

    // Without serial outcomes, no service's data takes part in a verdict.
    if reference.serial.is_empty() {
        summary.unread.append(&mut summary.read);
    }
}
