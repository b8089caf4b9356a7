//! Measures the checker's figures in docs/reference/measured.md: `cargo run --release -p
//! fencepost-checker --example measure -- WHAT …`
//!
//! - `histories DIR [PATTERN] [--engine E] [--limit S] [--whole]`: checks every history of a
//!   folder.
//! - `judge DIR …`: judges run folders again, and compares with their `verdict.json`.
//! - `limits`: histories made to overrun a limit of one second.
//! - `live [MILLIONS …]`: memory of the lock-safety checks during a run.
//! - `read [EVENTS | FILE]`: events a second of the reader.
//! - `write EVENTS FILE.jsonl[.gz] | DIR`: a good history, or a run folder, of any length.

mod generate;
mod histories;
mod judge;
mod limits;
mod live;
mod peak;
mod read;

type Done = Result<(), Box<dyn std::error::Error>>;

fn main() -> Done {
    let mut args = std::env::args().skip(1);
    let what = args.next().unwrap_or_default();
    let args: Vec<String> = args.collect();
    match what.as_str() {
        "histories" => histories::run(&args),
        "judge" => judge::run(&args),
        "limits" => limits::run(),
        "live" => live::run(&args),
        "read" => read::run(&args),
        "write" => generate::run(&args),
        _ => Err("say what: histories, judge, limits, live, read or write".into()),
    }
}
