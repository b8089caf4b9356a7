//! Lets a batch include `fencepost test` alongside its scenarios, under the names `test`,
//! `test-thorough`, `test-servers` and `test-app`. This module plans such a run, and turns its
//! `test.json` into one row of the batch's results.

use std::path::Path;

use fencepost_checker::verdict::Outcome;
use fencepost_reports::row::{Came, Planned, PlannedTest, Row};
use fencepost_reports::suite::{self, RESULTS_FILE, Results};

use super::{folder, runs_as_cases};

/// The name that stands for `fencepost test` in a list of scenarios.
pub(crate) const NAME: &str = "test";
/// The name that stands for `fencepost test --thorough`.
pub(crate) const THOROUGH: &str = "test-thorough";
/// The name of the rows of `fencepost test --app`. A gate selects that test with its key `app`.
pub(crate) const APP: &str = "test-app";

/// The approximate duration of `fencepost test`, in leases. It also extends the run's timeout.
const LEASES: u64 = 30;
const LEASES_THOROUGH: u64 = 180;
const LEASES_OF_SERVERS: u64 = 1800;

pub(crate) fn is_named(word: &str) -> bool {
    [NAME, THOROUGH, Planned::SERVER_TEST].contains(&word)
}

/// Plans the test that `name` stands for.
///
/// # Errors
/// If `worker` is not a command line, or `ttl` is not a duration.
pub(crate) fn planned(
    name: &str,
    system: &str,
    worker: Option<&str>,
    ttl: Option<&str>,
) -> Result<Planned, String> {
    let split = |line| match shlex::split(line) {
        None => Err(format!("worker {line:?} has an unclosed quote")),
        Some(words) if words.is_empty() => Err("a worker is empty; give its command line".into()),
        Some(words) => Ok(words),
    };
    let lease = fencepost_history::units::duration(ttl.unwrap_or("1s"))
        .map_err(|e| format!("`ttl` must be a duration: {e}"))?;
    let thorough = name == THOROUGH;
    let leases = match name {
        THOROUGH => LEASES_THOROUGH,
        Planned::SERVER_TEST => LEASES_OF_SERVERS,
        _ => LEASES,
    };
    Ok(Planned {
        system: system.into(),
        scenario: name.into(),
        found_by: name.into(),
        worker: worker.map(Into::into),
        lasts: lease.as_secs().max(1).saturating_mul(leases),
        test: Some(PlannedTest {
            thorough,
            ttl: ttl.map(Into::into),
            worker: worker.map(split).transpose()?.unwrap_or_default(),
            ..PlannedTest::default()
        }),
        ..Planned::default()
    })
}

/// How many cases the test in `dir` has started, including repeats.
pub(super) fn progress(dir: &Path) -> usize {
    let count = |folder| std::fs::read_dir(dir.join(folder)).map_or(0, Iterator::count);
    count("cases") + count("server")
}

/// The batch's result row for the test in `dir`, or `None` if `dir` has no `test.json`.
pub(super) fn row(planned: &Planned, dir: &Path) -> Option<Row> {
    if !dir.join(RESULTS_FILE).exists() {
        return None;
    }
    Some(match Results::read(dir) {
        Ok(results) => row_of(planned, &results, dir),
        Err(e) => Row::new(
            planned,
            Came::Judged(Outcome::HarnessFailure),
            e.to_string(),
        ),
    })
}

/// The row of a test that is not part of a batch.
pub(super) fn alone(dir: &Path) -> Result<Row, String> {
    let results = Results::read(dir).map_err(|e| e.to_string())?;
    let name = match results.servers {
        Some(_) => Planned::SERVER_TEST,
        None if results.app.is_some() => APP,
        None => NAME,
    };
    let planned = Planned {
        run: dir.display().to_string(),
        ..planned(name, &results.lock.name, None, None)?
    };
    Ok(row_of(&planned, &results, dir))
}

fn row_of(planned: &Planned, results: &Results, dir: &Path) -> Row {
    // A single case has one verdict, which also shows the consequences of its finding.
    let verdict = match &results.cases[..] {
        [case] => case.dir(dir).and_then(|case| folder::verdict(&case).ok()),
        _ => None,
    };
    fencepost_reports::row_of(planned, results, verdict.as_ref())
}

/// The row of a test that was killed after it had found a violation. Running it again could hide
/// that finding.
pub(super) fn left_behind(planned: &Planned, dir: &Path) -> Option<Row> {
    if let Some(row) = row(planned, dir) {
        return Some(row).filter(Row::is_final);
    }

    let results = runs_as_cases::add(dir, fencepost_suite::salvage(dir)?).ok()?;
    if results.outcome() != Outcome::Violated {
        return None;
    }

    let mut row = row_of(planned, &results, dir);
    row.reason += " (the test was killed before it finished)";
    if let Err(e) = suite::write(dir, &results) {
        row.reason += &format!("; its report: {e}");
    }
    Some(row)
}

/// The text that `fencepost test` prints for this run, or `None` if it is not a finished test.
pub(crate) fn text(row: &Row, batch: &Path) -> Option<String> {
    let dir = batch.join(&row.planned.run);
    let mut results = Results::read(&dir).ok()?;

    // Another run of the batch may need an entry that this test does not.
    if !results.strict_known {
        results.stale_known.clone_from(&row.stale_known);
    }
    Some(suite::text(&dir, &results))
}

/// The arguments of `fencepost` that repeat the first failed case, if this run is a test with one.
pub(crate) fn repeat_finding(planned: &Planned, batch: &Path) -> Option<Vec<String>> {
    let results = Results::read(&batch.join(&planned.run)).ok()?;
    let case = results.new_failures().next()?;
    Some(case.repeat.get(1..)?.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reserved_names_are_not_scenarios() {
        for name in [NAME, THOROUGH, APP] {
            assert!(fencepost_systems::scenario::find(name).is_err(), "{name}");
        }
    }
}
