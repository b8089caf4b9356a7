//! The `raftlock` program.

mod cli;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use raftlock::{LogFormat, ServeArgs, ServeError};

/// Every operation allocates on one thread and frees on another. With glibc's allocator, `raftlock
/// bench` has about 14% lower throughput.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The exit code for an invalid configuration (`EX_CONFIG` in sysexits.h). Restarting the node will
/// not help.
const WRONG_CONFIG: u8 = 78;

/// A lock service with sessions, FIFO waiters and fencing tokens
#[derive(Parser)]
#[command(version)]
struct Cli {
    /// The format of the logs on standard error
    #[arg(long, value_enum, default_value = "text", global = true)]
    log_format: LogFormat,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a node
    Serve(ServeArgs),
    Lock(cli::lock::LockArgs),
    Status(cli::look::StatusArgs),
    Locks(cli::look::LocksArgs),
    Break(cli::look::BreakArgs),
    Member(cli::member::MemberArgs),
    Bucket(cli::bucket::BucketArgs),
    Upgrade(cli::upgrade::UpgradeArgs),
    TransferLeader(cli::look::NodeArgs),
    Snapshot(cli::backup::SnapshotArgs),
    Restore(cli::backup::RestoreArgs),
    Bench(cli::bench::BenchArgs),
}

fn main() -> ExitCode {
    let cli = Cli::parse();
    // Hide the expected warnings that benchmark clients log when they shut down.
    let default = match cli.command {
        Command::Bench(_) => "error",
        _ => "info",
    };
    raftlock::log_to_stderr(default, cli.log_format);
    if !matches!(cli.command, Command::Serve(_) | Command::Lock(_)) {
        // Exit quietly if the reader closes the pipe, as in `raftlock status | head`.
        // SAFETY: the default action touches no memory of this program.
        unsafe { libc::signal(libc::SIGPIPE, libc::SIG_DFL) };
    }
    run(cli.command).unwrap_or_else(|error| {
        let Some(error) = error.downcast_ref::<ServeError>() else {
            eprintln!("raftlock: {error:#}");
            return ExitCode::FAILURE;
        };
        // The error's message already includes its causes.
        eprintln!("raftlock: {error}");
        match error {
            ServeError::Config(_) => ExitCode::from(WRONG_CONFIG),
            _ => ExitCode::FAILURE,
        }
    })
}

fn run(command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Serve(args) => raftlock::run_until_signal(args)?,
        Command::Lock(args) => return wait(cli::lock::run(args)),
        Command::Status(args) => return wait(cli::look::status(args)),
        Command::Locks(args) => return wait(cli::look::locks(args)),
        Command::Break(args) => return wait(cli::look::break_it(args)),
        Command::Member(args) => return wait(cli::member::run(args)),
        Command::Bucket(args) => return wait(cli::bucket::run(args)),
        Command::Upgrade(args) => return wait(cli::upgrade::run(args)),
        Command::TransferLeader(args) => wait(cli::look::admin(args, "transfer-leader"))?,
        Command::Snapshot(args) => wait(cli::backup::snapshot(args))?,
        Command::Restore(args) => cli::backup::restore(&args)?,
        Command::Bench(args) => args.runtime()?.block_on(cli::bench::run(args))?,
    }
    Ok(ExitCode::SUCCESS)
}

fn wait<T>(command: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Runtime::new()?.block_on(command)
}
