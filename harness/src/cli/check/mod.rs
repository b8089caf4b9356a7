//! `fencepost check`: a run folder by its checks, or a history file by a model.

mod answer;
mod origin;
mod propose;

use std::fs::File;
use std::io::{BufWriter, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use fencepost_checker::judge::{JudgeError, judge};
use fencepost_checker::{
    CheckError, Engine, Intake, MODELS, ModelEntry, Options, OwnerBy, Report, Unjudged,
    check_history, check_records, exit,
};
use fencepost_history::{F, History, ReadError, Reading, Shape, Value, Writer};
use fencepost_nemesis::schedule::Span;
use fencepost_reports::Pass;
use fencepost_reports::terminal::Digest;

use self::answer::Answer;
use self::origin::Origin;
use super::process::fail;
use super::show;
use crate::out::raw;
use crate::scenario::longest;

/// Check a saved run again, or check a history file
///
/// For a run folder, this repeats all checks and writes verdict.json.
///
/// A history file or Jepsen store folder is checked for linearizability against --model. The file
/// may be JSON lines, a JSON array, Jepsen's EDN or text format, or test.jepsen, and may be
/// compressed with gzip or zstd.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// A run folder, a history file, or - for standard input
    #[arg(default_value = "runs/latest")]
    path: PathBuf,
    /// The model to check a file against, such as owner-mutex, fenced-mutex or register (see
    /// `fencepost list models`)
    #[arg(long)]
    model: Option<String>,
    /// The initial value of a register, map, queue or set, or the initial holder of a lock, as
    /// JSON
    #[arg(long)]
    initial: Option<String>,
    /// Stop searching after this time, such as 30s
    #[arg(long)]
    limit: Option<Span>,
    /// The memory limit for reading and searching, such as 4G
    #[arg(long, value_parser = bytes, default_value = "4G")]
    memory: u64,
    /// The algorithm: auto, fast, search, or both to compare their results
    #[arg(long, default_value = "auto")]
    engine: Engine,
    /// Skip and count the operations with this name; may be repeated
    #[arg(long, value_name = "NAME")]
    ignore: Vec<String>,
    /// Rename an operation, such as get=read; may be repeated
    #[arg(long, value_name = "OLD=NEW", value_parser = mapped)]
    map: Vec<(String, String)>,
    /// Check each key separately; values are [key value] pairs, as with Jepsen's independent keys,
    /// or objects with a key and a value
    #[arg(long)]
    independent: bool,
    /// The field of a value that names the lock's owner, or `process` [default: a field named
    /// owner, client or client_id]
    #[arg(long, value_name = "FIELD")]
    owner: Option<OwnerBy>,
    /// The field of a value that holds the fencing token, or `value` if the whole value is the
    /// token
    #[arg(long, value_name = "FIELD")]
    fence: Option<String>,
    /// A token value that means "no token", such as Hazelcast's 0
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    no_fence: Option<i128>,
    /// Read a history that uses other field names
    ///
    /// For events, write a mapping such as process=client,time=ts,f=op. If each record is a whole
    /// operation, write call=start,return=end,output=result. Event types can be renamed too, such
    /// as ok=success.
    #[arg(long, value_name = "OURS=THEIRS,…")]
    fields: Option<Shape>,
    /// Write an HTML page with a diagram of the violation to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
    /// Print JSON instead of text
    #[arg(long)]
    json: bool,
    /// Also print a run's trace and the result of every check
    #[arg(long, conflicts_with = "json")]
    verbose: bool,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    let path = &args.path;
    if !path.exists() && path != Path::new("-") {
        let what = format!("{}: no such run folder or history file", path.display());
        return fail(exit::USAGE, what);
    }
    if !path.is_dir() {
        return file(path, args, false);
    }
    if path.join(fencepost_reports::suite::RESULTS_FILE).exists() {
        return super::test::check_again(path, args.json);
    }
    let ours = path.join("history.jsonl");
    if ours.exists() || path.join("run.json").exists() {
        return match &args.model {
            None => folder(path, args.json, args.verbose),
            Some(_) => file(&ours, args, true),
        };
    }
    match origin::in_store(path) {
        Ok(history) => file(&history, args, false),
        Err(what) => fail(exit::USAGE, what),
    }
}

fn folder(dir: &Path, json: bool, verbose: bool) -> ExitCode {
    let judged = match json {
        true => judge(dir).map(|verdict| (verdict, Pass::default())),
        false => Pass::judge(dir),
    };
    let (verdict, pass) = match judged {
        Ok(v) => v,
        Err(e @ JudgeError::Read { .. }) => return fail(exit::USAGE, e),
        Err(e) => return fail(exit::MALFORMED, e),
    };
    // A folder that cannot be written to can still be judged.
    let written = std::fs::write(dir.join("verdict.json"), verdict.to_json());
    if let Err(e) = &written {
        eprintln!("warning: verdict.json: {e}");
    }
    if json {
        raw(verdict.to_json().trim_end())
    } else {
        // The digest is read from verdict.json, so it would be stale if that was not written.
        let digest = written.ok().and_then(|()| Digest::read(dir, pass).ok());
        show::saved_run(dir, &digest.unwrap_or_default(), &verdict, &[], verbose);
    }
    ExitCode::from(verdict.exit_code)
}

fn file(path: &Path, args: &Args, ours: bool) -> ExitCode {
    let reading = Reading {
        longest: (args.memory / 32).clamp(1 << 20, 64 << 20) as usize,
        shape: args.fields.clone().unwrap_or_default(),
    };
    let origin = match Origin::open(path, reading) {
        Ok(origin) => origin,
        Err(e) => return fail(exit::USAGE, e),
    };
    let Some(model) = &args.model else {
        return match propose::model(&origin) {
            Ok(what) => fail(exit::USAGE, what),
            Err(e) => refused(&Trouble::Read(e), &origin),
        };
    };
    let initial = match args.initial.as_deref().map(initial).transpose() {
        Ok(v) => v,
        Err(e) => return fail(exit::USAGE, e),
    };
    let mut ignore = args.ignore.clone();
    if ours {
        // A run's history has a lock and a store in it; each model knows one of them.
        ignore.extend(others(model));
    }
    let options = Options {
        engine: args.engine,
        limit: args
            .limit
            .as_ref()
            .map(|s| longest(s, Duration::from_secs(1))),
        memory: args.memory,
        bound_process: true,
        intake: Intake {
            ignore,
            map: args.map.clone(),
            independent: args.independent,
            owner: args.owner.clone().unwrap_or_default(),
            fence: args.fence.clone(),
            no_fence: args.no_fence,
        },
        prefix: true,
        picture: args.html.is_some(),
        ..Options::default()
    };
    match checked(&origin, model, initial.as_ref(), &options) {
        Ok(answer) => {
            if let Some(to) = &args.html
                && let Err(e) = answer.page(&origin.name, to)
            {
                return fail(exit::USAGE, e);
            }
            answer.tell(args.json)
        }
        Err(trouble) => refused(&trouble, &origin),
    }
}

/// Operations of our own histories that a model does not know.
fn others(model: &str) -> Vec<String> {
    let name = model.split(':').next().unwrap_or_default();
    let of = |m: &&ModelEntry| m.name.split([':', '[']).next() == Some(name);
    let known = MODELS.iter().find(of).map_or(&[][..], |m| m.operations);
    let ours = F::ALL.iter().filter(|f| f.is_operation());
    ours.map(|f| f.name())
        .filter(|f| !known.contains(f))
        .map(String::from)
        .collect()
}

fn refused(trouble: &Trouble, origin: &Origin) -> ExitCode {
    let (code, what) = refusal(trouble, origin, Path::new("."));
    fail(code, what)
}

/// Exit code and words for a file that was not judged.
fn refusal(trouble: &Trouble, origin: &Origin, here: &Path) -> (u8, String) {
    let named = |e: &dyn std::fmt::Display| format!("{}: {e}", origin.name);
    match trouble {
        Trouble::Read(e @ ReadError::Io { .. }) => (exit::USAGE, e.to_string()),
        Trouble::Read(e) => (exit::MALFORMED, named(e)),
        Trouble::Check(e @ CheckError::Malformed { .. }) => (exit::MALFORMED, named(e)),
        Trouble::Check(e @ CheckError::Disagreement { .. }) => {
            let kept = match keep(origin, here) {
                Ok(kept) => format!("it is saved as {}", kept.display()),
                Err(why) => format!("it could not be saved: {why}"),
            };
            (exit::INTERNAL, format!("{e}; {kept}"))
        }
        Trouble::Check(e) => (exit::USAGE, e.to_string()),
        Trouble::Cut(e, before) => (exit::MALFORMED, format!("{}; {before}", named(e))),
    }
}

/// Saves a history on which the engines disagree beside whatever is there, as JSON lines.
fn keep(origin: &Origin, here: &Path) -> Result<PathBuf, Box<dyn std::error::Error>> {
    let history = origin.whole()?;
    let stem = Path::new(&origin.name).file_name().unwrap_or_default();
    let stem = stem.to_string_lossy();
    let stem = stem.split('.').next().unwrap_or_default().to_owned();
    let (kept, file) = (1..)
        .map(|n| here.join(format!("disagreement-{stem}-{n}.jsonl")))
        .find_map(|p| match File::create_new(&p) {
            Err(e) if e.kind() == ErrorKind::AlreadyExists => None,
            made => Some(made.map(|f| (p, f))),
        })
        .ok_or("no name is free")??;
    let mut out = Writer::new(BufWriter::new(file));
    out.write_all(&history.events)?;
    out.flush()?;
    Ok(kept)
}

enum Trouble {
    Read(ReadError),
    Check(CheckError),
    /// Malformed from some line on, and what came before it.
    Cut(ReadError, String),
}

/// Streams the file through the check; one that is not in order is read whole and sorted.
fn checked(
    origin: &Origin,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
) -> Result<Answer, Trouble> {
    let mut reader = origin.reader().map_err(Trouble::Read)?;
    let mut broken = None;
    let records = std::iter::from_fn(|| match reader.next()? {
        Ok(record) => Some(record),
        Err(e) => {
            broken = Some(e);
            None
        }
    });
    let mut report = check_records(records, model, initial, options);
    if let Err(CheckError::Malformed { what, .. }) = &mut report {
        if let Some(damage) = reader.damage() {
            *what = format!("{damage}; here: {what}");
        }
        *what = named(what, &reader.names());
    }
    match broken {
        None => Ok(Answer::new(
            with_unread(report.map_err(Trouble::Check)?, reader.unread()),
            reader.warnings().iter().map(ToString::to_string).collect(),
            reader.names(),
        )),
        Some(ReadError::OutOfOrder { .. }) => {
            let history = origin.whole().map_err(Trouble::Read)?;
            sorted(&history, model, initial, options)
        }
        Some(e @ ReadError::Malformed { .. }) => Err(match report {
            Ok(before) if before.answered > 0 => Trouble::Cut(e, prefix(&before)),
            _ => Trouble::Read(e),
        }),
        Some(e) => Err(Trouble::Read(e)),
    }
}

fn sorted(
    history: &History,
    model: &str,
    initial: Option<&Value>,
    options: &Options,
) -> Result<Answer, Trouble> {
    let report = check_history(history, model, initial, options).map_err(Trouble::Check)?;
    Ok(Answer::new(
        with_unread(report, history.unread.clone()),
        history.warnings.iter().map(ToString::to_string).collect(),
        history.names.clone(),
    ))
}

/// Clients that have names are told by them.
fn named(text: &str, names: &[(u64, Arc<str>)]) -> String {
    let name = |text: String, (number, name): &(u64, Arc<str>)| {
        text.replace(&format!("process {number} "), &format!("{name} "))
    };
    names.iter().take(1000).fold(text.to_owned(), name)
}

fn with_unread(mut report: Report, unread: Vec<(String, u64)>) -> Report {
    let told = unread.into_iter().map(|(name, count)| Unjudged {
        what: format!("members `{name}` of events"),
        count,
    });
    report.unjudged.extend(told);
    report
}

/// The verdict on what came before a damage.
fn prefix(before: &Report) -> String {
    let word = answer::outcome(before).0;
    format!("the {} operations before it: {word}", before.operations)
}

fn mapped(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((from, to)) if !from.is_empty() && !to.is_empty() => Ok((from.into(), to.into())),
        _ => Err("write it as get=read".into()),
    }
}

fn initial(text: &str) -> Result<Value, String> {
    let json: serde_json::Value = serde_json::from_str(text)
        .map_err(|e| format!("--initial {text}: {e}; strings need quotes"))?;
    Ok(Value::from(&json))
}

/// Bytes, with K, M or G.
fn bytes(text: &str) -> Result<u64, String> {
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let shift = match &text[digits.len()..] {
        "" => 0,
        "K" | "k" => 10,
        "M" => 20,
        "G" => 30,
        _ => return Err("write it as 500M or 4G".into()),
    };
    let n: u64 = digits
        .parse()
        .map_err(|_| "write it as 500M or 4G".to_owned())?;
    n.checked_mul(1 << shift)
        .ok_or_else(|| "the size is too large".into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_disagreement_is_internal_and_its_history_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let events = "{\"index\":3,\"time\":1,\"process\":0,\"type\":\"invoke\",\"f\":\"acquire\",\"value\":null}\n";
        let file = dir.path().join("mine.jsonl");
        std::fs::write(&file, events).unwrap();
        let origin = Origin::open(&file, Reading::default()).unwrap();
        let wrong = Trouble::Check(CheckError::Disagreement {
            key: "k".into(),
            fast: "linearizable".into(),
            search: "violated".into(),
        });
        for n in 1..3 {
            let (code, what) = refusal(&wrong, &origin, dir.path());
            let kept = dir.path().join(format!("disagreement-mine-{n}.jsonl"));
            assert_eq!(code, 8);
            assert!(
                what.contains(&format!("saved as {}", kept.display())),
                "{what}"
            );
            assert!(what.contains("key k") && !what.contains('\n'), "{what}");
            assert_eq!(std::fs::read_to_string(kept).unwrap(), events);
        }
        let (code, what) = refusal(&wrong, &origin, &dir.path().join("absent"));
        assert_eq!(code, 8);
        assert!(what.contains("could not be saved"), "{what}");
    }

    #[test]
    fn sizes() {
        assert_eq!(bytes("4G"), Ok(4 << 30));
        assert_eq!(bytes("77"), Ok(77));
        for bad in ["", "G", "4T", "99999999999G", "1.5G"] {
            assert!(bytes(bad).is_err(), "{bad}");
        }
    }
}
