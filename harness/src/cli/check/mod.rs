//! `fencepost check`: repeats the checks of a saved run, or checks a history or log file for
//! linearizability against a model, such as a mutex or a register.

mod answer;
mod app_case;
mod job;
mod logs;
mod mapping;
mod origin;
mod propose;
mod unread;

use std::fs::File;
use std::io::{BufWriter, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};

use fencepost_checker::judge::JudgeError;
use fencepost_checker::{
    CheckError, Engine, Intake, Leases, MODELS, ModelEntry, ModelKind, Options, Outcome, OwnerBy,
    exit,
};
use fencepost_findings::file::write_whole;
use fencepost_findings::{CaseResult, FINDINGS_FILE};
use fencepost_history::import::{Settings, Unit};
use fencepost_history::{F, ReadError, Value, Writer, saved, units};
use fencepost_reports::Pass;
use fencepost_reports::terminal::Digest;
use fencepost_reports::thresholds::Thresholds;
use fencepost_secrets::out::raw;
use fencepost_systems::outputs;
use fencepost_systems::scenario::absolute_time;

use self::job::{Job, LeaseFrom, Trouble};
use self::mapping::Mapping;
use self::origin::Origin;
use super::app::CaseFolder;
use super::process::fail;
use super::show;

/// Check a saved run again, or check a history file
///
/// For a run folder, this repeats all checks and writes verdict.json and findings.json.
///
/// A history file or Jepsen store folder is checked for linearizability against --model. The file
/// may be JSON lines, a JSON array, CSV, an application log, Jepsen's EDN or text format, or
/// test.jepsen, and may be compressed with gzip or zstd. Several files, such as the logs of several
/// hosts, are merged by time.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// A run folder, one or more history or log files, or - for standard input
    #[arg(default_value = "runs/latest", value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// The model to check a file against, such as owner-mutex, fenced-mutex or register (see
    /// `fencepost list models`)
    #[arg(long)]
    model: Option<String>,
    /// The initial value of a register, map, queue or set, or the initial holder of a lock, as
    /// JSON
    #[arg(long)]
    initial: Option<String>,
    /// Stop reading and searching after this time, such as 30s
    #[arg(long, value_parser = absolute_time)]
    limit: Option<Duration>,
    /// The memory limit for reading and searching, such as 500MB or 4GiB
    #[arg(long, value_parser = units::size, default_value = "4G")]
    memory: u64,
    /// The algorithm: auto, fast, search, or both to compare their results
    #[arg(long, default_value = "auto")]
    engine: Engine,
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
    #[command(flatten)]
    reading: Mapping,
    /// Read the logs with the options in this file, which --save-mapping writes, or with a
    /// built-in mapping such as client-go
    #[arg(long, value_name = "FILE")]
    mapping: Option<PathBuf>,
    /// Write how the logs were read to this new TOML file
    #[arg(long, value_name = "FILE")]
    save_mapping: Option<PathBuf>,
    /// The logs have every line, so a grant that follows another without a release is a violation
    #[arg(long)]
    complete: bool,
    /// The most by which the clocks of any two hosts differ, such as 100ms; every operation is
    /// made this much longer
    #[arg(long, value_name = "DURATION", value_parser = units::duration)]
    clock_skew: Option<Duration>,
    /// The lease of grants that do not give their own, such as 30s
    #[arg(long, value_name = "DURATION", value_parser = lease)]
    ttl: Option<Duration>,
    /// The unit of a lease field whose name has none: s, ms, us or ns
    #[arg(long, value_name = "UNIT")]
    ttl_unit: Option<Unit>,
    /// Whether a lease in an application log counts from its request or from its grant
    #[arg(long, value_name = "LINE")]
    lease_from: Option<LeaseFrom>,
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
    let absent = |path: &&PathBuf| !path.exists() && *path != Path::new("-");
    if let Some(path) = args.paths.iter().find(absent) {
        let what = format!("{}: no such run folder or history file", path.display());
        return fail(exit::USAGE, what);
    }
    let path = match &args.paths[..] {
        [path] if path.is_dir() => path,
        [path] => return files(&[origin::or_log(path)], args, false),
        paths => match paths.iter().find(|path| path.is_dir()) {
            Some(dir) => {
                let what = format!("{}: pass a folder as the only path", dir.display());
                return fail(exit::USAGE, what);
            }
            None => return files(paths, args, false),
        },
    };
    if let Err(e) = outputs::check_finished(path) {
        return fail(exit::USAGE, e);
    }
    if path.join(fencepost_reports::suite::RESULTS_FILE).exists() {
        return super::test::check_again(path, args.json, || {
            fencepost_suite::check_again(path).map_err(|e| e.to_string())
        });
    }
    if let Some(results) = fencepost_suite::salvage(path) {
        return super::test::check_again(path, args.json, || Ok(results));
    }
    if let Some(case) = CaseFolder::recognize(path) {
        return app_case::check(&case, args.json);
    }
    let ours = path.join("history.jsonl");
    if ours.exists() || path.join("run.json").exists() {
        return match &args.model {
            None => folder(path, args.json, args.verbose),
            Some(_) => files(&[ours], args, true),
        };
    }
    match origin::in_store(path) {
        Ok(history) => files(&[history], args, false),
        Err(what) => fail(exit::USAGE, what),
    }
}

fn folder(dir: &Path, json: bool, verbose: bool) -> ExitCode {
    if let Err(e) = outputs::check_files(dir, &["verdict.json", FINDINGS_FILE]) {
        return fail(exit::USAGE, e);
    }
    let thresholds = match Thresholds::read(dir) {
        Ok(thresholds) => thresholds,
        Err(e) => return fail(exit::MALFORMED, e),
    };
    let (verdict, mut pass) = match Pass::judge(dir) {
        Ok(v) => v,
        Err(e @ JudgeError::Read { .. }) => return fail(exit::USAGE, e),
        Err(e) => return fail(exit::MALFORMED, e),
    };
    let (path, text) = (dir.join("verdict.json"), verdict.to_json());
    let has_changed = !saved::read_text(&path).is_ok_and(|old| old == text);
    // A read-only folder can still be checked.
    let written = write_whole(&path, &text);
    if let Err(e) = &written {
        eprintln!("warning: verdict.json: {e}");
    }
    let mut code = verdict.exit_code;
    if let Some(findings) = pass.findings() {
        code = findings.exit_code();
        if let (Ok(()), Err(e)) = (&written, findings.write_run(dir)) {
            eprintln!("warning: {e}");
        }
    }

    // A case of a test can fail by its evidence or its trace, which the checker does not read.
    if code != exit::VIOLATED {
        match fencepost_suite::failure_of_attempt(dir) {
            Ok(Some(case)) => return failed_case(&case, json.then_some(text.as_str())),
            Ok(None) => {}
            Err(e) => return fail(exit::MALFORMED, e),
        }
    }

    // The digest is read from verdict.json, so it would be stale if that was not written.
    let digest = if written.is_err() {
        None
    } else if has_changed && has_reports(dir) {
        let rendered = Digest::render(dir, pass);
        rendered.inspect_err(|e| eprintln!("warning: {e}")).ok()
    } else if json {
        None
    } else {
        Digest::read(dir, pass).ok()
    };

    if json {
        raw(text.trim_end())
    } else {
        let digest = digest.unwrap_or_else(|| Digest::unread(&thresholds));
        show::saved_run(dir, &digest, &verdict, &[], verbose);
    }
    ExitCode::from(thresholds.exit_code(code))
}

/// Reports a case that has failed although its history has no violation. `json` is the text of
/// `verdict.json`, if the user has asked for that.
fn failed_case(case: &CaseResult, json: Option<&str>) -> ExitCode {
    if let Some(text) = json {
        raw(text.trim_end());
    } else {
        if let Some(failure) = &case.failure {
            show::wrapped("Evidence: ", &failure.explanation);
        }
        show::wrapped("FAIL ", case.headline());
    }
    ExitCode::from(exit::VIOLATED)
}

/// Whether the folder has reports that Fencepost wrote, which must agree with its verdict.
fn has_reports(dir: &Path) -> bool {
    dir.join("report.html").is_file() && outputs::check_files(dir, &outputs::REPORTS).is_ok()
}

/// Checks history files. `ours` is true for the history of a run folder.
fn files(paths: &[PathBuf], args: &Args, ours: bool) -> ExitCode {
    check_files(paths, args, ours).unwrap_or_else(|usage| fail(exit::USAGE, usage))
}

fn check_files(paths: &[PathBuf], args: &Args, ours: bool) -> Result<ExitCode, String> {
    if let Some(page) = &args.html {
        outputs::check_file(page).map_err(|e| e.to_string())?;
    }
    let deadline = args
        .limit
        .and_then(|limit| Instant::now().checked_add(limit));
    let mut mapping = match &args.mapping {
        Some(file) => args.reading.over_file(file, true)?,
        None => args.reading.clone(),
    };
    let settings = args.settings(&mapping, deadline)?;
    let origin = Origin::open(paths, settings.reading.clone())?;
    let watchdog = args
        .limit
        .map(|limit| job::watchdog(limit, args.model.clone(), args.json));
    let kind = args.model.as_deref().and_then(|model| model.parse().ok());
    let mut built_in = None;
    if args.mapping.is_none() && kind.is_none_or(ModelKind::is_lock) {
        built_in = mapping.built_in_for(&origin.inputs, &settings);
    }
    if let Some(name) = built_in {
        mapping = mapping.over_file(Path::new(name), false)?;
    }
    let settings = args.settings(&mapping, deadline)?;
    let Some(model) = &args.model else {
        return suggest_model(&origin, &settings, args)
            .map_or_else(|trouble| Ok(refused(&trouble, &origin)), Err);
    };
    let checked = args.job(model, settings, ours)?.run(&origin);
    drop(watchdog);
    let note = built_in.map(|name| {
        format!("read with the built-in mapping {name}; --save-mapping FILE writes a copy to edit")
    });
    let mut answer = match checked {
        Ok(answer) => answer,
        Err(trouble) => {
            note.iter().for_each(|note| eprintln!("note: {note}"));
            return Ok(refused(&trouble, &origin));
        }
    };
    let is_violated = matches!(answer.report.outcome, Outcome::Violated(_));
    if is_violated && !args.independent && propose::has_independent_keys(&origin) {
        return Err(format!(
            "{}: its values are [key value] pairs, as with Jepsen's independent keys; add --independent",
            origin.name
        ));
    }
    answer.summary.splice(..0, note.clone());
    answer.report.notes.extend(note);
    if let Some(to) = &args.save_mapping {
        mapping.save(&answer.fields, to)?;
    }

    // A page that cannot be written must not hide the verdict.
    let page = args.html.as_ref().map(|to| answer.page(&origin.name, to));
    let code = answer.tell(args.json);
    Ok(match page {
        Some(Err(e)) if is_violated => fail(exit::VIOLATED, e),
        Some(Err(e)) => fail(exit::HARNESS, e),
        _ => code,
    })
}

impl Args {
    /// The settings for reading the files, except those that depend on the model.
    fn settings(&self, mapping: &Mapping, deadline: Option<Instant>) -> Result<Settings, String> {
        let mut settings = mapping.settings()?;
        settings.reading.longest = (self.memory / 32).clamp(1 << 20, 64 << 20) as usize;
        settings.deadline = deadline;
        let given = self.reading.settings()?.map.into_iter();
        settings.required = given.map(|(from, _)| from).collect();
        settings.has_initial = self.initial.is_some();
        settings.independent = self.independent;
        settings.owner = match &self.owner {
            Some(OwnerBy::Process) => Some("process".to_owned()),
            Some(OwnerBy::Member(field)) => Some(field.clone()),
            _ => None,
        };
        settings.fence.clone_from(&self.fence);
        settings.clock_skew = self.clock_skew.unwrap_or_default();
        settings.memory = Some(self.memory);
        Ok(settings)
    }

    fn job<'a>(
        &self,
        model: &'a str,
        mut settings: Settings,
        ours: bool,
    ) -> Result<Job<'a>, String> {
        let initial = self.initial.as_deref().map(initial).transpose()?;
        let kind = model.parse::<ModelKind>().map_err(|e| e.to_string())?;
        settings.locks = kind.is_lock();
        settings.tokens = kind.has_tokens();
        settings.leases = Leases::apply_to(kind);
        settings.single_holder = settings.leases
            || matches!(
                kind,
                ModelKind::FencedMutex | ModelKind::Shared | ModelKind::WeightedSemaphore { .. }
            );
        if self.ttl.is_some() && !settings.leases {
            return Err("--ttl needs the model fenced-mutex-leased, owner-mutex or mutex".into());
        }
        if ours {
            // A run's history has both lock and store operations, and a model knows only one kind.
            settings.ignore.extend(others(model));
        }
        let mut leases = Leases::default();
        (leases.ttl, leases.ttl_unit) = (self.ttl, self.ttl_unit);
        leases.unit_is_certain = settings.time_unit.is_some();
        let options = Options {
            engine: self.engine,
            limit: self.limit,
            memory: self.memory,
            bound_process: true,
            intake: Intake {
                ignore: settings.ignore.clone(),
                map: settings.map.clone(),
                independent: self.independent,
                owner: self.owner.clone().unwrap_or_default(),
                fence: self.fence.clone(),
                no_fence: self.no_fence,
            },
            prefix: true,
            picture: self.html.is_some(),
            ..Options::default()
        };
        Ok(Job {
            model,
            kind,
            initial,
            options,
            settings,
            leases,
            is_complete: self.complete,
            lease_from: self.lease_from,
            must_import: self.save_mapping.is_some() || self.mapping.is_some(),
        })
    }
}

/// The operations of Fencepost's own histories that `model` does not know.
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

fn refusal(trouble: &Trouble, origin: &Origin, here: &Path) -> (u8, String) {
    let named = |e: &dyn std::fmt::Display| format!("{}: {e}", origin.name);
    match trouble {
        Trouble::Read(e @ ReadError::Io { .. }) => (exit::USAGE, e.to_string()),
        Trouble::Read(e) => (exit::MALFORMED, named(e)),
        Trouble::Import(e) => match &e.error {
            io @ ReadError::Io { .. } => (exit::USAGE, io.to_string()),
            _ => (exit::MALFORMED, e.to_string()),
        },
        Trouble::Check(e @ CheckError::Malformed { .. }) => (exit::MALFORMED, named(e)),
        Trouble::Check(e @ CheckError::Disagreement { .. }) => {
            let kept = match keep(origin, here) {
                Ok(kept) => format!("it is saved as {}", kept.display()),
                Err(why) => format!("it could not be saved: {why}"),
            };
            (exit::INTERNAL, format!("{e}; {kept}"))
        }
        Trouble::NoHandoff(what) => (exit::MALFORMED, named(what)),
        Trouble::Check(e) => (exit::USAGE, e.to_string()),
        Trouble::Cut(e, before) => (exit::MALFORMED, format!("{}; {before}", named(e))),
    }
}

/// Saves a history on which the engines disagree as JSON lines, without overwriting a file.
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
        .ok_or("all candidate file names are taken; remove old disagreement-*.jsonl files")??;
    let mut out = Writer::new(BufWriter::new(file));
    if let Err(e) = out.write_all(&history.events).and_then(|()| out.flush()) {
        std::fs::remove_file(&kept)?;
        return Err(e.into());
    }
    Ok(kept)
}

fn lease(text: &str) -> Result<Duration, String> {
    let lease = units::duration(text).map_err(|e| e.to_string())?;
    if lease < Duration::from_millis(1) {
        return Err(
            "a lease must last at least 1ms; if the lock does not expire, omit --ttl".into(),
        );
    }
    Ok(lease)
}

fn initial(text: &str) -> Result<Value, String> {
    let json: serde_json::Value = serde_json::from_str(text)
        .map_err(|e| format!("--initial {text}: {e}; strings need quotes"))?;
    Ok(Value::from(&json))
}

/// The message for a missing `--model`. It suggests only a model that can read the history.
fn suggest_model(origin: &Origin, settings: &Settings, args: &Args) -> Result<String, Trouble> {
    let read = |model: &str, has_keys: bool| {
        // The number of permits does not affect how a history is read.
        let model = model.replace(":N", &format!(":{}", u32::MAX));
        let mut job = args.job(&model, settings.clone(), false)?;
        job.settings.independent |= has_keys;
        job.options.intake.independent |= has_keys;
        // The verdict is not needed, so the search ends at once.
        (job.options.max_states, job.options.prefix) = (Some(1), false);
        match job.run(origin) {
            Ok(_) | Err(Trouble::NoHandoff(_)) => Ok(()),
            Err(trouble) => Err(refusal(&trouble, origin, Path::new(".")).1),
        }
    };
    propose::model(origin, settings, read)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::Reading;

    use super::*;

    #[test]
    fn a_disagreement_is_internal_and_its_history_is_kept() {
        let dir = tempfile::tempdir().unwrap();
        let events = "{\"index\":3,\"time\":1,\"process\":0,\"type\":\"invoke\",\"f\":\"acquire\",\"value\":null}\n";
        let file = dir.path().join("mine.jsonl");
        std::fs::write(&file, events).unwrap();
        let origin = Origin::open(&[file], Reading::default()).unwrap();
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
}
