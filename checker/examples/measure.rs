//! Writes the history that docs/reference/measured.md uses to time the checker. It is a correct
//! history of a fenced mutex, with 10 clients and 1% unknown outcomes.
//!
//! `cargo run --release -p fencepost-checker --example measure -- write EVENTS FILE.jsonl[.gz]`
//!
//! `measure check MODEL FILE` prints the verdict on a history, for `benches/porcupine/compare.py`.
//! `measure search MODEL FILE` also prints the CPU-seconds that pass after the last event is read.

use std::error::Error;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use fencepost_checker::models::lock_ops::{Answer, LockOp};
use fencepost_checker::models::locks::FencedMutex;
use fencepost_checker::{NEVER, Options, Outcome, Timed, check_events, check_stream};
use fencepost_history::{Reader, Writer};
use fencepost_testkit::events::of_lock;
use fencepost_testkit::locks::{Habits, LockClients};
use fencepost_testkit::{Rng, Shape, history};
use flate2::Compression;
use flate2::write::GzEncoder;
use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

/// The allocator of the `fencepost` command.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn out(path: &Path) -> io::Result<Box<dyn Write>> {
    let file = BufWriter::with_capacity(1 << 20, File::create(path)?);
    Ok(match path.extension().is_some_and(|e| e == "gz") {
        true => Box::new(BufWriter::new(GzEncoder::new(file, Compression::fast()))),
        false => Box::new(file),
    })
}

fn mutex(events: u64, path: &Path) -> io::Result<()> {
    let habits = Habits {
        owners: true,
        fences: true,
        sweeps: 60,
        ..Habits::default()
    };
    let shape = Shape {
        clients: 10,
        operations: events / 2 + events / 150,
        unknown: 0,
        lag: 30,
    };
    let mut clients = LockClients::new(FencedMutex { leased: false }, habits, 10);
    let mut ops = history(&mut clients, shape, &mut Rng(1));
    forget(&mut ops, shape.clients);
    let mut out = Writer::new(out(path)?);
    for event in of_lock(&ops).take(events as usize) {
        out.write(&event)?;
    }
    out.flush()
}

/// Drops one response in a hundred. The client then continues under a new process id.
fn forget(ops: &mut [Timed<LockOp>], clients: u64) {
    let mut rng = Rng(2);
    let mut process: Vec<u64> = (0..clients).collect();
    let mut fresh = clients;
    for o in ops {
        let client = &mut process[o.op.owner as usize];
        o.process = *client;
        if rng.percent(1) && o.ret != NEVER {
            (o.ret, o.op.answer) = (NEVER, Answer::Unknown);
            o.op.fence = None;
            (*client, fresh) = (fresh, fresh + 1);
        }
    }
}

fn check(model: &str, path: &Path) -> Result<(), Box<dyn Error>> {
    let checked = check_stream(&mut Reader::open(path)?, model, None, &Options::default());
    if let Some(error) = checked.read_error {
        return Err(error.into());
    }
    println!("{}", verdict(&checked.report?.outcome));
    Ok(())
}

fn search(model: &str, path: &Path) -> Result<(), Box<dyn Error>> {
    let history = fencepost_history::read_bytes(std::fs::read(path)?)?;

    // The checker decodes and pairs all events before it searches.
    let mut before = Ok(0.0);
    let end_of_reading = std::iter::from_fn(|| {
        before = cpu_seconds();
        None
    });
    let events = history.events.iter().chain(end_of_reading);
    let report = check_events(events, model, None, &Options::default())?;
    let seconds = cpu_seconds()? - before?;

    println!("{} {seconds}", verdict(&report.outcome));
    Ok(())
}

/// The process's CPU clock would be too coarse, because the comparison sets a limit on CPU time.
fn cpu_seconds() -> nix::Result<f64> {
    let usage = getrusage(UsageWho::RUSAGE_SELF)?;
    Ok((usage.user_time() + usage.system_time()).num_microseconds() as f64 / 1e6)
}

fn verdict(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Linearizable => "legal",
        Outcome::Violated(_) => "illegal",
        Outcome::Unknown(_) => "undecided",
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match &args[..] {
        [verb, events, path] if verb == "write" => Ok(mutex(events.parse()?, Path::new(path))?),
        [verb, model, path] if verb == "check" => check(model, Path::new(path)),
        [verb, model, path] if verb == "search" => search(model, Path::new(path)),
        _ => Err("usage: measure write EVENTS FILE.jsonl[.gz] | check|search MODEL FILE".into()),
    }
}
