//! `fencepost accept`: adds the bugs that a run or a test found to a file of known findings. A
//! later one that is given this file with `--known` fails only on new findings.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use fencepost_checker::exit;
use fencepost_findings::known::KnownFindings;
use fencepost_reports::suite::{GapCause, Results};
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
    for results in &tests {
        if results.stopped_early {
            eprintln!(
                "warning: the test stopped early, so other cases may still fail with the same bug; \
                 run it without --fail-fast, and accept its results too"
            );
        }

        // If the test never reached a method, it has tested nothing about that method.
        let gaps = results.gaps().filter(|case| {
            case.id != case.method && case.gap().is_some_and(GapCause::needs_acceptance)
        });
        for mut cases in results.findings().into_iter().chain([gaps.collect()]) {
            cases.retain(|case| known.of(&results.lock.name, case).is_none());
            if cases.is_empty() {
                continue;
            }
            let headline = cases[0].headline();
            let added = KnownFindings {
                entries: old.entries_for(&results.lock.name, &cases),
                ..KnownFindings::default()
            };
            let table = toml::to_string_pretty(&added).map_err(|e| e.to_string())?;
            text += &format!("\n# {headline}\n{table}");
            show::wrapped("Added ", &cases[0].title());
            known.entries.extend(added.entries);
        }
    }
    if text == old_text && args.known.exists() {
        let read: Vec<_> = args.results.iter().map(|d| d.to_string_lossy()).collect();
        let read = read.join(", ");
        println!("{name} already has every finding of {read}, and was not changed.");
        return Ok(());
    }
    // Appending can break a file that lists its findings inline.
    known_file::parse(&name, &text)
        .map_err(|_| format!("cannot append to {name}; write its entries as [[finding]] tables"))?;
    let target = args.known.canonicalize().unwrap_or(args.known.clone());
    let staged = target.with_extension(format!("{}.new", std::process::id()));
    let written = std::fs::write(&staged, text).and_then(|()| std::fs::rename(&staged, &target));
    written.map_err(|e| format!("cannot write {name}: {e}"))?;
    show::wrapped(
        "",
        &format!(
            "Wrote {name}. Give each finding a reason. Then pass the file with `--known`, or name it as `known` in your gate file."
        ),
    );
    Ok(())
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
    let rows = batch::Results::rows_of(&dir.join("ci.json")).unwrap_or_default();
    let folders = rows.iter().map(|row| dir.join(&row.planned.run));
    let all = folders
        .chain([dir.into()])
        .filter_map(|folder| batch::findings::read(&folder));

    let all: Vec<Results> = all.collect::<Result<_, _>>()?;
    if all.is_empty() {
        return Err(format!(
            "{} has no results; name the folder of a run, a test or a gate",
            dir.display()
        ));
    }
    Ok(all)
}
