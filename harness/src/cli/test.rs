//! `fencepost test`.

mod thorough;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use fencepost_checker::exit;
use fencepost_history::units;
use fencepost_reports::row::Planned;
use fencepost_reports::suite::{self as pages, Results};
use indicatif::{ProgressBar, ProgressStyle};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::process::{block_on, fail, parse};
use super::run::{On, parameters};
use super::show;
use crate::host::HostKind;
use crate::out::raw;
use crate::outputs;
use crate::suite::{self, NO_SYSTEM, Options};
use crate::system::{System, Which};
use crate::testbed::network;

/// The shortest and the longest lease that --ttl accepts.
const LEASES: std::ops::RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(600);

/// Find bugs in a lock client by disturbing each of its requests
///
/// The worker runs behind a proxy that delays, drops or interrupts every request of acquire, renew
/// and release, while two rivals compete for the lock. The client is then used again, to expose
/// what that left behind. The exit code is 0 if all cases pass and 1 for a finding.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The lock service: a name from `fencepost list systems`, the path of a system file, or
    /// `none` for a lock without a server
    #[arg(long)]
    system: String,
    /// Where the servers run
    #[arg(long, value_name = "HOST", value_parser = ["local", "docker"])]
    on: Option<String>,
    /// The servers' image, instead of one built from Debian's packages (with --on docker)
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
    /// A parameter of the system or its client; may be repeated
    #[arg(long = "param", value_name = "NAME=VALUE")]
    params: Vec<String>,
    /// The lease to request [default: 1s, or the shortest that the service grants]
    #[arg(long, value_name = "TIME", value_parser = units::duration)]
    ttl: Option<Duration>,
    /// Run only this case, such as release/2/delay-past-lease
    #[arg(long, value_name = "NAME")]
    case: Option<String>,
    /// Also combine steps and disturbances, then kill, partition and skew the clocks of the
    /// servers
    #[arg(long, conflicts_with = "case")]
    thorough: bool,
    /// Run the first stage of --thorough, and print its results for the parent process
    #[arg(long, hide = true, requires = "thorough")]
    first_stage: bool,
    /// The most cases that run at once; each starts one process of the worker [default: as many as
    /// the free processor time and memory allow]
    #[arg(long, value_name = "N")]
    jobs: Option<NonZeroUsize>,
    /// Stop at the first finding
    #[arg(long)]
    fail_fast: bool,
    /// How long the worker may take to respond to `init`
    #[arg(long, value_name = "TIME", default_value = "20s", value_parser = units::duration)]
    start_timeout: Duration,
    /// An empty folder for the results [default: a new folder in runs/]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print test.json instead of text
    #[arg(long)]
    json: bool,
    /// The worker's command line [default: the system's built-in client]
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let (options, system) = match options(args) {
        Ok(opened) => opened,
        Err(e) => return fail(exit::USAGE, e),
    };
    if args.thorough && !args.first_stage {
        let request = thorough::Request {
            system: &args.system,
            on: args.on.as_deref(),
            params: &args.params,
            progress_bar: &|| progress_bar(args.json),
        };
        let tested = thorough::run(&request, &options, system.as_deref());
        return tested.map_or_else(|code| code, |(dir, all)| conclude(&dir, &all, args.json));
    }
    // A lock without a server may use any service of this machine, so it keeps the machine's
    // network.
    if let Some(system) = &system
        && let Err(e) = network::enter(system.running(), options.host)
    {
        return fail(exit::HARNESS, format!("{}: {e}", args.system));
    }
    // Each connection through a proxy takes two descriptors.
    if let Ok((_, most)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, most.min(65_536), most);
    }
    let bar = progress_bar(args.json);
    let tested = block_on(suite::run(options, system.map(Into::into).as_ref(), &bar));
    bar.finish_and_clear();
    match tested {
        Err(code) => code,
        Ok(Err(e)) => fail(e.exit_code(), e),
        Ok(Ok(tested)) if args.first_stage => thorough::print_first_stage(tested),
        Ok(Ok((dir, results))) => conclude(&dir, &results, args.json),
    }
}

/// `fencepost check` on the folder of a test.
pub(super) fn check_again(dir: &Path, json: bool) -> ExitCode {
    if let Err(e) = outputs::check_files(dir, &outputs::REPORTS) {
        return fail(exit::USAGE, e);
    }
    match suite::check_again(dir).and_then(|results| thorough::with_server_cases(dir, results)) {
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
        Err(e) => eprintln!("warning: {e}"),
    }
    ExitCode::from(results.exit_code())
}

fn options(args: &Args) -> Result<(Options, Option<Box<dyn System>>), String> {
    if args.ttl.is_some_and(|ttl| !LEASES.contains(&ttl)) {
        return Err("--ttl must be between 100ms and 10min".into());
    }
    if let Some(name) = (args.case.as_ref()).and_then(|id| id.strip_prefix(thorough::PREFIX)) {
        return Err(format!(
            "a server case is a scenario; repeat it with `fencepost run {name}`, as printed with its finding"
        ));
    }
    let params = parameters(&args.params)?;
    let which = match args.system.as_str() {
        NO_SYSTEM if args.command.is_empty() => {
            return Err(
                "--system none has no built-in client; give your worker's command after --".into(),
            );
        }
        NO_SYSTEM => None,
        word => Some(Which::find(word, Path::new("")).map_err(|e| e.to_string())?),
    };
    let system = which.as_ref().map(|which| which.open(params.clone()));
    let system = system.transpose().map_err(|e| e.to_string())?;
    let on = if args.on.as_deref() == Some("docker") {
        On::Docker
    } else {
        On::Local
    };
    let ttl = args
        .ttl
        .map(|ttl| humantime::format_duration(ttl).to_string().replace(' ', ""));
    let given = [
        ("--system", Some(&args.system)),
        ("--on", args.on.as_ref()),
        ("--image", args.image.as_ref()),
        ("--ttl", ttl.as_ref()),
    ];
    let given = given
        .into_iter()
        .chain(args.params.iter().map(|param| ("--param", Some(param))));
    let flags = given.filter_map(|(flag, value)| Some([flag.to_owned(), value?.clone()]));
    let options = Options {
        system: which,
        params,
        host: system
            .as_deref()
            .map_or(HostKind::Local, |system| on.host(system)),
        image: args.image.clone(),
        worker: args.command.clone(),
        ttl: args.ttl,
        start_timeout: args.start_timeout,
        jobs: args.jobs.map(NonZeroUsize::get),
        fail_fast: args.fail_fast,
        case: args.case.clone(),
        thorough: args.thorough,
        out: args.out.clone(),
        flags: flags.flatten().collect(),
    };
    Ok((options, system))
}

/// A bar on standard error, if that is a terminal.
fn progress_bar(hidden: bool) -> ProgressBar {
    if hidden {
        return ProgressBar::hidden();
    }
    let style = ProgressStyle::with_template("{spinner} [{bar:30}] {pos}/{len} {msg}");
    let bar =
        ProgressBar::new(0).with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    bar.enable_steady_tick(Duration::from_millis(100));
    bar
}
