//! How many runs `fencepost hunt` makes until a mistake shows: with `--explore` beside without, in
//! turns, with the same seeds.
//!
//!     cargo build --release -p fencepost --bins --examples
//!     target/release/examples/hunts "bug=release-in-steps gap_ms=20" …
//!
//! Each word is a lock client: parameters of `harness/examples/hunts/by-turns.toml`.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::Mutex;

use clap::Parser;
use fencepost::batch::{Results, noise};
use fencepost_checker::exit;
use fencepost_reports::risk::share;

#[derive(Parser)]
struct Args {
    /// Parameters of each lock client, separated by blanks
    #[arg(required = true)]
    clients: Vec<String>,
    #[arg(long, default_value = "harness/examples/hunts/by-turns.toml")]
    scenario: PathBuf,
    /// Hunts of each kind, for each client
    #[arg(long, default_value_t = 10)]
    pairs: u64,
    /// Hunts at once
    #[arg(long, default_value_t = 3)]
    jobs: usize,
    /// How long a hunt goes on at most
    #[arg(long, default_value = "3m")]
    budget: String,
    /// Folder of the hunts
    #[arg(long, default_value = "runs/hunts")]
    out: PathBuf,
}

/// Runs until the first violation, without and with `--explore`; infinite where there was none.
type Pair = [f64; 2];

fn main() -> ExitCode {
    let args = Args::parse();
    match measured(&args) {
        Ok(pairs) => {
            tell(&args, &pairs);
            ExitCode::SUCCESS
        }
        Err(e) => {
            eprintln!("error: {e}");
            ExitCode::from(exit::HARNESS)
        }
    }
}

/// The pairs of each client.
fn measured(args: &Args) -> Result<Vec<Vec<Pair>>, String> {
    let seeds = 0..args.pairs;
    let left = seeds.flat_map(|n| (0..args.clients.len()).map(move |client| (n, client)));
    let left = Mutex::new(left.collect::<Vec<_>>().into_iter());
    let done = Mutex::new(vec![Vec::new(); args.clients.len()]);
    let next = || left.lock().ok()?.next();
    let work = || {
        while let Some((n, client)) = next() {
            let mut pair = Pair::default();
            // Each is first as often as the other.
            for explore in [n % 2 == 0, n % 2 != 0] {
                pair[usize::from(explore)] = hunt(args, client, n, explore)?;
            }
            eprintln!(
                "{} {n}: {} and {} runs",
                args.clients[client], pair[0], pair[1]
            );
            let mut done = done.lock().map_err(|e| e.to_string())?;
            done[client].push(pair);
        }
        Ok::<(), String>(())
    };
    std::thread::scope(|s| {
        let workers: Vec<_> = (0..args.jobs).map(|_| s.spawn(work)).collect();
        let mut ended = workers.into_iter().map(|w| w.join());
        ended.try_for_each(|w| w.map_err(|_| "a thread panicked".to_owned())?)
    })?;
    done.into_inner().map_err(|e| e.to_string())
}

/// How many runs one hunt made; of one whose folder is there already, had made.
fn hunt(args: &Args, client: usize, n: u64, explore: bool) -> Result<f64, String> {
    let out = args.out.join(format!("{client}-{n}-{explore}"));
    let file = out.join("hunt.json");
    if !file.exists() {
        let here = std::env::current_exe().map_err(|e| e.to_string())?;
        let folder = here.ancestors().nth(2).unwrap_or(Path::new("."));
        let mut command = Command::new(folder.join("fencepost"));
        command
            .arg("hunt")
            .arg(&args.scenario)
            .arg("--out")
            .arg(&out);
        command.args(["--budget", &args.budget]);
        command.args(["--seed", &(1000 * n + 1).to_string()]);
        for param in args.clients[client].split_whitespace() {
            command.args(["--param", param]);
        }
        command.args(explore.then_some("--explore"));
        let ended = command.stdout(Stdio::null()).stderr(Stdio::null()).status();
        ended.map_err(|e| format!("starting a hunt: {e}"))?;
    }
    let rows = Results::rows_of(&file)?;
    if rows.iter().any(|r| r.code() == Some(exit::VIOLATED)) {
        return Ok(rows.len() as f64);
    }
    match rows.iter().any(|r| r.is_measured()) {
        true => Ok(f64::INFINITY),
        false => Err(format!("{} shows nothing", out.display())),
    }
}

fn tell(args: &Args, all: &[Vec<Pair>]) {
    println!(
        "| client | at random | with `--explore` | sooner with it | so many more by chance |\n|---|---|---|---|---|"
    );
    for (client, pairs) in args.clients.iter().zip(all) {
        let side = |side: usize| pairs.iter().map(|p| p[side]).collect::<Vec<f64>>();
        let found = |of: usize| {
            side(of)
                .iter()
                .map(|n| f64::from(u8::from(n.is_finite())))
                .collect()
        };
        let said = |mut runs: Vec<f64>| {
            runs.sort_by(f64::total_cmp);
            let found = runs.iter().filter(|n| n.is_finite()).count();
            let half = (runs[(runs.len() - 1) / 2] + runs[runs.len() / 2]) / 2.0;
            let after = match half.is_finite() {
                true => format!(", in the middle after {half} runs"),
                false => String::new(),
            };
            format!("in {found} of {} hunts{after}", runs.len())
        };
        let sooner = pairs.iter().filter(|p| p[1] < p[0]).count() as u64;
        let differ = pairs.iter().filter(|p| p[1] != p[0]).count() as u64;
        let (low, high) = share(sooner, differ.max(1));
        println!(
            "| `{client}` | {} | {} | {sooner} of {differ} pairs (95 %: {:.0} to {:.0} %) | {:.2} % |",
            said(side(0)),
            said(side(1)),
            low * 100.0,
            high * 100.0,
            noise::by_count(&[(found(0), found(1))]) * 100.0
        );
    }
}
