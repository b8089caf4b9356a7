//! What `fencepost matrix` is told.

use std::num::NonZeroUsize;
use std::path::PathBuf;

use fencepost_nemesis::schedule::Span;

/// Run services × faults, or scenarios × seeds, and print what held, what broke and how fast it was
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Services, separated by commas; all when not given (with --scenarios: each scenario's own)
    #[arg(long, value_delimiter = ',')]
    pub systems: Vec<String>,
    /// Columns, separated by commas: none, pause, cut, kill, packets, down, leader, partition; all
    /// when not given
    #[arg(long, value_delimiter = ',', conflicts_with = "scenarios")]
    pub faults: Vec<String>,
    /// Scenarios instead of columns, separated by commas; `all`, or `hold` for those that expect
    /// no violation
    #[arg(long, value_delimiter = ',')]
    pub scenarios: Vec<String>,
    /// Where the servers run
    #[arg(long, value_name = "HOST", default_value = "local", value_parser = ["local", "docker", "swarm"])]
    pub on: String,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// How many seeds each cell is run with
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub seeds: u64,
    /// Begin all over with the next seeds until so long has passed, such as 10m
    #[arg(long = "for", value_name = "TIME")]
    pub go_on: Option<Span>,
    /// From the second round on, aim the faults at states of the lock that they have met least,
    /// and say which they met
    #[arg(long, requires = "go_on")]
    pub explore: bool,
    /// Command line of your own worker, which speaks docs/reference/worker-protocol.md
    #[arg(long, value_name = "CMD", requires = "systems")]
    pub worker: Option<String>,
    /// Runs at once: they share the machine, and its latencies
    #[arg(long, value_name = "N", default_value_t = NonZeroUsize::MIN)]
    pub jobs: NonZeroUsize,
    /// Parameter of the system, as name=value; may be given several times
    #[arg(long = "param", value_name = "NAME=VALUE")]
    pub params: Vec<String>,
    /// Folder of the runs, matrix.json, matrix.html, junit.xml and summary.md; runs/matrix when
    /// not given, where earlier ones are moved aside
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Print matrix.json and nothing else
    #[arg(long)]
    pub json: bool,
}
