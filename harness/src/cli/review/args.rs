//! The arguments of `fencepost review`.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use crate::cli::arguments::{self, ServiceArgs, WorkerArgs};

/// Compare lock services for a design review
///
/// Each candidate goes through nine events from production. The results are review.html and
/// review.md (see `fencepost explain design-review`).
#[derive(clap::Args)]
pub(crate) struct Args {
    /// The lock services, separated by commas
    #[arg(long, alias = "system", value_delimiter = ',')]
    pub systems: Vec<String>,
    /// A TOML file of the review's candidates, each with its own name, parameters and worker
    #[arg(long, value_name = "FILE", conflicts_with_all = ["systems", "worker", "command", "env", "params", "image"])]
    pub candidates: Option<PathBuf>,
    /// The lock cycles per second at which latency is measured [default: 100]
    #[arg(long, value_name = "N")]
    pub rate: Option<f64>,
    #[command(flatten)]
    pub service: ServiceArgs,
    #[command(flatten)]
    pub worker: WorkerArgs,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// How many runs execute at once; concurrent runs affect each other's latencies
    #[arg(long, value_name = "N", default_value_t = NonZeroUsize::MIN, value_parser = arguments::jobs)]
    pub jobs: NonZeroUsize,
    /// The results folder [default: runs/review, after moving earlier results aside]
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Print review.json instead of text
    #[arg(long)]
    pub json: bool,
}
