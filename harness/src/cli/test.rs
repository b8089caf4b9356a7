//! `fencepost test`: finds bugs in a lock client or an application by disturbing each of its
//! requests, or in a lock service by faulting its servers.

mod app;
mod runs;
mod schedule;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use fencepost_checker::exit;
use fencepost_history::units;
use fencepost_reports::row;
use fencepost_reports::row::{Planned, PlannedApp};
use fencepost_reports::suite::{self as pages, CaseStatus, GapCause, Results};
use fencepost_secrets::out::raw;
use fencepost_secrets::passwords;
use fencepost_suite::{CommandError, NO_SYSTEM, Options, Selection, check_command, known_file};
use fencepost_systems::host::{HostKind, Site};
use fencepost_systems::outputs;
use fencepost_systems::system::{Params, System, SystemError, Which};
use fencepost_testbed::store_service::NO_OWN_STORE;
use fencepost_testbed::worker::launch;
use fencepost_testbed::{RunError, StoreService, network, programs};
use indicatif::{ProgressBar, ProgressStyle};

use self::app::Refusal;
use super::app::{AppArgs, first_given};
use super::process::{OrFail, block_on, block_on_one_thread, fail, parse};
use super::run::parameters;
use super::show;
use crate::batch::runs_as_cases;
use crate::cli::arguments::{self, ServiceArgs, WorkerArgs};

/// The shortest and the longest lease that --ttl accepts.
const LEASES: std::ops::RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(600);

/// Find bugs in a program, a lock, a fenced write or a service
///
/// The worker runs behind a proxy that delays, drops or interrupts every request of acquire, renew
/// and release, while two rivals compete for the lock. The client is then used again, to expose
/// what that left behind. The exit code is 0 if all cases pass and 1 for a finding.
///
/// With --app, no worker is needed. Copies of your unchanged program run at the same time and under
/// faults, and must leave the same data and make the same calls as when they run in a row.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The lock service: a name from `fencepost list systems`, the path of a system file, or
    /// `none` for a lock without a server
    #[arg(long)]
    system: String,
    /// Test the lock service instead of the client: keep locks in every state while its servers
    /// are partitioned, paused, killed and restarted
    #[arg(long)]
    servers: bool,
    /// After the usual cases, search with random ones until the test has taken this long, such as
    /// 30m
    #[arg(long, value_name = "TIME", conflicts_with_all = ["case", "list_cases"], value_parser = arguments::time)]
    budget: Option<Duration>,
    /// Choose the order of the cases, the cases of a search, and with --servers the crash points
    /// and the clients' sequences [default: 0]
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    #[command(flatten)]
    service: ServiceArgs,
    #[command(flatten)]
    worker: WorkerArgs,
    /// Test a command that holds the lock {lock} while it runs {hold}, instead of a worker; it can
    /// also use {addr}, {addrs}, {host}, {port}, {ttl}, {ttl_ms} and {dir}
    #[arg(long = "command", value_name = "COMMAND", conflicts_with_all = ["worker", "command"])]
    command_lock: Option<String>,
    /// The lease to request [default: 1s, or the shortest that the service grants]
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    ttl: Option<Duration>,
    /// Run only these cases, such as release/2/delay-past-lease or 'renew/*'; may be repeated
    #[arg(long, value_name = "NAME", num_args = 1.., value_delimiter = ',')]
    case: Vec<String>,
    /// Run each case of --case this many times, alone, and report how often it fails
    #[arg(long, value_name = "N", requires = "case", value_parser = arguments::count::<u32, 1000>)]
    repeat: Option<u32>,
    /// Print the cases of this lock, and run only those that record its requests
    #[arg(long, conflicts_with_all = ["repeat", "out", "plan"])]
    list_cases: bool,
    /// A file from `fencepost accept`, whose findings do not fail the test
    #[arg(long, value_name = "FILE")]
    known: Option<PathBuf>,
    /// Fail if a known finding no longer occurs
    #[arg(long, requires = "known")]
    strict_known: bool,
    /// Also combine steps and disturbances, then kill, partition and skew the clocks of the
    /// servers; with --servers, add second faults and membership changes
    #[arg(long, conflicts_with = "case")]
    thorough: bool,
    /// Leave out the runs under faults that --servers and --thorough add to the cases
    #[arg(long)]
    cases_only: bool,
    /// The most cases that run at once; each needs one process of the worker [default: usually 48,
    /// or fewer if processor time or memory is short]
    #[arg(long, value_name = "N", value_parser = arguments::jobs)]
    jobs: Option<NonZeroUsize>,
    /// Stop at the first finding
    #[arg(long)]
    fail_fast: bool,
    /// How long the worker may take to respond to `init`; with --app, how long the program may
    /// stay busy, if that is more than 2min
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = arguments::time)]
    start_timeout: Duration,
    /// An empty folder for the results [default: a new folder in runs/]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Also list the cases that do not apply to this lock
    #[arg(long, conflicts_with = "json")]
    verbose: bool,
    /// Print test.json instead of text
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    application: AppArgs,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let (options, system) = match options(args) {
        Ok(opened) => opened,
        Err(e) => return fail(exit::USAGE, e),
    };
    if options.app.is_some()
        && let Err(e) = check_command(&options.worker)
    {
        return fail(exit::USAGE, e);
    }
    if let Some(Err(e)) = args.out.as_deref().map(fencepost_suite::check_empty) {
        let e = RunError::from(e);
        return fail(e.exit_code(), e);
    }

    let subject = runs::Subject {
        name: &args.system,
        has_selection: !args.case.is_empty(),
        service: &args.service,
        options: &options,
        system: system.as_deref(),
    };
    let runs = match subject.runs() {
        Ok(runs) => runs,
        Err(e) => return fail(exit::INTERNAL, e),
    };
    if args.service.plan {
        return print_plan(args, system.as_deref(), &options);
    }

    let known = options.known.clone();
    let tested = if runs.is_empty() || args.cases_only {
        run_cases(args, options, system, &runs)
    } else {
        schedule::run(&options, runs, &|| progress_bar(args.json))
    };
    match tested {
        Err(code) => code,
        Ok((_, results)) if args.list_cases => list_cases(&results, args.json),
        Ok((dir, results)) => {
            let mut results = passwords::masked(results);
            known.apply(&mut results);
            if args.verbose {
                for line in pages::not_applicable(&results) {
                    println!("{line}");
                }
            }
            conclude(&dir, &results, args.json)
        }
    }
}

/// Runs the cases in this process, and returns their folder and results. Each of `left_out` is a
/// gap, unless the folder has its result.
fn run_cases(
    args: &Args,
    mut options: Options,
    system: Option<Box<dyn System>>,
    left_out: &[runs::Run],
) -> Result<(PathBuf, Results), ExitCode> {
    // A lock without a server may use any service of this machine, so it keeps the machine's
    // network.
    if let Some(settings) = &options.app {
        app::enter_network(settings, options.host).or_fail(exit::HARNESS)?;
    } else if let Some(system) = &system
        && let Err(e) = network::enter(system.running(), options.host)
    {
        return Err(fail(exit::HARNESS, format!("{}: {e}", args.system)));
    }

    let scratch = args.list_cases.then(tempfile::tempdir).and_then(Result::ok);
    options.out = (scratch.as_ref().map(|dir| dir.path().into())).or(options.out);
    let bar = progress_bar(args.json);
    let system = system.map(Arc::<dyn System>::from);
    let testing = fencepost_suite::run(options, system.as_ref(), &bar);
    let tested = if args.application.app {
        block_on_one_thread(testing)
    } else {
        block_on(testing)
    };
    bar.finish_and_clear();
    let (dir, mut results) = tested?.map_err(|e| fail(e.exit_code(), e))?;

    if args.thorough && !args.servers {
        results.command.insert(2, "--thorough".into());
    }
    if args.cases_only {
        results.command.insert(2, schedule::CASES_ONLY.into());
    }
    for run in left_out {
        let case = results
            .cases
            .push_mut(runs_as_cases::planned_case(&run.planned));
        (case.status, case.gap_cause) = (CaseStatus::NotApplicable, Some(GapCause::Setup));
        case.reason = format!("{} leaves out the runs", schedule::CASES_ONLY);
    }
    let results = runs_as_cases::add(&dir, results).or_fail(exit::HARNESS)?;
    Ok((dir, results))
}

fn print_plan(args: &Args, system: Option<&dyn System>, options: &Options) -> ExitCode {
    if let Some(settings) = &options.app {
        let mut lines = args.service.describe(system, &[]);
        lines.extend(app::describe(settings, &options.worker));
        return arguments::print_plan(&lines, args.json);
    }
    if let Err(e) = users_worker(options).and_then(|words| launch::require_files(&words)) {
        return fail(exit::USAGE, e);
    }

    let mut lines = args.service.describe(system, &options.worker);
    let subject = if args.servers { "servers" } else { "client" };
    let extent = if args.thorough { ", thoroughly" } else { "" };
    lines.push(format!("Tests: the {subject}{extent}"));
    lines.push(
        "Cases: they depend on the lock, so --list-cases starts it to name and check them".into(),
    );
    arguments::print_plan(&lines, args.json)
}

fn list_cases(results: &Results, json: bool) -> ExitCode {
    let cases = results.cases.iter();
    let mut cases: Vec<_> = cases
        .filter(|case| {
            case.status != CaseStatus::NotApplicable && case.id != fencepost_suite::SURVEY
        })
        .collect();
    cases.sort_by_key(|case| &case.id);
    if json {
        let entries = cases
            .iter()
            .map(|c| serde_json::json!({"id": c.id, "description": c.description}));
        raw(serde_json::Value::Array(entries.collect()));
    }
    for case in cases.iter().filter(|_| !json) {
        println!("{}", case.id);
        show::wrapped("    ", &case.description);
    }
    for case in results
        .cases
        .iter()
        .filter(|case| case.folder.is_some() && case.status != CaseStatus::Passed)
    {
        eprintln!(
            "warning: {} did not pass, so the cases that disturb its requests may be missing",
            case.id
        );
    }
    ExitCode::from(if results.interrupted {
        exit::INTERRUPTED
    } else {
        exit::OK
    })
}

/// Implements `fencepost check` for the folder of a test. `recover` repeats the checks of its
/// cases.
pub(super) fn check_again(
    dir: &Path,
    json: bool,
    recover: impl FnOnce() -> Result<Results, String>,
) -> ExitCode {
    if let Err(e) = outputs::check_files(dir, &outputs::REPORTS) {
        return fail(exit::USAGE, e);
    }
    match recover().and_then(|results| runs_as_cases::add(dir, results)) {
        Ok(results) => conclude(dir, &results, json),
        Err(e) => fail(exit::MALFORMED, e),
    }
}

/// Validates a run of a batch, which is either a test or a scenario.
///
/// # Errors
/// The message that its command would print.
pub(super) fn check_planned(planned: &Planned) -> Result<(), String> {
    if planned.test.is_some() {
        options(&parse(&planned.command())?).map(drop)
    } else {
        super::run::check(&planned.command())
    }
}

fn conclude(dir: &Path, results: &Results, json: bool) -> ExitCode {
    let written = pages::write(dir, results);
    if json {
        raw(serde_json::json!(results));
    } else {
        println!("{}", pages::text(dir, results));
    }
    match written {
        Ok(()) if json => {}
        Ok(()) => println!("Report: {}", show::near(&dir.join("report.html"))),
        Err(e) => {
            return fail(
                row::first([results.exit_code(), exit::HARNESS].into_iter()),
                e,
            );
        }
    }
    ExitCode::from(results.exit_code())
}

/// The worker's command line, preceded by its environment assignments.
fn worker(args: &Args) -> Result<Vec<String>, String> {
    let words = match args.command_lock.as_deref().map(shlex::split) {
        None => return args.worker.words(),
        Some(None) => return Err("--command has an unclosed quote".into()),
        Some(Some(words)) if launch::is_command_lock(&words) => words,
        Some(_) => return Err(
            "--command must run {hold} while it holds the lock, as in 'flock {dir}/{lock} {hold}'"
                .into(),
        ),
    };
    Ok([args.worker.env.clone(), words].concat())
}

/// Opens a system. If `servers` is set, the defaults for `--servers` are first added to `params`.
fn open(which: &Which, params: &mut Params, servers: bool) -> Result<Box<dyn System>, String> {
    let open = |params: &Params| {
        which.open(params.clone()).map_err(|e| match e {
            SystemError::Unknown { .. } => {
                format!("{e}, or {NO_SYSTEM} for a lock without a server")
            }
            _ => e.to_string(),
        })
    };
    if servers {
        for (name, value) in open(params)?.server_test_params() {
            params.entry(name).or_insert(value);
        }
    }
    open(params)
}

/// The flags that select the lock or the application, for the command that repeats a case.
fn flags(args: &Args, application: Option<&PlannedApp>) -> Vec<String> {
    let ttl = args
        .ttl
        .map(|ttl| humantime::format_duration(ttl).to_string().replace(' ', ""));
    let on = args.service.on().map(|host| host.to_string());
    let given = [
        ("--system", Some(&args.system)),
        ("--store", args.service.store.as_ref()),
        ("--on", on.as_ref()),
        ("--image", args.service.image.as_ref()),
        ("--ttl", ttl.as_ref()),
    ];
    let given = given.into_iter().chain(
        args.service
            .params
            .iter()
            .map(|param| ("--param", Some(param))),
    );
    let flags = given.filter_map(|(flag, value)| Some([flag.to_owned(), value?.clone()]));
    let servers = args.servers.then(|| "--servers".to_owned());

    let mut words = Vec::from_iter(servers.into_iter().chain(flags.flatten()));
    words.extend(application.into_iter().flat_map(PlannedApp::flags));
    passwords::refer_in_words(&words)
}

/// Refuses the flags that are wrong for every application.
fn check_app_flags(args: &Args) -> Result<(), Refusal> {
    if let Some(flag) = first_given([
        ("--servers", args.servers),
        ("--command", args.command_lock.is_some()),
        ("--ttl", args.ttl.is_some()),
        ("--thorough", args.thorough),
        ("--jobs", args.jobs.is_some()),
        ("--seed", args.seed.is_some()),
        ("--budget", args.budget.is_some()),
        (schedule::CASES_ONLY, args.cases_only),
    ]) {
        return Err(Refusal::OtherFlag(flag));
    }
    if args.system == NO_SYSTEM {
        return Err(Refusal::NoServers(NO_SYSTEM.into()));
    }
    if !args.worker.is_given() {
        return Err(CommandError::Missing.into());
    }
    Ok(())
}

/// Refuses the flags that are wrong for every system.
fn check_flags(args: &Args) -> Result<(), String> {
    if args.ttl.is_some_and(|ttl| !LEASES.contains(&ttl)) {
        return Err("--ttl must be between 100ms and 10min".into());
    }
    if args.servers && args.service.store.is_some() {
        return Err(
            "the server cases write to Fencepost's store; remove --store or --servers".into(),
        );
    }
    if let Some(name) = (args.case.iter()).find_map(|id| id.strip_prefix(runs_as_cases::PREFIX)) {
        let name = name.replace("all-faults", "--faults all");
        return Err(format!(
            "this case is a scenario; repeat it with `fencepost run {name}`, as printed with its finding"
        ));
    }
    args.service.refuse_swarm()
}

/// The command line of the user's worker. It is empty for a built-in client.
fn users_worker(options: &Options) -> Result<Vec<String>, String> {
    programs::users_worker(&options.worker, options.system.as_ref(), &options.params)
        .map_err(|e| e.to_string())
}

/// Refuses whatever can be refused before a server starts. A test, its plan and a batch that
/// contains it all begin here, so add any such check to this function.
fn options(args: &Args) -> Result<(Options, Option<Box<dyn System>>), String> {
    let application = args.application.settings().map_err(|e| e.to_string())?;
    let is_app = application.is_some();
    if is_app {
        check_app_flags(args).map_err(|e| e.to_string())?;
    }
    check_flags(args)?;

    let (mut params, worker) = (parameters(&args.service.params)?, worker(args)?);
    let which = match args.system.as_str() {
        NO_SYSTEM if args.servers => {
            return Err("--servers needs a system with servers, not --system none".into());
        }
        NO_SYSTEM if worker.is_empty() => {
            return Err(
                "--system none has no built-in client; give your worker's command after --".into(),
            );
        }
        NO_SYSTEM => None,
        word => Some(Which::find(word, Path::new("")).map_err(|e| e.to_string())?),
    };
    if worker.is_empty() {
        which.iter().try_for_each(Which::require_client)?;
    }
    let system = which
        .as_ref()
        .map(|which| open(which, &mut params, args.servers));
    let system = system.transpose()?;
    // A worker may take any parameter, but an application gets none.
    args.service.check(
        which.as_ref().zip(system.as_deref()),
        &params,
        !worker.is_empty() && !is_app,
    )?;
    let host = system
        .as_deref()
        .map_or(HostKind::Local, |system| args.service.host(system));
    if let Some(system) = system.as_deref().filter(|_| args.servers)
        && system.running().is_none()
        && system.nodes(&Site::planned(host)).is_empty()
    {
        return Err("--servers needs a system with servers".into());
    }

    if let Some(system) = system.as_deref().filter(|_| is_app) {
        app::check_system(&args.system, system, &params, host).map_err(|e| e.to_string())?;
    }

    let store = args.service.store()?;
    if let Some(store) = &store {
        let Some(which) = &which else {
            return Err(format!(
                "--system none takes no --store; to test a store alone, use --system {store}"
            ));
        };
        if worker.is_empty() && !which.has_worker() {
            return Err(NO_OWN_STORE.into());
        }
        StoreService::check(store, host).map_err(|e| e.to_string())?;
    }

    let options = Options {
        system: which,
        store,
        params,
        host,
        image: args.service.image.clone(),
        worker: passwords::refer_in_words(&worker),
        ttl: args.ttl,
        start_timeout: args.start_timeout,
        jobs: args.jobs.map(NonZeroUsize::get),
        fail_fast: args.fail_fast,
        servers: args.servers,
        app: application.clone().map(app::with_references),
        budget: args.budget,
        seed: args.seed.unwrap_or_default(),
        cases: if args.servers {
            Selection::of_servers(&args.case)?
        } else if is_app {
            Selection::of_app(&args.case)?
        } else {
            Selection::new(&args.case)?
        },
        repeat: args.repeat,
        only_lists: args.list_cases,
        known: known_file::of_options(args.known.as_deref(), args.strict_known)?,
        thorough: args.thorough,
        out: args.out.clone(),
        flags: flags(args, application.as_ref()),
    };
    if is_app {
        app::check_words(&options.worker).map_err(|e| e.to_string())?;
    } else {
        programs::check_worker(&users_worker(&options)?, system.as_deref(), host)
            .map_err(|e| e.to_string())?;
    }
    Ok((options, system))
}

/// A progress bar on standard error, if that is a terminal.
fn progress_bar(hidden: bool) -> ProgressBar {
    if hidden {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{spinner} [{bar:30}] {pos}/{len} {wide_msg}");
    let bar =
        ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}
