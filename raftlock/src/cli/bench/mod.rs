//! `raftlock bench`: starts a cluster and measures it under load.

mod cluster;
mod compare;
mod floor;
mod growth;
mod kill;
mod load;
mod scenario;
mod stream;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde_json::{Value, json};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use self::cluster::{Cluster, Setup};
use self::compare::{Comparison, Peer};
use self::load::{Outcome, Plan, drive, round};
use self::stream::Work;

/// The value that stands for `--connections each`.
const EACH: usize = usize::MAX;

/// Start a cluster on this machine and measure its performance
#[derive(Debug, clap::Args)]
pub struct BenchArgs {
    /// How many replicas to start, each in its own process
    #[arg(long, default_value_t = 3, value_parser = replicas)]
    replicas: u64,
    /// How many Raft groups to create
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=64))]
    groups: u32,
    /// How many of the groups get no load
    #[arg(long, default_value_t = 0, conflicts_with = "scenario")]
    idle_groups: u32,
    /// How many seconds to measure, after a two-second warm-up
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Measure until this many operations have completed, however long that takes
    #[arg(long, conflicts_with_all = ["seconds", "scenario"])]
    operations: Option<u64>,
    /// How many clients to run, each in a closed loop
    #[arg(long, default_value_t = 512, value_parser = count)]
    clients: usize,
    /// How many connections to each node the clients share; `each` gives every client its own, and
    /// `shared` means 4
    #[arg(long, default_value_t = 4, value_parser = connections)]
    connections: usize,
    /// Give each client its own HTTP connection instead of a stream
    #[arg(long)]
    http: bool,
    /// Compare with another service, by running `fencepost bench`
    #[arg(long, value_enum, conflicts_with_all = ["scenario", "rate", "operations", "idle_groups", "snapshot_kb"])]
    compare: Option<Peer>,
    /// How many times --compare measures each service
    #[arg(long, default_value_t = 3)]
    rounds: u32,
    /// The workload
    #[arg(long, value_enum, default_value = "mix")]
    work: Work,
    /// Total cycles per second [default: as fast as possible]
    #[arg(long)]
    rate: Option<f64>,
    /// The same as for `serve`; a low value causes frequent snapshots under a modest load
    #[arg(long)]
    snapshot_kb: Option<u32>,
    /// Run a special benchmark instead of the workload
    #[arg(long, value_enum)]
    scenario: Option<scenario::Scenario>,
    /// Where the replicas keep their data [default: the system's temporary directory]
    #[arg(long)]
    data: Option<PathBuf>,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
}

impl BenchArgs {
    /// Builds the runtime for the load. On a contended lock only one client acts at a time, as in
    /// the `floor` scenario, so a second thread would only add wake-ups.
    pub fn runtime(&self) -> std::io::Result<Runtime> {
        match self.work {
            Work::Contended => Builder::new_current_thread().enable_all().build(),
            Work::Mix | Work::Cycles => Runtime::new(),
        }
    }
}

fn replicas(text: &str) -> Result<u64, String> {
    match text {
        "1" | "3" | "5" => Ok(u64::from(text.as_bytes()[0] - b'0')),
        _ => Err("it must be 1, 3 or 5".to_owned()),
    }
}

fn count(text: &str) -> Result<usize, String> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or_else(|| "it must be a number above 0".to_owned())
}

fn connections(text: &str) -> Result<usize, String> {
    match text {
        "shared" => Ok(4),
        "each" => Ok(EACH),
        _ => count(text).map_err(|why| format!("{why}, `shared` or `each`")),
    }
}

/// Runs the benchmark and prints its figures. The replicas and their data are removed however it
/// ends.
pub async fn run(args: BenchArgs) -> anyhow::Result<()> {
    let mut ended = signal(SignalKind::terminate()).context("signals")?;
    tokio::select! {
        done = measure(args) => done,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        _ = ended.recv() => bail!("ended by a signal"),
    }
}

async fn measure(args: BenchArgs) -> anyhow::Result<()> {
    ensure!(
        args.idle_groups < args.groups,
        "--idle-groups is {} of {} groups; leave at least one group for the load",
        args.idle_groups,
        args.groups
    );
    let data = match &args.data {
        Some(dir) => tempfile::tempdir_in(dir),
        None => tempfile::tempdir(),
    }
    .context("cannot create a directory for the replicas' data")?;
    let mut figures = match args.compare {
        Some(peer) => {
            let comparison = Comparison {
                peer,
                replicas: args.replicas,
                groups: args.groups,
                seconds: args.seconds.max(1),
                rounds: args.rounds.max(1),
                data: data.path(),
            };
            comparison.run().await?
        }
        None => measure_cluster(&args, data.path()).await?,
    };
    figures["replicas"] = json!(args.replicas);
    figures["groups"] = json!(args.groups);
    if args.json {
        println!("{figures}");
    } else if args.compare.is_some() {
        compare::print(&figures);
    } else {
        for (name, value) in figures.as_object().into_iter().flatten() {
            println!("{name:>20}  {value}");
        }
    }
    Ok(())
}

async fn measure_cluster(args: &BenchArgs, data: &Path) -> anyhow::Result<Value> {
    let mut setup = Setup {
        replicas: args.replicas,
        groups: args.groups,
        args: Vec::new(),
    };
    if let Some(scenario) = args.scenario {
        setup.args = scenario.arguments();
    }
    setup
        .args
        .extend(args.snapshot_kb.map(|kb| format!("--snapshot-kb={kb}")));
    let mut cluster = Cluster::start(&setup, data).await?;
    let plan = Plan {
        work: args.work,
        seconds: Duration::from_secs(args.seconds.max(1)),
        operations: args.operations,
        rate: args.rate,
    };
    match args.scenario {
        Some(scenario) => scenario.run(&mut cluster, data).await,
        None => load(args, &mut cluster, plan).await,
    }
}

async fn load(args: &BenchArgs, cluster: &mut Cluster, plan: Plan) -> anyhow::Result<Value> {
    let leaders = cluster.leaders().await?;
    let before = cluster.usage().0;
    let mut sizes = Vec::new();
    let busy = args.groups - args.idle_groups;
    let connections = if args.http || args.connections == EACH {
        args.clients
    } else {
        args.connections
    };
    let clients = stream::callers(
        &leaders,
        busy,
        args.clients,
        connections,
        args.http,
        plan.work,
    )
    .await?;
    let outcome = tokio::select! {
        outcome = drive(clients, plan) => outcome,
        never = growth::watch(cluster, &mut sizes) => match never? {},
    };
    let (cpu, resident) = cluster.usage();
    let cpu = cpu.saturating_sub(before);
    let mut figures = figures(&outcome);
    figures["clients"] = json!(args.clients);
    figures["connections"] = json!(connections);
    figures["over"] = json!(if args.http { "http" } else { "stream" });
    figures["replica_max_rss_mb"] = json!(resident >> 20);
    figures["work"] = json!(format!("{:?}", args.work).to_lowercase());
    figures["idle_groups"] = json!(args.idle_groups);
    figures["operations"] = json!(outcome.operations);
    figures["replicas_cpu_s"] = json!(round(cpu.as_secs_f64()));
    figures["meanwhile"] = growth::figures(&sizes);
    let end = growth::look(cluster).await?;
    for index in 0..cluster.urls.len() {
        cluster.kill(index)?;
        cluster.restart(index)?;
    }
    cluster.leaders().await?;
    let again = growth::look(cluster).await?;
    figures["log_segments"] = json!({ "end": end.segments, "restarted": again.segments });
    figures["rss_mb"] = json!({ "end": end.resident >> 20, "restarted": again.resident >> 20 });
    Ok(figures)
}

fn figures(outcome: &Outcome) -> Value {
    let seconds = outcome.elapsed.as_secs_f64();
    let ms = |micros: u64| round(micros as f64 / 1000.0);
    json!({
        "ops_per_s": round(outcome.operations as f64 / seconds),
        "cycles_per_s": round(outcome.cycles_per_s()),
        "failures": outcome.failures,
        "why": outcome.why,
        "p50_ms": round(outcome.acquire_ms(0.5)),
        "p99_ms": round(outcome.acquire_ms(0.99)),
        "max_ms": ms(outcome.acquire.max()),
        "all_p50_ms": ms(outcome.all.value_at_quantile(0.5)),
        "all_p99_ms": ms(outcome.all.value_at_quantile(0.99)),
    })
}
