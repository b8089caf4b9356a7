//! `fencepost run`: runs one scenario, checks its history and writes a report.

mod faults;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use fencepost_checker::exit;
use fencepost_run::Options;
use fencepost_run::core::Progress;
use fencepost_secrets::out::raw;
use fencepost_suite::known_file;
use fencepost_systems::host::Running;
use fencepost_systems::scenario::generate::FaultList;
use fencepost_systems::scenario::{self, HostKind, Scenario};
use fencepost_systems::system::{self, Params, Which};
use fencepost_testbed::worker::launch;
use fencepost_testbed::{RunError, network};
use fencepost_workloads::{locks, stores};
use serde_json::{Number, Value};

use super::process::{block_on, fail, parse};
use super::{progress, show};
use crate::cli::arguments::{self, ServiceArgs, WorkerArgs};
use crate::hunt::to_toml;

/// Run a lock service under faults, and check its history
///
/// Name a scenario, or list the faults:
///
///   fencepost run --system etcd --faults partition,pause,clock,failover --rate 200
#[derive(clap::Args)]
#[command(group = clap::ArgGroup::new("what").required(true).args(["scenario", "faults"]))]
pub(crate) struct Args {
    /// A built-in scenario (see `fencepost list scenarios`), or the path of a scenario file
    scenario: Option<String>,
    /// Generate the scenario from these faults, separated by commas: partition, pause, clock,
    /// failover, kill, packets and power-cut, or `all` or `none`. With `client-`, as in
    /// client-pause, a fault spares the servers (see `fencepost explain running-under-faults`)
    #[arg(long, value_name = "LIST")]
    faults: Option<FaultList>,
    /// Make Fencepost's store ignore fencing tokens, and fail if that does harm
    #[arg(long)]
    unfenced: bool,
    /// The lock service to test, instead of the scenario's: a name from `fencepost list systems`,
    /// or the path of a system file
    #[arg(long)]
    system: Option<String>,
    #[command(flatten)]
    service: ServiceArgs,
    #[command(flatten)]
    worker: WorkerArgs,
    /// The seed for the load and the faults [default: random]
    #[arg(long)]
    seed: Option<u64>,
    /// The results folder [default: a new folder in runs/]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Replay a recorded schedule.jsonl instead of the scenario's faults
    #[arg(long, value_name = "FILE")]
    replay: Option<PathBuf>,
    /// Lock cycles per second, instead of the scenario's rate [default with --faults: 100]
    #[arg(long, allow_negative_numbers = true)]
    rate: Option<f64>,
    /// Treat the rate as an upper limit, so that a lower one is no gap
    #[arg(long)]
    best_effort: bool,
    /// How long the load runs, such as 30s, instead of the scenario's duration [default with
    /// --faults: 60s]
    #[arg(long, value_parser = arguments::span)]
    duration: Option<fencepost_nemesis::schedule::Span>,
    /// Stop at the first proven violation that the scenario does not allow
    #[arg(long)]
    fail_fast: bool,
    /// A file from `fencepost accept`, whose findings and gaps do not fail the run
    #[arg(long, value_name = "FILE")]
    known: Option<PathBuf>,
    /// Fail if a known finding no longer occurs
    #[arg(long, requires = "known")]
    strict_known: bool,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
    /// Also print the result of every check and the latencies
    #[arg(long, conflicts_with = "json")]
    verbose: bool,
}

pub(crate) fn main(args: Args) -> ExitCode {
    let (json, plan, verbose) = (args.json, args.service.plan, args.verbose);
    let options = match options(args) {
        Ok(o) => o,
        Err(e) => return refuse(&e, json),
    };
    if plan {
        return print_plan(&options, json).unwrap_or_else(|e| refuse(&e, json));
    }
    let s = &options.scenario;
    let system = s.system.open(s.params.clone()).ok();
    let servers = system
        .as_deref()
        .and_then(|system| system::provenance(system, s.host, options.image.as_deref()));
    if let Some(servers) = servers.filter(|_| !json && matches!(s.system, Which::Described(_))) {
        show::wrapped("Servers: ", &servers);
    }
    if let Err(e) = network::enter(system.and_then(|system| system.running()), s.host) {
        return fail(exit::HARNESS, format!("{}: {e}", s.system));
    }
    let progress = Arc::new(Progress::default());
    let result = block_on(async {
        let bar = progress::start(&options.scenario, progress.clone(), json);
        let result = fencepost_run::run(options, progress).await;
        bar.stop().await;
        result
    });
    match result {
        Err(code) => code,
        Ok(Err(e)) => refuse(&e, json),
        Ok(Ok(report)) => {
            if json {
                show::json(&report)
            } else {
                show::run(&report, verbose)
            }
            ExitCode::from(report.exit_code)
        }
    }
}

fn print_plan(options: &Options, json: bool) -> Result<ExitCode, RunError> {
    let outline = fencepost_run::outline(options)?;
    require_worker(options)?;

    if json {
        raw(serde_json::json!(outline));
    } else {
        println!("{outline}");
    }
    Ok(ExitCode::SUCCESS)
}

/// Refuses a plan whose worker does not exist. On a swarm, it runs on other machines.
fn require_worker(options: &Options) -> Result<(), RunError> {
    if options.scenario.host == HostKind::Swarm {
        return Ok(());
    }
    launch::require_files(&options.users_worker()?).map_err(RunError::Wrong)
}

fn refuse(e: &RunError, json: bool) -> ExitCode {
    if json && e.is_unfit() {
        raw(serde_json::json!({ "not_applicable": e.to_string() }));
    }
    fail(e.exit_code(), e)
}

impl Args {
    /// The command that repeats the run.
    fn repeat_command(&self, seed: u64, worker: Option<String>) -> Vec<String> {
        let mut command = vec!["fencepost".to_owned(), "run".into()];
        command.extend(self.scenario.clone());
        let mut repeat = |flag: &str, value: Option<String>| {
            if let Some(value) = value {
                command.extend([flag.to_owned(), value]);
            }
        };
        repeat("--faults", self.faults.as_ref().map(ToString::to_string));
        repeat("--system", self.system.clone());
        repeat("--store", self.service.store.clone());
        repeat("--on", self.service.on().map(|host| host.to_string()));
        repeat("--rate", self.rate.map(|rate| rate.to_string()));
        repeat(
            "--duration",
            self.duration.as_ref().map(ToString::to_string),
        );
        for param in &self.service.params {
            repeat("--param", Some(param.clone()));
        }
        repeat("--worker", worker);
        repeat("--image", self.service.image.clone());
        repeat(
            "--replay",
            self.replay.as_ref().map(|path| path.display().to_string()),
        );
        repeat(
            "--known",
            self.known.as_ref().map(|path| path.display().to_string()),
        );
        repeat("--seed", Some(seed.to_string()));
        command.extend(self.best_effort.then(|| "--best-effort".into()));
        command.extend(self.unfenced.then(|| "--unfenced".into()));
        command.extend(self.fail_fast.then(|| "--fail-fast".into()));
        command.extend(self.strict_known.then(|| "--strict-known".into()));
        fencepost_secrets::passwords::refer_in_words(&command)
    }

    /// Applies the command line's overrides to the scenario, and validates the result. Returns
    /// notes on what the scenario has lost.
    fn apply(&self, s: &mut Scenario) -> Result<Vec<String>, String> {
        let mut notes = Vec::new();
        if let Some(other) = self.system.as_ref().filter(|name| *name != s.system.name()) {
            let other = Which::find(other, Path::new("")).map_err(|e| e.to_string())?;
            notes.extend(replace_system(s, other));
        }
        s.host = self.service.on().unwrap_or(s.host);
        if let Some(rate) = self.rate {
            (s.load.rate, s.load.best_effort) = (rate, false);
        }
        s.load.best_effort |= self.best_effort;
        if let Some(duration) = &self.duration {
            s.load.duration = duration.clone();
        }
        s.params.extend(parameters(&self.service.params)?);
        let system = s.system.open(s.params.clone()).ok();
        // Without a worker of the user's, an unknown parameter is refused later.
        if let Some(system) = &system
            && (self.worker.is_given() || s.system.has_worker())
        {
            super::arguments::refuse_misspellings(&s.params, &s.system, &**system)?;
        }
        let prefers_docker = system.is_some_and(|system| system.prefers_docker())
            || self.service.store_prefers_docker();
        if self.service.on().is_none() && s.host == HostKind::Local && prefers_docker {
            s.host = HostKind::Docker;
        }
        s.store.system = self.service.store()?.or(s.store.system.take());
        s.store.own &= !self.unfenced;
        s.store.fenced &= !self.unfenced;
        s.fail_fast |= self.fail_fast;
        valid(s, self.worker.is_given())?;
        Ok(notes)
    }
}

/// Reads or generates the scenario, and adapts it to the command line.
fn options(args: Args) -> Result<Options, RunError> {
    let name = args.scenario.clone().unwrap_or_default();
    let mut s = match &args.faults {
        Some(list) => list.defaults(),
        None => scenario::find(&name).map_err(|e| RunError::Wrong(e.to_string()))?,
    };
    let worker = args.worker.line().map_err(RunError::Wrong)?;
    let seed = args.seed.unwrap_or_else(|| rand::random::<u32>().into());
    let notes = args.apply(&mut s).map_err(RunError::Wrong)?;
    suit(&mut s);
    let known = known_file::of_options(args.known.as_deref(), args.strict_known)
        .map_err(RunError::Wrong)?;
    // A run that stopped at a known finding would pass without having tested the rest.
    if s.fail_fast && !known.entries.is_empty() {
        s.fail_fast = false;
        eprintln!("note: the run does not stop at its first violation, which may be a known one");
    }
    let mut generated = None;
    if let Some(list) = &args.faults {
        s = faults::scenario(s, list, args.worker.is_given(), seed)?;
        generated = Some(to_toml(&s).map_err(RunError::Wrong)?);
    }
    Ok(Options {
        scenario: s,
        generated,
        seed,
        command: args.repeat_command(seed, worker.clone()),
        out: args.out,
        worker,
        image: args.service.image,
        replay: args.replay,
        notes,
        known,
    })
}

/// Moves a scenario to another system, and returns a note on the parameters that cannot follow.
fn replace_system(s: &mut Scenario, other: Which) -> Option<String> {
    if other.is_same(&s.system) {
        return None;
    }

    // A parameter of a built-in system means nothing to a system file, even if it has the name.
    let is_in_both_files = |name: &str| match (&s.system, &other) {
        (Which::Described(_), Which::Described(file)) => file.params.contains_key(name),
        _ => false,
    };
    let (kept, dropped): (Params, Params) =
        (s.params.clone().into_iter()).partition(|(name, _)| {
            system::is_of_disk(name) || locks::is_system_independent(name) || is_in_both_files(name)
        });

    let names = Vec::from_iter(dropped.keys().map(String::as_str)).join(", ");
    let note = format!(
        "these parameters of the scenario are for {}, so they are not set on {other}: {names}",
        s.system
    );
    (s.params, s.system) = (kept, other);
    (!dropped.is_empty()).then_some(note)
}

/// Adapts a scenario to its system. If the servers already run, the scenario moves to their host.
/// An invalid system is reported when the run starts.
fn suit(s: &mut Scenario) {
    let Ok(system) = s.system.open(s.params.clone()) else {
        return;
    };
    match system.running() {
        Some(Running::Containers(_)) => s.host = HostKind::Docker,
        Some(Running::Endpoints(_)) => s.host = HostKind::Local,
        None => {}
    }
    if let Some(recovery) = system.recovery() {
        s.allow_recovery(recovery);
    }
}

/// Whether `fencepost run` would refuse this command line because its system or this machine does
/// not support one of its `--faults`.
pub(crate) fn has_impossible_fault(command: &[String]) -> bool {
    parse(command).is_ok_and(|args| matches!(options(args), Err(RunError::Unfit(_))))
}

/// Validates a command line that begins with `run`, without running anything.
///
/// # Errors
/// The error that `fencepost run` would print.
pub(crate) fn check(command: &[String]) -> Result<(), String> {
    let options = options(parse(command)?).map_err(|e| e.to_string())?;
    let s = &options.scenario;
    stores::find(&s.store.kind).map_err(|e| e.to_string())?;
    let system = s.system.open(s.params.clone()).map_err(|e| e.to_string())?;
    options.check_worker(&*system).map_err(|e| e.to_string())?;
    // A batch skips a scenario that does not fit running servers, such as one with `disk`.
    if system.running().is_some() {
        return Ok(());
    }
    options.check_settings(&*system).map_err(|e| e.to_string())
}

fn valid(s: &Scenario, has_worker: bool) -> Result<(), String> {
    if !has_worker {
        s.system.require_client()?;
    }
    scenario::validate(s).map_err(|what| format!("{}: {what}", s.name))
}

/// Parameters that are text even if they look like a number.
const TEXT_PARAMETERS: [&str; 2] = ["release", "password"];

/// Parses `--param`. A value is JSON if it parses as JSON, and otherwise text. A number that would
/// lose its spelling, such as `1.10` or `1e5`, is text too.
pub(super) fn parameters(said: &[String]) -> Result<Params, String> {
    let one = |param: &String| {
        let (name, value) = param
            .split_once('=')
            .ok_or_else(|| format!("--param {param}: write it as name=value"))?;
        let is_text = |n: &Number| n.to_string() != value || TEXT_PARAMETERS.contains(&name);
        let value = match serde_json::from_str(value) {
            Ok(Value::Number(number)) if is_text(&number) => value.into(),
            Ok(json) => json,
            Err(_) => value.into(),
        };
        Ok((name.to_owned(), value))
    };
    said.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        args: Args,
    }

    fn read(line: &str) -> Result<Options, String> {
        options(Line::parse_from(["run"].into_iter().chain(line.split(' '))).args)
            .map_err(|e| e.to_string())
    }

    #[test]
    fn the_command_line_overrides_the_scenario_and_can_be_repeated() {
        let o = read(
            "kleppmann-pause --system redis --on docker --rate 20 --param aof=always --param n=3 --seed 9 --fail-fast",
        );
        let o = o.unwrap();
        assert!(o.scenario.fail_fast);
        assert_eq!(
            (o.scenario.system.name(), o.scenario.host, o.seed),
            ("redis", HostKind::Docker, 9)
        );
        assert_eq!(o.scenario.params["n"], 3);
        assert_eq!(o.scenario.params["aof"], "always");
        let again = read(&o.command[2..].join(" ")).unwrap();
        assert_eq!(again.scenario, o.scenario);
        assert_eq!(again.command, o.command);
    }

    #[test]
    fn another_system_has_the_scenarios_disk_and_nothing_else() {
        let other = read("disk-full --system etcd").unwrap().scenario.params;
        let own = read("disk-full").unwrap().scenario.params;
        assert_eq!((other.len(), &other["disk_mb"]), (1, &own["disk_mb"]));
        assert!(own.len() > 1);
    }

    #[test]
    fn another_system_keeps_the_parameters_of_the_worker() {
        let params = |line| read(line).unwrap().scenario.params;
        assert_eq!(
            params("single-writer-log --system redis")["deadline_check"],
            false
        );
        assert!(params("delayed-unlock --system etcd").is_empty());
    }

    #[test]
    fn a_scenario_keeps_its_parameters_on_its_own_system_file() {
        let dir = tempfile::tempdir().unwrap();
        let system = "like = 'redis'\nargs = ['--{flaw}']\nparams.flaw = 'none'";
        std::fs::write(dir.path().join("mine.toml"), system).unwrap();
        let scenario = "system = 'mine.toml'\nparams = { flaw = 'late', aof = 'always' }";
        std::fs::write(dir.path().join("s.toml"), scenario).unwrap();
        let dir = dir.path().display();

        let own = read(&format!("{dir}/s.toml --system {dir}/./mine.toml")).unwrap();
        let other = read(&format!("{dir}/s.toml --system etcd")).unwrap();

        assert_eq!((own.scenario.params.len(), own.notes.len()), (2, 0));
        assert!(other.notes[0].ends_with("aof, flaw"), "{:?}", other.notes);
    }

    #[test]
    fn only_a_rate_that_the_user_gave_is_required() {
        let is_required = |line| !read(line).unwrap().scenario.load.best_effort;

        assert!(is_required("healthy --rate 5"));
        assert!(!is_required("healthy"));
        assert!(!is_required("healthy --rate 5 --best-effort"));
    }

    #[test]
    fn a_value_out_of_range_is_refused() {
        let e = read("kleppmann-pause --rate -1").err().unwrap_or_default();
        assert!(e.contains("load.rate"), "{e}");
        assert!(
            read("kleppmann-pause --param x")
                .err()
                .unwrap()
                .contains("name=value")
        );
    }
}
