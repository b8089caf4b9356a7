//! Defines the `fencepost` command line, and dispatches to its subcommands. Most have their own
//! module. The internal subcommands, which `--help` hides, share `parts.rs`.

mod accept;
mod app;
mod arguments;
mod batch_plan;
mod bench;
mod check;
mod ci;
mod compare;
mod doctor;
mod explain;
mod explored;
#[cfg(test)]
mod generated;
mod heal;
mod help;
mod hunt;
mod images;
mod init;
mod list;
mod manual;
mod markdown;
mod matrix;
mod packages;
mod parts;
mod process;
mod progress;
mod report;
mod review;
mod risk;
mod run;
mod schema;
mod selftest;
mod serve;
mod shell;
mod show;
mod shrink;
mod sudo;
mod test;
mod worker_check;

use std::any::TypeId;
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use fencepost_checker::exit;
use fencepost_secrets::passwords;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use self::process::{Exit, OrFail, fail};

/// Test distributed locks: inject faults, record what happens, and check the record
#[derive(Parser)]
#[command(name = "fencepost", version, after_help = help::EXAMPLES_AND_EXIT_CODES)]
struct Cli {
    #[command(subcommand)]
    command: Cmd,
}

#[derive(Subcommand)]
enum Cmd {
    Init(init::Args),
    Test(test::Args),
    Run(run::Args),
    Check(check::Args),
    Report(report::Args),
    Serve(serve::Args),
    List(list::Args),
    Explain(explain::Args),
    Schema(schema::Args),
    Matrix(matrix::Args),
    Review(review::Args),
    Ci(ci::Args),
    Accept(accept::Args),
    Selftest(selftest::Args),
    Compare(compare::Args),
    Hunt(hunt::Args),
    Shrink(shrink::Args),
    Risk(risk::Args),
    Bench(bench::Args),
    Images(images::Args),
    Doctor(doctor::Args),
    Heal(heal::Args),
    WorkerCheck(worker_check::Args),
    Completions(shell::Completions),
    Man(shell::Man),
    #[command(flatten)]
    Part(parts::Part),
}

/// The commands that start workers.
const START_WORKERS: &str = "test run review ci matrix hunt shrink risk bench worker-check";

/// The commands and their options, without the layout of `--help`.
fn definition() -> clap::Command {
    let mut program = Cli::command();
    for name in START_WORKERS
        .split(' ')
        .chain(["doctor", "heal", "images", "selftest"])
    {
        program = program.mut_subcommand(name, |command| command.arg(sudo::flag().global(true)));
    }
    program
}

fn command() -> clap::Command {
    help::grouped(definition())
}

/// Parses a command line. A value such as `-5m` reaches the parser of times, whose error says what
/// to write. Other lines are parsed strictly, so that an option is not taken for a forgotten time.
fn parse(words: Vec<OsString>) -> Result<clap::ArgMatches, clap::Error> {
    let is_negative = |word: &OsString| matches!(word.as_encoded_bytes(), [b'-', b'0'..=b'9', ..]);
    let mut program = command();
    if words.iter().any(is_negative) {
        program = program.mut_subcommands(|subcommand| subcommand.mut_args(allow_negative_time));
    }
    program.try_get_matches_from(words)
}

fn allow_negative_time(arg: clap::Arg) -> clap::Arg {
    if arg.get_value_parser().type_id() == TypeId::of::<Duration>() {
        return arg.allow_hyphen_values(true);
    }
    arg
}

/// The arguments of this process. If its command starts workers, this collects the secrets in them
/// and in the environment, and resolves the references to secrets.
fn arguments() -> Result<Vec<OsString>, String> {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    let is_command = |name: &str| words.get(1).is_some_and(|word| word == name);
    if START_WORKERS.split(' ').any(is_command) {
        passwords::learn_environment();
        let mut option = String::new();
        for word in &mut words {
            let Some(text) = word.to_str().map(str::to_owned) else {
                continue;
            };
            let resolved = passwords::resolve(&text)?;
            // A secret may contain quotes, so a command line is resolved after it has been split.
            let is_line = |name: &&str| option == *name || text.starts_with(&format!("{name}="));
            if !["--worker", "--command"].iter().any(is_line) {
                *word = resolved.into();
            }
            option = text;
        }
        passwords::learn("", &words.iter().map(|w| w.to_string_lossy()).collect());
    }
    Ok(words)
}

/// Exits with clap's error message. Secrets are masked, because the message may quote an argument.
fn refuse(error: &clap::Error) -> ! {
    let text = error.to_string();
    let shown = process::presentable(&text);
    if shown == text || error.context().next().is_none() {
        error.exit();
    }
    eprint!("{shown}");
    std::process::exit(error.exit_code())
}

/// Parses the command line, and runs the subcommand that it names.
pub fn main() -> ExitCode {
    if let Some(held) = fencepost_testbed::worker::command_lock::hold() {
        return held.map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS);
    }

    let code = execute().unwrap_or_else(|code| code);
    // The threads that write logs end with this process. The empty path stands for all logs.
    fencepost_systems::host::log_pipe::catch_up("".as_ref());

    let Some(e) = fencepost_secrets::out::lost_output() else {
        return code;
    };
    let failed = fail(
        exit::HARNESS,
        format!("cannot write to standard output: {e}"),
    );
    if code == ExitCode::SUCCESS {
        failed
    } else {
        code
    }
}

fn execute() -> Exit {
    sudo::resume().map_err(|e| fail(exit::HARNESS, format!("--sudo: {e}")))?;
    let words = arguments().or_fail(exit::USAGE)?;
    let matches = parse(words).unwrap_or_else(|e| refuse(&e));
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|e| e.exit());
    let _handover =
        sudo::apply(&matches).map_err(|e| fail(exit::HARNESS, format!("cannot run sudo: {e}")))?;
    // Silence fuser, which logs an error when it replies to a server that has been killed.
    // A server test takes its evidence of a snapshot from raftlock's log.
    let filter = "warn,fuser=off,raftlock::raft::engine=info";
    raftlock::log_to_stderr(filter, raftlock::LogFormat::Text);
    // Each connection through a proxy takes two descriptors, and each masked log two or three.
    if matches!(cli.command, Cmd::Test(_) | Cmd::Run(_))
        && let Ok((soft, most)) = getrlimit(Resource::RLIMIT_NOFILE)
    {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, most.min(65_536).max(soft), most);
    }
    match cli.command {
        Cmd::Init(args) => Ok(init::main(&args)),
        Cmd::Test(args) => Ok(test::main(&args)),
        Cmd::Run(args) => Ok(run::main(args)),
        Cmd::Check(args) => Ok(check::main(&args)),
        Cmd::Report(args) => Ok(report::main(&args)),
        Cmd::Serve(args) => serve::main(&args),
        Cmd::List(args) => Ok(list::main(&args)),
        Cmd::Explain(args) => Ok(explain::main(&args)),
        Cmd::Schema(args) => Ok(schema::main(&args)),
        Cmd::Matrix(args) => matrix::main(&args),
        Cmd::Review(args) => review::main(&args),
        Cmd::Ci(args) => ci::main(&args),
        Cmd::Accept(args) => Ok(accept::main(&args)),
        Cmd::Selftest(args) => selftest::main(&args),
        Cmd::Compare(args) => compare::main(&args),
        Cmd::Hunt(args) => hunt::main(&args),
        Cmd::Shrink(args) => shrink::main(&args),
        Cmd::Risk(args) => risk::main(&args),
        Cmd::Bench(args) => bench::main(&args),
        Cmd::Images(args) => images::main(args),
        Cmd::Doctor(args) => doctor::main(&args),
        Cmd::Heal(args) => heal::main(&args),
        Cmd::WorkerCheck(args) => worker_check::main(&args),
        Cmd::Completions(args) => Ok(shell::completions(&args, definition())),
        Cmd::Man(args) => Ok(shell::man(&args, definition())),
        Cmd::Part(part) => Ok(parts::main(part)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    fn error_of(line: &str) -> String {
        let words = ["fencepost"].into_iter().chain(line.split(' '));
        let parsed = parse(words.map(OsString::from).collect());
        parsed.expect_err(line).to_string()
    }

    #[test]
    fn each_idea_has_one_spelling() {
        for line in [
            "review --candidates c.toml --sudo",
            "matrix --budget 1m",
            "shrink run --repeat 2",
            "risk --repeat 2",
            "bench etcd --repeat 2",
            "run healthy --env A=1 -- worker",
            "test --system redis --worker worker",
            "ci --system etcd --servers --plan",
            "bench --system etcd --duration 2s --on docker --image i --seed 2 --plan",
        ] {
            let words = ["fencepost"].into_iter().chain(line.split(' '));
            assert!(parse(words.map(OsString::from).collect()).is_ok(), "{line}");
        }
        assert!(error_of("run healthy --worker one -- other").contains("cannot be used"));
        assert!(error_of("review --seeds 2").contains("unexpected argument"));
    }

    #[test]
    fn the_commands_that_start_a_service_take_the_same_arguments() {
        let shared = "--system etcd --on docker --image i --param a=1 --env A=1 --seed 2 --plan";
        for command in [
            "run healthy",
            "test --servers",
            "hunt healthy",
            "matrix",
            "review",
            "risk",
            "worker-check",
        ] {
            for worker in ["--worker w", "-- w"] {
                let line = format!("fencepost {command} {shared} {worker}");
                assert!(
                    parse(line.split(' ').map(OsString::from).collect()).is_ok(),
                    "{line}"
                );
            }
        }
    }

    #[test]
    fn a_count_or_time_of_zero_gets_the_same_error_everywhere() {
        for subcommand in command().get_subcommands().filter(|c| !c.is_hide_set()) {
            for flag in subcommand.get_arguments().filter_map(clap::Arg::get_long) {
                let (zero, wanted) = match flag {
                    "jobs" => ("0", "at least 1"),
                    "repeat" => ("0", "a whole number from 1 to"),
                    "budget" | "duration" | "timeout" | "start-timeout" | "pause" => {
                        ("0s", "longer than zero")
                    }
                    _ => continue,
                };
                let line = format!("{} --{flag} {zero}", subcommand.get_name());
                assert!(error_of(&line).contains(wanted), "{line}");
            }
        }
    }

    #[test]
    fn a_negative_time_gets_an_error_that_says_what_to_write() {
        for line in [
            "test --budget -5m",
            "test --ttl -1s",
            "ci --budget -5m",
            "check x --limit -1s",
        ] {
            let error = error_of(line);
            assert!(error.contains("is not a duration"), "{line}: {error}");
        }
    }

    #[test]
    fn the_next_option_is_not_taken_for_a_forgotten_time() {
        let error = error_of("test --budget --seed 3");
        assert!(
            error.contains("a value is required for '--budget"),
            "{error}"
        );
    }

    #[test]
    fn the_help_lists_every_command_once_and_fits_80_columns() {
        let help = command().term_width(80).render_help().to_string();
        for name in command().get_subcommands().filter(|c| !c.is_hide_set()) {
            let row = format!("\n  {name:<12}  ", name = name.get_name());
            assert_eq!(help.matches(&row).count(), 1, "{row}");
        }
        assert!(help.contains("\nStart here:\n  init "), "{help}");
        assert!(help.lines().all(|line| line.len() <= 80), "{help}");
    }

    #[test]
    fn the_help_lists_every_exit_code() {
        for (code, name, _) in exit::ALL {
            let entry = format!("  {code}  ");
            assert!(help::EXAMPLES_AND_EXIT_CODES.contains(&entry), "{name}");
        }
    }
}
