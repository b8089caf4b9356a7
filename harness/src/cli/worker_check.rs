//! `fencepost worker-check`: checks that a worker follows the worker protocol.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use fencepost_checker::exit;
use fencepost_nemesis::schedule::Span;
use fencepost_reports::terminal::wrap_column;
use fencepost_secrets::out::raw;
use fencepost_suite::NO_SYSTEM;
use fencepost_systems::host::log::last_worker_lines;
use fencepost_systems::host::{Host, HostKind, HostOptions, Process, ProcessSpec, UnitId};
use fencepost_systems::scenario::longest;
use fencepost_systems::system::{Facts, System, SystemConf, Which};
use fencepost_testbed::record::{LogLimiter, RunFolder};
use fencepost_testbed::worker::Link;
use fencepost_testbed::worker::check::{self, Found, Started, Terms, Wrong};
use fencepost_testbed::{Testbed, network, programs};
use fencepost_workloads::protocol::{self, Init, StoreConf};
use serde_json::json;

use super::process::{Exit, OrFail, block_on, fail};
use super::run::parameters;
use super::show;
use crate::cli::arguments::{self, ServiceArgs, WorkerArgs};

const NO_WORKER: &str = "there is no worker to check; give its command after --";

/// The lease to request, which is longer than any step.
const TTL: Duration = Duration::from_secs(30);

/// Check that your worker follows the worker protocol
///
/// Each problem is shown with the request and the worker's response. `fencepost explain
/// worker-protocol` describes the protocol.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The lock service to start for the worker: a name from `fencepost list systems`, the path
    /// of a system file, or `none` for a lock without a server
    #[arg(long, default_value = fencepost_systems::system::DEFAULT)]
    system: String,
    #[command(flatten)]
    service: ServiceArgs,
    #[command(flatten)]
    worker: WorkerArgs,
    /// The seed that the worker gets in `init`
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How long the worker may take to respond to `init`
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = arguments::span)]
    start_timeout: Span,
    /// How long the worker may take to respond to any other request
    #[arg(long, value_name = "TIME", default_value = "10s", value_parser = arguments::span)]
    timeout: Span,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

pub(crate) fn main(args: &Args) -> Exit {
    let system = opened(args).or_fail(exit::USAGE)?;
    let users_worker = checked_worker(args, system.as_deref()).or_fail(exit::USAGE)?;
    if args.service.plan {
        let worker = args.worker.words().or_fail(exit::USAGE)?;
        fencepost_testbed::worker::launch::require_files(&users_worker).or_fail(exit::USAGE)?;
        return Ok(arguments::print_plan(
            &args.service.describe(system.as_deref(), &worker),
            args.json,
        ));
    }
    if let Some(system) = &system
        && let Err(e) = network::enter(system.running(), args.service.host(&**system))
    {
        return Err(fail(exit::HARNESS, format!("{}: {e}", args.system)));
    }
    let wrong = block_on(examine(args, system.as_deref()))?.or_fail(exit::HARNESS)?;
    Ok(ExitCode::from(u8::from(wrong > 0)))
}

fn opened(args: &Args) -> Result<Option<Box<dyn System>>, String> {
    let has_worker = !args.worker.words()?.is_empty();
    args.service.refuse_store()?;
    let params = parameters(&args.service.params)?;
    if args.system == NO_SYSTEM {
        if !has_worker {
            return Err(NO_WORKER.into());
        }
        return args.service.check(None, &params, true).map(|()| None);
    }
    let which = Which::find(&args.system, Path::new("")).map_err(|e| e.to_string())?;
    if !has_worker && !which.has_worker() {
        return Err(NO_WORKER.into());
    }
    let system = which.open(params.clone()).map_err(|e| e.to_string())?;
    args.service
        .check(Some((&which, &*system)), &params, true)?;
    Ok(Some(system))
}

/// Validates and returns the worker of the command line, or else that of the system file.
fn checked_worker(args: &Args, system: Option<&dyn System>) -> Result<Vec<String>, String> {
    let which = system.map(|_| Which::find(&args.system, Path::new("")));
    let which = which.transpose().map_err(|e| e.to_string())?;
    let params = parameters(&args.service.params)?;
    let words = programs::users_worker(&args.worker.words()?, which.as_ref(), &params)
        .map_err(|e| e.to_string())?;

    let host = system.map_or(HostKind::Local, |system| args.service.host(system));
    programs::check_worker(&words, system, host).map_err(|e| e.to_string())?;
    Ok(words)
}

/// Starts the service and the store, checks the worker, and stops everything. Returns the number of
/// failed steps.
async fn examine(args: &Args, system: Option<&dyn System>) -> Result<usize, String> {
    let dir =
        tempfile::tempdir().map_err(|e| format!("cannot create a folder for the logs: {e}"))?;
    let folder = RunFolder::at(&dir.path().join("run")).map_err(|e| e.to_string())?;
    let options = HostOptions {
        run_id: fencepost_testbed::new_run_id(),
        run_dir: folder.dir.clone(),
        running: system.and_then(System::running),
        image: args.service.image.clone(),
        ..HostOptions::default()
    };
    let host = system.map_or(HostKind::Local, |system| args.service.host(system));
    let testbed = Testbed::open(host, options).await;
    let mut testbed = testbed.map_err(|e| e.to_string())?;
    let logs = LogLimiter::start(folder.file("logs"));
    let wrong = with_service(args, system, &mut testbed, &folder).await;
    let stopped = testbed.host.stop().await.map_err(|e| e.to_string());
    for warning in logs.stop().await {
        eprintln!("warning: {warning}");
    }
    wrong.and_then(|wrong| stopped.map(|()| wrong))
}

async fn start_servers(
    args: &Args,
    system: &dyn System,
    testbed: &mut Testbed,
) -> Result<(), String> {
    (testbed.start_servers(system).await).map_err(|e| e.to_string())?;
    let version = &testbed.service.version;
    if !args.json {
        let verb = if system.running().is_some() {
            "Connected to"
        } else {
            "Started"
        };
        let service = format!("{} {version}", args.system);
        println!("{verb} {} for the worker.", service.trim_end());
    }
    Ok(())
}

/// The worker of the command line, or else that of the system file.
fn worker_command(
    args: &Args,
    system: Option<&dyn System>,
    folder: &RunFolder,
) -> Result<Vec<String>, String> {
    let Some(system) = system.filter(|_| !args.worker.is_given()) else {
        return args.worker.words();
    };
    let line = system
        .worker(&folder.file("worker"))
        .map_err(|e| format!("cannot write the system's worker: {e}"))?;
    programs::worker(line.as_deref()).map_err(|e| e.to_string())
}

async fn with_service(
    args: &Args,
    system: Option<&dyn System>,
    testbed: &mut Testbed,
    folder: &RunFolder,
) -> Result<usize, String> {
    if let Some(system) = system {
        start_servers(args, system, testbed).await?;
    }
    let (host, store_log) = (&testbed.host, folder.file("store.jsonl"));
    let store = testbed.start_store(&store_log, Vec::new()).await;
    let (_witness, store) = store.map_err(|e| e.to_string())?;
    let mut terms = terms(args, system, &**host, store, store_log)?;
    let mut report = Report {
        json: args.json,
        folder,
        steps: Vec::new(),
        started: 0,
        wrong: 0,
        skipped: 0,
    };
    let words = worker_command(args, system, folder)?;
    let words = programs::launched(&words, &mut terms.init.system, &folder.dir);
    let words = words.map_err(|e| e.to_string())?;
    let started = std::cell::Cell::new(0);
    let runtime = tokio::runtime::Handle::current();
    let mut start = |worker: usize| {
        started.set(worker);
        let spec = ProcessSpec::of(UnitId::Worker(worker), &words);
        let process = tokio::task::block_in_place(|| runtime.block_on(host.start_process(spec)));
        let Process {
            stdin,
            stdout,
            exit,
            ..
        } = process.map_err(|e| e.to_string())?;
        let log = folder.log(&format!("worker-{worker}"));
        let link = Link::of_pipes(stdin, stdout).and_then(|link| link.logging_to(&log));
        let link = link.map_err(|e| format!("worker:{worker}: {e}"))?;
        Ok(Started { link, exit })
    };
    let reached_service = check::check(&terms, &mut start, &mut |name, found| {
        report.started = started.get();
        report.tell(name, found);
    })?;
    if !reached_service && !args.json {
        let hint = format!(
            "The worker could not acquire a lock on {}, so the other steps were not run. If no error above explains \
             that, the worker may be written for another service. Name that one with `--system NAME`.",
            args.system
        );
        println!();
        show::wrapped("", &hint);
    }
    Ok(report.end())
}

fn terms(
    args: &Args,
    system: Option<&dyn System>,
    host: &dyn Host,
    store: StoreConf,
    store_log: PathBuf,
) -> Result<Terms, String> {
    let facts = system.map_or(Facts::leased(NO_SYSTEM), System::facts);
    let system = match system {
        Some(system) => system.client(host.site()),
        None => SystemConf {
            name: NO_SYSTEM.into(),
            endpoints: Vec::new(),
            params: parameters(&args.service.params)?,
        },
    };
    let init = Init {
        protocol: protocol::VERSION,
        worker: 0,
        clients: 2,
        seed: args.seed,
        system,
        store,
        // A worker may need the lease to make its client, before it can promise that it has one.
        ttl_ms: Some(TTL.as_millis() as u64),
        timeout_ms: 2_000,
    };
    Ok(Terms {
        can_wait: true,
        init,
        facts,
        ttl_ms: TTL.as_millis() as u64,
        store_log,
        start_timeout: longest(&args.start_timeout, TTL),
        timeout: longest(&args.timeout, TTL),
    })
}

/// Prints the result of each step as it finishes.
struct Report<'a> {
    json: bool,
    folder: &'a RunFolder,
    steps: Vec<serde_json::Value>,
    /// The index of the worker that was started last.
    started: usize,
    wrong: usize,
    skipped: usize,
}

impl Report<'_> {
    fn tell(&mut self, name: &str, found: &Found) {
        let (word, text) = match found {
            Found::Right(text) => ("ok", text),
            Found::Skipped(text) => ("skipped", text),
            Found::Wrong(wrong) => ("WRONG", &wrong.why),
        };
        self.wrong += usize::from(word == "WRONG");
        self.skipped += usize::from(word == "skipped");
        let mut step = json!({"step": name, "found": word.to_lowercase(), "text": text});
        if !self.json {
            println!(
                "{}",
                wrap_column(&format!("{word:<8} {name:<18} "), text).join("\n")
            );
        }
        if let Found::Wrong(wrong) = found {
            for (what, text) in self.evidence(wrong) {
                step[what] = text.as_str().into();
                if !self.json {
                    let label = match what {
                        "asked" => "request",
                        "answered" => "response",
                        other => other,
                    };
                    println!("{:<8} {label:<18} {text}", "");
                }
            }
        }
        self.steps.push(step);
    }

    fn evidence(&self, wrong: &Wrong) -> Vec<(&'static str, String)> {
        let log = self.folder.log(&format!("worker-{}", self.started));
        let last = last_worker_lines(&log).join(" | ");
        let said = [
            ("asked", wrong.asked.clone()),
            ("answered", wrong.answered.clone()),
            ("standard error", Some(last).filter(|l| !l.is_empty())),
        ];
        said.into_iter()
            .filter_map(|(what, text)| Some((what, text?)))
            .collect()
    }

    fn end(self) -> usize {
        let (all, skipped, wrong) = (self.steps.len(), self.skipped, self.wrong);
        if self.json {
            raw(json!({"steps": self.steps, "wrong": wrong}));
        } else {
            let right = all - skipped - wrong;
            let result = if wrong == 0 { "PASS" } else { "FAIL" };
            println!("{result}  {right} ok, {skipped} skipped, {wrong} wrong");
        }
        wrong
    }
}
