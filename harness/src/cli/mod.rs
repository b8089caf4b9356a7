//! The command line: one file a subcommand, and one for the hidden ones.

mod bench;
mod check;
mod ci;
mod compare;
mod doctor;
mod explored;
mod heal;
mod hunt;
mod images;
mod list;
mod matrix;
mod parts;
mod process;
mod progress;
mod report;
mod risk;
mod run;
mod selftest;
mod serve;
mod shell;
mod show;
mod shrink;
mod test;
mod worker_check;

use std::process::ExitCode;

use clap::{CommandFactory, Parser, Subcommand};

const AFTER: &str = "\
Examples:
  fencepost test --system redis -- python3 my_lock.py        find the bugs in your own lock
  fencepost run kleppmann-pause                              the main scenario, nothing to install
  fencepost run kleppmann-pause --system redis --on docker   the same on a Redis in a container
  fencepost run my.toml --worker \"python3 my_lock.py\"        your own lock under your own scenario
  fencepost ci gate.toml                                     every run that a change has to pass
  fencepost check runs/latest                                judge a run again

The exit code says how the verdicts compare with what the scenario expects: 0 as expected,
1 an unexpected violation, 2 usage, 3 harness failure, 4 fault not applied, 5 unknown,
6 malformed input, 7 an expected violation was not seen, 9 a threshold was exceeded (docs/reference/outcomes.md).";

/// Puts lock services under faults and says, with evidence, whether they kept their promise.
#[derive(Parser)]
#[command(name = "fencepost", version, after_help = AFTER)]
struct Cli {
    #[command(subcommand)]
    command: Cmd,
}

#[derive(Subcommand)]
enum Cmd {
    Test(test::Args),
    Run(run::Args),
    Check(check::Args),
    Report(report::Args),
    Serve(serve::Args),
    List(list::Args),
    Matrix(matrix::Args),
    Ci(ci::Args),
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

/// Runs the command of this process.
pub fn main() -> ExitCode {
    let cli = Cli::parse();
    // A killed server no longer waits for its disk: that its answer reaches nobody is no error.
    raftlock::log_to_stderr("warn,fuser=off", raftlock::LogFormat::Text);
    match cli.command {
        Cmd::Test(args) => test::main(&args),
        Cmd::Run(args) => run::main(args),
        Cmd::Check(args) => check::main(&args),
        Cmd::Report(args) => report::main(&args),
        Cmd::Serve(args) => serve::main(&args),
        Cmd::List(args) => list::main(&args),
        Cmd::Matrix(args) => matrix::main(&args),
        Cmd::Ci(args) => ci::main(&args),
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
        Cmd::Completions(args) => shell::completions(&args, Cli::command()),
        Cmd::Man(args) => shell::man(&args, Cli::command()),
        Cmd::Part(part) => parts::main(part),
    }
}

#[cfg(test)]
mod tests {
    use fencepost_checker::exit;

    use super::*;

    #[test]
    fn the_command_line_is_well_formed() {
        Cli::command().debug_assert();
    }

    #[test]
    fn the_exit_codes_in_the_help_are_the_documented_ones() {
        for (code, name, _) in exit::ALL.iter().filter(|(c, ..)| *c < 8) {
            assert!(AFTER.contains(&code.to_string()), "{name}");
        }
    }
}
