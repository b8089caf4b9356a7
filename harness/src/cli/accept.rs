//! `fencepost accept`: adds the bugs that a run or a test found to a file of known findings. A
//! later one that is given this file with `--known` fails only on new findings.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_findings::file::write_named;
use fencepost_findings::known::KnownFindings;
use fencepost_findings::{CaseResult, GapCause, RUN, Results};
use fencepost_suite::known_file;
use fencepost_systems::refusal;

use super::process::fail;
use super::show;
use crate::batch;

const HEADER: &str = "\
# Known findings. Pass this file with --known, and they do not fail a run or a test.
# See `fencepost explain known-findings`.
";

/// Record findings as known, so that only new ones fail
///
/// The entries are appended to the file. They also record the gaps that fail it. Give each a
/// reason and a link, commit the file, and pass it to `fencepost run`, `fencepost test` or
/// `fencepost ci` with --known.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Folders of `fencepost run`, `fencepost test` or `fencepost ci`
    #[arg(default_value = "runs/latest", value_name = "DIR")]
    results: Vec<PathBuf>,
    /// The file of known findings
    #[arg(long, value_name = "FILE", default_value = "known-findings.toml")]
    known: PathBuf,
    /// Replace the entries that accept a whole class of bugs, as those of earlier releases do,
    /// with entries for just these findings; the old entries stay in the file as comments
    #[arg(long)]
    narrow: bool,
}

pub(crate) fn main(args: &Args) -> ExitCode {
    accept(args).map_or_else(|e| fail(exit::USAGE, e), |()| ExitCode::SUCCESS)
}

fn accept(args: &Args) -> Result<(), String> {
    let name = args.known.display().to_string();
    let mut text = match refusal::load(&args.known) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => HEADER.into(),
        loaded => loaded.map_err(|e| format!("cannot read {name}: {e}"))?,
    };
    let mut known = known_file::parse(&name, &text)?;
    let (old_text, old) = (text.clone(), known.clone());
    let tests: Result<Vec<_>, _> = args.results.iter().map(|dir| results_in(dir)).collect();
    let tests = tests?.concat();
    if args.narrow {
        let wide = known.wide_entries_for(&tests);
        text = commented_out(&text, &wide);
        known = known_file::parse(&name, &text)
            .ok()
            .filter(|left| left.entries.len() + wide.len() == old.entries.len())
            .ok_or_else(|| {
                format!("cannot narrow {name}; write its entries as [[finding]] tables")
            })?;
    }
    if tests.iter().any(|results| results.stopped_early) {
        eprintln!(
            "warning: the test stopped early, so other cases may still fail with the same bug; \
             run it without --fail-fast, and accept its results too"
        );
    }

    for (system, mut cases) in to_accept(&tests) {
        cases.retain(|case| known.of(system, case).is_none());
        let Some(first) = cases.first() else {
            continue;
        };

        let added = KnownFindings {
            entries: old.entries_for(system, &cases),
            ..KnownFindings::default()
        };
        let table = toml::to_string_pretty(&added).map_err(|e| e.to_string())?;
        text += &format!("\n# {}\n{table}", first.headline());
        show::wrapped("Added ", &first.title());
        for entry in &added.entries {
            show::wrapped("  It covers ", &entry.coverage());
        }
        known.entries.extend(added.entries);
    }
    if text == old_text && args.known.exists() {
        let read: Vec<_> = args.results.iter().map(|d| d.to_string_lossy()).collect();
        let read = read.join(", ");
        println!("{name} was not changed, because there is no new finding or gap in {read}.");
        return Ok(());
    }
    // Appending can break a file that lists its findings inline.
    known_file::parse(&name, &text)
        .map_err(|_| format!("cannot append to {name}; write its entries as [[finding]] tables"))?;
    write_named(&args.known, text).map_err(|e| format!("cannot write {name}: {e}"))?;
    show::wrapped(
        "",
        &format!(
            "Wrote {name}. Give each finding a reason. Then pass the file with `--known`, or name it as `known` in your gate file."
        ),
    );
    Ok(())
}

/// The findings and the gaps of all results, each with the name of its system.
///
/// A run's violation whose fault is unclear comes last, because the entry for a clearer one may
/// cover it.
fn to_accept(tests: &[Results]) -> Vec<(&str, Vec<&CaseResult>)> {
    let (mut clear, mut unclear) = (Vec::new(), Vec::new());
    for results in tests {
        let system = results.lock.name.as_str();
        for mut cases in results.findings() {
            let is_unclear = |case: &mut &CaseResult| {
                case.id == RUN && case.failure.as_ref().is_some_and(|f| f.faults().len() > 1)
            };
            unclear.extend((cases.extract_if(.., is_unclear)).map(|case| (system, vec![case])));
            clear.push((system, cases));
        }

        // If the test never reached a method, it has tested nothing about that method.
        let gaps = results.gaps().filter(|case| {
            case.id != case.method && case.gap().is_some_and(GapCause::needs_acceptance)
        });
        clear.push((system, gaps.collect()));
    }
    [clear, unclear].concat()
}

/// Turns the `[[finding]]` tables at these positions into comments.
fn commented_out(text: &str, positions: &[usize]) -> String {
    let (mut result, mut tables, mut is_selected) = (String::new(), 0, false);
    for line in text.split_inclusive('\n') {
        if line.trim_start().starts_with("[[") {
            is_selected = positions.contains(&tables);
            tables += 1;
        }
        if is_selected && !line.trim().is_empty() && !line.starts_with('#') {
            result += "# ";
        }
        result += line;
    }
    result
}

/// Reads the findings in `dir`, or those of every test and run if `fencepost ci` wrote `dir`.
fn results_in(dir: &Path) -> Result<Vec<Results>, String> {
    let rows = batch::rows_of(&dir.join("ci.json")).unwrap_or_default();
    let folders = rows.iter().map(|row| dir.join(&row.planned.run));
    let mut all = Vec::new();
    for folder in folders.chain([dir.into()]) {
        let Some(results) = Results::open(&folder)? else {
            continue;
        };
        // Such a result has gaps that are no property of the lock, and may lack some violations.
        if let Some(why) = results.why_unfinished() {
            return Err(format!(
                "{} did not finish ({why}), so nothing was accepted; run it again",
                folder.display()
            ));
        }
        all.push(results);
    }

    if all.is_empty() {
        return Err(format!(
            "{} has no results; name the folder of a run, a test or a gate",
            dir.display()
        ));
    }
    Ok(all)
}
