//! Executes one run, from a scenario to a verdict.
//!
//! [`run`] starts the nodes, the store and the workers ([`setup`]). The [`core`] drives the load
//! while [`nemesis`] injects the faults. [`finish`] then reads the final state, stops everything
//! and checks the history. If a step fails, the events recorded so far are still saved and checked.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub)]

#[macro_use]
extern crate fencepost_secrets;

pub mod allocator;
pub mod bench;
pub mod core;
mod env;
mod fail_fast;
mod finish;
mod fits;
mod launch;
mod machine;
mod nemesis;
mod options;
mod outline;
mod plan_text;
mod promised;
mod reach;
mod releases;
mod replay;
mod settings;
mod setup;
mod store_relay;
mod store_watch;
mod watch;

use std::sync::Arc;

use fencepost_checker::checks::SERVERS_RUN_ON;
use fencepost_history::Status;
use fencepost_nemesis::schedule::Scheduler;
use fencepost_testbed::record::LogLimiter;
use fencepost_testbed::{RunError, signals};
use tokio::sync::mpsc;

use self::core::{Command, Ending, Progress};
pub use self::options::{Options, Report};
pub use self::outline::outline;
pub use self::reach::check_in_advance;
use self::setup::Setup;

/// Runs a scenario and checks it. Everything that was started is stopped, even after an error.
///
/// # Errors
/// If the run did not reach its load, or its folder cannot be checked.
pub async fn run(options: Options, progress: Arc<Progress>) -> Result<Report, RunError> {
    let mut setup = Setup::open(&options).await?;
    let mut signals = signals::listen();
    let logs = LogLimiter::start(setup.folder.file("logs"));
    let started = tokio::select! {
        started = setup.start(&options, progress.clone()) => started,
        Some(()) = signals.recv() => Err(RunError::Interrupted),
    };
    let result = match started {
        Ok(()) => drive(&mut setup, &options, progress, signals).await,
        Err(e) => Err(e),
    };
    match result {
        Ok(ending) => {
            let mut report = finish::finish(setup, ending, &options).await?;
            report.warnings.extend(logs.stop().await);
            Ok(report)
        }
        Err(e) => {
            setup.file.failure = Some(e.to_string());
            setup.close(Status::Failed).await;
            for warning in logs.stop().await {
                eprintln!("warning: {warning}");
            }
            Err(e)
        }
    }
}

/// Runs the workers, the load and the faults, until the last worker has exited.
async fn drive(
    setup: &mut Setup,
    options: &Options,
    progress: Arc<Progress>,
    mut signals: mpsc::UnboundedReceiver<()>,
) -> Result<Ending, RunError> {
    let mut scheduler = scheduler(options, setup)?;
    if options.scenario.take_turns {
        scheduler = scheduler.taking_turns();
    }
    let mut wiring = setup.core(options, scheduler, progress.clone())?;
    let handle = wiring.handle;
    if let Some(names) = options.scenario.required_faults() {
        wiring.core.require_faults(names);
    }
    if options.scenario.fail_fast {
        wiring.core.show_to(setup.observer(handle.clone())?);
    }
    let workers = setup.launcher(options, &handle).await?;
    let core = wiring.core;
    let thread = std::thread::Builder::new()
        .name("core".into())
        .spawn(move || core.run())
        .map_err(RunError::io("starting the controller's event loop"))?;
    for worker in 0..options.scenario.workers as usize {
        if let Err(e) = workers.start(worker, &handle).await {
            handle.tell(Command::Fail(e));
            break;
        }
    }
    let env = setup.env(options, workers, handle.clone());
    let nemesis = tokio::spawn(nemesis::work(env.clone(), handle.clone(), wiring.actions));
    // A scenario that expects a crash may be about what the clients do afterwards.
    let may_stop = !options.scenario.expect.contains_key(SERVERS_RUN_ON);
    let watch = tokio::spawn(watch::nodes(env.clone(), handle.clone(), may_stop));
    let leader = tokio::spawn(watch::leader(env, handle.clone()));
    let machine = tokio::spawn(machine::watch(progress, setup.processor_time.clone()));
    let interrupts = tokio::spawn(async move {
        while signals.recv().await.is_some() {
            handle.tell(Command::Interrupt);
        }
    });
    let ending = tokio::task::spawn_blocking(move || thread.join()).await;
    watch.abort();
    leader.abort();
    machine.abort();
    interrupts.abort();
    // The nemesis ends once its channel closes, and heals any remaining faults first.
    let _ = nemesis.await;
    if let Some(why) = setup.promised.refusal() {
        return Err(RunError::Unfit(why));
    }
    match ending {
        Ok(Ok(ending)) => Ok(ending),
        _ => Err(RunError::Setup(
            "the controller's event loop panicked; please report this as a bug in Fencepost".into(),
        )),
    }
}

fn scheduler(options: &Options, setup: &Setup) -> Result<Scheduler, RunError> {
    let s = &options.scenario;
    setup.possible(&s.situation_plans())?;

    match &options.replay {
        Some(path) => replay::read_schedule(path),
        None => Scheduler::new(setup.possible(&s.faults)?, options.seed, s.ttl())
            .map_err(|e| RunError::Wrong(e.to_string())),
    }
}
