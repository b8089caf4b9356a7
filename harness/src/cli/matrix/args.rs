//! The arguments of `fencepost matrix`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use fencepost_systems::scenario::generate::FaultList;

use crate::cli::arguments::{self, ServiceArgs, WorkerArgs};

/// Run several services under several faults, and print a table
///
/// Each cell of the table shows which checks were violated and how fast the service was. With
/// --scenarios, the columns are scenarios instead of faults.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The lock services, separated by commas [default: all, or with --scenarios each scenario's
    /// own]
    ///
    /// By default, a system that is defined in a file, such as kubernetes or s3, is included only
    /// if the host is local and its servers are installed.
    #[arg(long, alias = "system", value_delimiter = ',')]
    pub systems: Vec<String>,
    /// One column for each of these faults, separated by commas [default: none, partition, pause,
    /// clock, failover, kill, packets and power-cut]
    ///
    /// Each cell is a `fencepost run --faults`, so a name means the same in both commands. For
    /// example, `pause` pauses servers and clients, and `client-pause` pauses only clients. To
    /// combine faults in one column, join them with `+`, as in partition+pause.
    #[arg(long, value_delimiter = ',', conflicts_with = "scenarios")]
    pub faults: Vec<FaultList>,
    /// Run these scenarios instead of --faults: a comma-separated list, `all`, or `hold` for those
    /// that expect no violation
    #[arg(long, value_delimiter = ',')]
    pub scenarios: Vec<String>,
    /// Lock cycles per second, instead of each scenario's rate
    #[arg(long, value_name = "N")]
    pub rate: Option<f64>,
    /// How long the load of each run lasts, such as 30s, instead of the scenario's duration
    #[arg(long, value_parser = arguments::span)]
    pub duration: Option<fencepost_nemesis::schedule::Span>,
    #[command(flatten)]
    pub service: ServiceArgs,
    #[command(flatten)]
    pub worker: WorkerArgs,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// How many seeds to run for each cell
    #[arg(long, default_value_t = 1, value_parser = arguments::count::<u64, 1000>)]
    pub seeds: u64,
    /// Repeat the matrix with new seeds until this time has passed, such as 10m
    #[arg(long = "budget", value_name = "TIME", value_parser = arguments::time)]
    pub go_on: Option<Duration>,
    /// After the first round, aim faults at the lock states that have been hit least often, and
    /// report which states were hit; needs --scenarios
    #[arg(long, requires = "go_on")]
    pub explore: bool,
    /// How many runs execute at once; concurrent runs affect each other's latencies
    #[arg(long, value_name = "N", default_value_t = NonZeroUsize::MIN, value_parser = arguments::jobs)]
    pub jobs: NonZeroUsize,
    /// The folder for the runs, matrix.json, matrix.html, junit.xml and summary.md [default:
    /// runs/matrix, after moving earlier results aside]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Print matrix.json instead of text
    #[arg(long)]
    pub json: bool,
}
