//! One run, from a scenario to a verdict.
//!
//! [`run`] sets up nodes, store and workers ([`testbed`]), lets the [`core`] drive the load while
//! [`nemesis`] acts on its behalf, and then reads the final state, stops everything and judges
//! ([`finish`]). Whatever goes wrong on the way, what was recorded is kept and judged.

pub(crate) mod core;
pub(crate) mod ended;
mod env;
mod error;
pub(crate) mod events;
mod fail_fast;
mod finish;
pub(crate) mod fits;
mod launch;
mod nemesis;
mod options;
mod outline;
mod promised;
mod reach;
mod releases;
mod settings;
pub(crate) mod signals;
mod testbed;
mod watch;

use std::sync::Arc;

use fencepost_history::Status;
use fencepost_nemesis::schedule::{Scheduler, read_lines};
use tokio::sync::mpsc;

use self::core::{Command, Ending, Progress};
pub(crate) use self::error::RunError;
pub(crate) use self::options::{Options, Report};
pub(crate) use self::outline::outline;
use self::testbed::Testbed;
pub(crate) use self::testbed::clean_up;
use crate::record::LogLimiter;

/// Carries a scenario out and judges it.
///
/// # Errors
/// When the run did not get as far as its load, or its folder cannot be judged. Everything that
/// was started is stopped in any case.
pub(crate) async fn run(options: Options, progress: Arc<Progress>) -> Result<Report, RunError> {
    let mut testbed = Testbed::open(&options).await?;
    let mut signals = signals::listen();
    let logs = LogLimiter::start(testbed.folder.file("logs"));
    let started = tokio::select! {
        started = testbed.start(&options, progress.clone()) => started,
        Some(()) = signals.recv() => Err(RunError::Interrupted),
    };
    let result = match started {
        Ok(()) => drive(&mut testbed, &options, progress, signals).await,
        Err(e) => Err(e),
    };
    match result {
        Ok(ending) => {
            let mut report = finish::finish(testbed, ending, &options).await?;
            report.warnings.extend(logs.stop().await);
            Ok(report)
        }
        Err(e) => {
            testbed.file.failure = Some(e.to_string());
            testbed.close(Status::Failed).await;
            for warning in logs.stop().await {
                eprintln!("warning: {warning}");
            }
            Err(e)
        }
    }
}

/// The part between the first worker's start and the last one's end.
async fn drive(
    testbed: &mut Testbed,
    options: &Options,
    progress: Arc<Progress>,
    signals: mpsc::UnboundedReceiver<()>,
) -> Result<Ending, RunError> {
    let scheduler = scheduler(options, testbed)?;
    let mut wiring = testbed.core(options, scheduler, progress)?;
    let handle = wiring.handle;
    if options.scenario.fail_fast {
        wiring.core.show_to(testbed.observer(handle.clone())?);
    }
    let workers = testbed.launcher(options)?;
    let core = wiring.core;
    let thread = std::thread::Builder::new()
        .name("core".into())
        .spawn(move || core.run())
        .map_err(RunError::io("starting the core's thread"))?;
    for worker in 0..options.scenario.workers as usize {
        if let Err(e) = workers.start(worker, &handle).await {
            handle.tell(Command::Fail(e));
            break;
        }
    }
    let env = testbed.env(options, workers, handle.clone());
    let nemesis = tokio::spawn(nemesis::work(env.clone(), handle.clone(), wiring.actions));
    let watch = tokio::spawn(watch::nodes(env.clone(), handle.clone()));
    let leader = tokio::spawn(watch::leader(env, handle.clone()));
    let interrupts = tokio::spawn(signals::forward(signals, handle));
    let ending = tokio::task::spawn_blocking(move || thread.join()).await;
    watch.abort();
    leader.abort();
    interrupts.abort();
    // Ends by itself once no more actions can come; faults that still hold are healed there.
    let _ = nemesis.await;
    if let Some(why) = testbed.promised.refusal() {
        return Err(RunError::Unfit(why));
    }
    match ending {
        Ok(Ok(ending)) => Ok(ending),
        _ => Err(RunError::Setup(
            "the controller's core panicked; please report it".into(),
        )),
    }
}

fn scheduler(options: &Options, testbed: &Testbed) -> Result<Scheduler, RunError> {
    let s = &options.scenario;
    let Some(path) = &options.replay else {
        return Scheduler::new(testbed.possible(&s.faults)?, options.seed, s.ttl())
            .map_err(|e| RunError::Wrong(e.to_string()));
    };
    let text = std::fs::read_to_string(path).map_err(RunError::io(path.display().to_string()))?;
    let unfit = |e: &dyn std::fmt::Display| RunError::Wrong(format!("{}: {e}", path.display()));
    let lines = read_lines(&text).map_err(|e| unfit(&e))?;
    Scheduler::replay(&lines).map_err(|e| unfit(&e))
}
