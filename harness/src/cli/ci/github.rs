//! Reports the results of `fencepost ci` to GitHub Actions: it prints an annotation for each
//! failure, and appends to the job summary.

use std::io::Write;
use std::path::Path;

use fencepost_checker::exit;
use fencepost_history::printable;
use fencepost_reports::row::gap_note;
use fencepost_reports::suite;
use fencepost_reports::words::clip;
use fencepost_secrets::out::raw;

use crate::batch::{Batch, Row, summary, table, test};

/// The most errors that GitHub shows for one step. It silently drops the rest.
const SHOWN: usize = 10;
/// The maximum length of an annotation, in characters.
const LONGEST: usize = 2000;

/// Prints the annotations, and appends to the job summary if GitHub provides one.
pub(crate) fn annotate(results: &Batch) {
    let mut failed = Vec::from_iter(results.rows().iter().filter(|row| row.has_failed()));
    // The failures that determine the exit code come first.
    failed.sort_by_key(|r| r.code() != Some(results.exit_code()));
    let runs = failed.into_iter().flat_map(|row| {
        let at_lines = at_lines(&results.dir().join(&row.planned.run));
        at_lines.into_iter().chain([annotation(results, row)])
    });
    let worse = results.compared().iter().filter(|c| c.code() != exit::OK);
    let mut all: Vec<String> = worse
        .map(|c| error(&c.metric, &c.said()))
        .chain(runs)
        .collect();
    if all.len() > SHOWN {
        let more = all.len() - (SHOWN - 1);
        all.truncate(SHOWN - 1);
        all.push(error(
            "fencepost",
            &format!("{more} more; see the job summary"),
        ));
    }
    all.extend(results.rows().iter().filter_map(gap_warning));
    for line in all {
        raw(printable(&line));
    }
    if let Some(path) = std::env::var_os("GITHUB_STEP_SUMMARY") {
        let append = || {
            let text = std::fs::read(results.dir().join("summary.md"))?;
            std::fs::OpenOptions::new()
                .create(true)
                .append(true)
                .open(&path)?
                .write_all(&text)
        };
        if let Err(e) = append() {
            eprintln!("warning: GITHUB_STEP_SUMMARY: {e}");
        }
    }
}

/// Builds an annotation for each new finding of the test in `dir`, at the source line that sent the
/// request. A finding without such a line in the user's project gets none.
fn at_lines(dir: &Path) -> Vec<String> {
    let Ok(test) = suite::Results::read(dir) else {
        return Vec::new();
    };
    // GitHub resolves a path from the root of the checkout, and a step may run in a folder below
    // it.
    let here = std::env::current_dir().unwrap_or_default();
    let root = std::env::var_os("GITHUB_WORKSPACE");
    let folder = root
        .and_then(|root| here.strip_prefix(root).ok())
        .unwrap_or(Path::new(""));
    let annotate = |case: &suite::CaseResult| {
        let failure = case.failure.as_ref().filter(|_| case.known.is_none())?;
        let frame = case.location()?.frames.iter().find(|f| f.in_project)?;
        let text = format!(
            "{}\nRepeat: {}",
            case.description,
            summary::shell(&case.repeat)
        );
        let (file, title) = (folder.join(&frame.file), property(failure.headline()));
        let file = property(&file.to_string_lossy());
        Some(format!(
            "::error file={file},line={},title={title}::{}",
            frame.line,
            message(&text)
        ))
    };
    test.findings()
        .iter()
        .filter_map(|cases| annotate(cases[0]))
        .collect()
}

fn annotation(results: &Batch, row: &Row) -> String {
    let command = test::repeat_finding(&row.planned, results.dir());
    let again = summary::shell(&command.unwrap_or_else(|| results.command(&row.planned)));
    let text = format!(
        "{}\nRepeat: fencepost {again}",
        clip(&table::line(row), LONGEST)
    );
    error(&row.planned.run, &text)
}

/// A warning for a run that passed, but left something untested.
fn gap_warning(row: &Row) -> Option<String> {
    let gaps = Vec::from_iter(row.gaps.iter().map(|gap| gap_note(gap))).join("\n");
    let title = property(&format!("{}: PASS (with gaps)", row.planned.run));
    (row.code() == Some(exit::OK) && !gaps.is_empty()).then(|| {
        format!(
            "::warning title={title}::{}",
            message(&clip(&gaps, LONGEST))
        )
    })
}

fn error(title: &str, text: &str) -> String {
    format!("::error title={}::{}", property(title), message(text))
}

/// Escapes the characters that would end a workflow command.
fn message(text: &str) -> String {
    text.replace('%', "%25")
        .replace('\r', "%0D")
        .replace('\n', "%0A")
}

fn property(text: &str) -> String {
    message(text).replace(':', "%3A").replace(',', "%2C")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_a_run_says_ends_an_annotation() {
        assert_eq!(message("50 %\n::error::x"), "50 %25%0A::error::x");
        assert_eq!(property("a:b,c"), "a%3Ab%2Cc");
    }
}
