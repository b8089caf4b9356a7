//! Lists the runs in the served folder, and safely resolves request paths inside it.

use std::fs;
use std::path::{Component, Path, PathBuf};

use fencepost_checker::verdict::{Outcome, Verdict};
use fencepost_findings::{RESULTS_FILE, Results};
use fencepost_history::{RunFile, saved};
use fencepost_reports::markdown::headline_of;
use fencepost_reports::shelf::{self, Beside, Listed};
use fencepost_reports::thresholds::Thresholds;
use fencepost_reports::worker_command;
use serde_json::Value;

use crate::batch::{Row, folder};

/// The most runs that the index page lists.
const MOST: usize = 5_000;
/// How many levels of folders are searched for runs.
const DEPTH: usize = 4;

/// The pages that summarise many runs.
pub(super) const OVERVIEWS: [&str; 4] =
    ["matrix.html", "review.html", "risk.html", "selftest.html"];

/// The pages whose runs Fencepost has chosen, and not the user.
const WITH_INNER_RUNS: [&str; 3] = ["review.html", "risk.html", "selftest.html"];

pub(crate) struct Shelf {
    /// The canonical path of the served folder.
    root: PathBuf,
}

impl Shelf {
    /// Opens the folder to serve.
    ///
    /// # Errors
    /// If the folder does not exist.
    pub(crate) fn open(folder: &Path) -> Result<Shelf, String> {
        let root = folder
            .canonicalize()
            .map_err(|e| format!("{}: {e}", folder.display()))?;
        match root.is_dir() {
            true => Ok(Shelf { root }),
            false => Err(format!(
                "{} is not a folder; name the folder that contains the runs",
                folder.display()
            )),
        }
    }

    /// Resolves a request path. Rejects `..`, hidden files, and symlinks that lead out of the
    /// folder.
    fn inside(&self, path: &str) -> Option<PathBuf> {
        let mut way = self.root.clone();
        for part in Path::new(path).components() {
            match part {
                Component::Normal(name) if !name.to_string_lossy().starts_with('.') => {
                    way.push(name)
                }
                _ => return None,
            }
        }
        let found = way.canonicalize().ok()?;
        found.starts_with(&self.root).then_some(found)
    }

    pub(crate) fn file(&self, path: &str) -> Option<PathBuf> {
        self.inside(path).filter(|found| found.is_file())
    }

    pub(crate) fn run(&self, path: &str) -> Option<PathBuf> {
        self.inside(path)
            .filter(|found| found.join("run.json").is_file())
    }

    /// Renders the list of runs that match these search words. The user's own results come first,
    /// and among them the newest. `problem` is shown above the list.
    ///
    /// # Errors
    /// If the page cannot be rendered.
    pub(crate) fn list(&self, words: &str, problem: Option<&str>) -> Result<String, String> {
        let mut found = Found::default();
        found.look(&self.root, "", 0);
        found.runs.sort_by(|a, b| {
            (a.is_inner, &b.started, &a.path).cmp(&(b.is_inner, &a.started, &b.path))
        });
        found.pages.sort();
        shelf::list(&found.runs, words, &found.pages, found.more, problem)
            .map_err(|e| e.to_string())
    }

    /// Renders a side-by-side comparison of runs.
    ///
    /// # Errors
    /// If a run cannot be read.
    pub(crate) fn compare(&self, runs: &[(String, PathBuf)]) -> Result<String, String> {
        let rows: Result<Vec<Row>, String> =
            runs.iter().map(|(_, dir)| folder::alone(dir)).collect();
        let rows = rows?;
        let mut it = Beside {
            runs: runs.iter().map(|(path, dir)| listed(dir, path)).collect(),
            ..Beside::default()
        };
        let mut names: Vec<&String> = rows.iter().flat_map(|r| r.checks.keys()).collect();
        names.sort();
        names.dedup();
        for name in names {
            let cells = rows
                .iter()
                .map(|r| r.checks.get(name).map_or("–", |v| v.name()).to_owned());
            it.rows.push((name.clone(), cells.collect()));
        }
        let mut figure = |name: &str, unit: &str, of: &dyn Fn(&Row) -> Option<f64>| {
            let cell = |r: &Row| of(r).map_or("–".to_owned(), |x| format!("{x:.1}{unit}"));
            it.rows.push((name.into(), rows.iter().map(cell).collect()));
        };
        figure("acquire p50", " ms", &|r| r.figures.acquire_p50_ms);
        figure("acquire p99", " ms", &|r| r.figures.acquire_p99_ms);
        figure("lock cycles per second", "", &|r| r.figures.throughput);
        figure("longest time without a grant", " ms", &|r| {
            r.figures.outage_ms
        });
        figure("time from the last heal to a grant", " ms", &|r| {
            r.figures.recovery_ms
        });
        shelf::beside(&it).map_err(|e| e.to_string())
    }
}

#[derive(Default)]
struct Found {
    runs: Vec<Listed>,
    /// The paths of pages that summarise many runs.
    pages: Vec<String>,
    more: bool,
}

impl Found {
    /// Searches a directory for runs. Symlinks are skipped, because `latest` only points to a
    /// sibling run.
    fn look(&mut self, dir: &Path, path: &str, depth: usize) {
        // The report of a test links its cases, so they are not listed.
        if dir.join("run.json").is_file() || dir.join(RESULTS_FILE).is_file() {
            if self.runs.len() < MOST {
                self.runs.push(listed(dir, path));
            } else {
                self.more = true;
            }
            return;
        }
        for page in OVERVIEWS {
            if dir.join(page).is_file() {
                self.pages
                    .push(format!("{path}/{page}").trim_start_matches('/').to_owned());
            }
        }
        if depth >= DEPTH {
            return;
        }

        let first_below = self.runs.len();
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            // A name that is not UTF-8 cannot be used in a URL.
            let Ok(name) = entry.file_name().into_string() else {
                continue;
            };
            if entry.file_type().is_ok_and(|t| t.is_dir()) && !name.starts_with('.') {
                let path = format!("{path}/{name}");
                self.look(&entry.path(), path.trim_start_matches('/'), depth + 1);
            }
        }

        if WITH_INNER_RUNS.iter().any(|page| dir.join(page).is_file()) {
            for run in &mut self.runs[first_below..] {
                run.is_inner = true;
            }
        }
    }
}

/// Reads the entry of a run or a test for the index page.
fn listed(dir: &Path, path: &str) -> Listed {
    let summary = saved::read_text(&dir.join("summary.md")).unwrap_or_default();
    let mut listed = Listed {
        path: path.into(),
        says: headline_of(&summary).unwrap_or_default(),
        report: dir.join("report.html").is_file(),
        is_test: dir.join(RESULTS_FILE).is_file(),
        ..Listed::default()
    };

    if listed.is_test {
        describe_test(dir, &mut listed);
    } else {
        describe_run(dir, &mut listed);
    }
    listed
}

fn describe_test(dir: &Path, listed: &mut Listed) {
    let Ok(results) = Results::read(dir) else {
        return;
    };
    listed.outcome = Some(results.outcome());
    listed.name = worker_command(&results.command).unwrap_or_default();
    listed.system = format!("{} {}", results.lock.name, results.lock.version);

    // A test saves no start time, but it writes this file just before its first case.
    if let Ok(time) = fs::metadata(dir.join("started.json")).and_then(|file| file.modified()) {
        listed.started = humantime::format_rfc3339_seconds(time).to_string();
    }
}

fn describe_run(dir: &Path, listed: &mut Listed) {
    let json = |name: &str| -> Value {
        let text = saved::read(&dir.join(name)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_default()
    };

    let (run, _) = RunFile::salvage(&json("run.json"));
    listed.system = format!("{} {}", run.system.name, run.system.version);
    (listed.name, listed.seed, listed.started) = (run.name, run.seed.to_string(), run.started);

    // Only the findings say which violations are known. If the run has saved none, its verdict
    // counts, because checking it again would hold up the page.
    let verdict = json("verdict.json");
    listed.outcome = match Results::read_run(dir) {
        Ok(results) => Some(results.outcome()),
        Err(_) => verdict["outcome"].as_str().and_then(Outcome::of),
    };
    let checks = verdict["checks"].as_object().into_iter().flatten();
    let violated = checks.filter(|(_, check)| check["verdict"] == Verdict::Violated.name());
    listed.violated = violated.map(|(name, _)| name.clone()).collect();

    // A threshold matters here only if it decides the run's exit code.
    let code = listed.outcome.map(Outcome::exit_code);
    match Thresholds::read(dir) {
        Ok(thresholds) if code.is_some_and(|code| thresholds.exit_code(code) != code) => {
            listed.misses_threshold = true;
            listed.says = thresholds.missed().unwrap_or_default();
        }
        Ok(_) => {}
        Err(e) => (listed.outcome, listed.says) = (Some(Outcome::Malformed), e.to_string()),
    }
}
