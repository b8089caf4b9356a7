//! Checks every history of a folder and prints file, verdict, milliseconds, peak memory.
//!
//! DIR holds `verdicts.tsv` (file, model, verdict, …). Milliseconds are for pairing
//! and checking, the least of three runs (of up to fifty short ones); parsing is printed apart.
//! Peak memory is the process's so far.

use std::path::Path;
use std::time::{Duration, Instant};

use fencepost_checker::{CheckError, Options, Outcome, Report, check_history};
use fencepost_history::{History, Value, read_path};

use super::{Done, peak};

fn initial(file: &str, model: &str) -> Option<Value> {
    match model {
        _ if file.starts_with("porcupine/") => None,
        "register" | "cas-register" | "fenced-register" | "multi-register" => Some(Value::Int(0)),
        _ => None,
    }
}

/// Least milliseconds of three runs, of more where they are short, of one where it takes long.
fn check(
    history: &History,
    file: &str,
    model: &str,
    options: &Options,
) -> Result<(Report, f64), CheckError> {
    let initial = initial(file, model);
    let mut best: Option<(Report, f64)> = None;
    let mut spent = 0.0;
    for n in 0..50 {
        let start = Instant::now();
        let report = check_history(history, model, initial.as_ref(), options)?;
        let ms = start.elapsed().as_secs_f64() * 1e3;
        if best.as_ref().is_none_or(|b| ms < b.1) {
            best = Some((report, ms));
        }
        spent += ms;
        if ms > 2e3 || (n >= 2 && spent > 20.0) {
            break;
        }
    }
    best.ok_or_else(|| unreachable!("ran at least once"))
}

pub fn run(args: &[String]) -> Done {
    let mut args = args.iter();
    let dir = args.next().ok_or("give the folder of histories")?;
    let (mut pattern, mut options) = (
        String::new(),
        Options {
            limit: Some(Duration::from_secs(30)),
            ..Options::default()
        },
    );
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--engine" => options.engine = args.next().ok_or("--engine needs a name")?.parse()?,
            "--limit" => {
                options.limit = Some(Duration::from_secs_f64(
                    args.next().ok_or("--limit needs seconds")?.parse()?,
                ))
            }
            "--whole" => options.partition = false,
            _ => pattern = arg.clone(),
        }
    }
    let verdicts = std::fs::read_to_string(Path::new(dir).join("verdicts.tsv"))?;
    let (mut total, mut wrong, mut unknown) = (0.0, 0, 0);
    for line in verdicts.lines().skip(1) {
        let fields: Vec<&str> = line.split('\t').collect();
        let [file, model, expected, ..] = fields[..] else {
            continue;
        };
        if !file.contains(&pattern) {
            continue;
        }
        let start = Instant::now();
        let history = read_path(&Path::new(dir).join(file))?;
        let parse = start.elapsed().as_secs_f64() * 1e3;
        let (report, ms) = match check(&history, file, model, &options) {
            Ok(done) => done,
            Err(e) => {
                wrong += 1;
                println!("{file:<52} ERROR {e}");
                continue;
            }
        };
        let verdict = match &report.outcome {
            Outcome::Linearizable => "linearizable",
            Outcome::Violated(_) => "violation",
            Outcome::Unknown(_) => "unknown",
        };
        let mark = if expected == "?" || expected == verdict {
            ""
        } else {
            "  WRONG"
        };
        unknown += u32::from(verdict == "unknown");
        wrong += u32::from(!mark.is_empty());
        total += ms;
        println!(
            "{file:<52} {verdict:<13} {:<7} {ms:>9.2} ms  parse {parse:>7.1} ms  peak {:>5} MB{mark}",
            report.decided_by,
            peak::megabytes()
        );
    }
    println!("total {total:.1} ms, {wrong} wrong, {unknown} unknown");
    Ok(())
}
