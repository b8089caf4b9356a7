//! The results folder of a batch of runs, such as `fencepost ci` or `fencepost matrix`: one JSON
//! file, and the reports derived from it. The JSON file is replaced atomically, so it is always
//! valid and an interrupted batch can resume from it.

use std::fs;
use std::path::{Path, PathBuf};

use fencepost_checker::verdict::Outcome;
use fencepost_findings::file::write_whole;
use fencepost_findings::known::KnownFindings;
use fencepost_reports::review::{PAGES, REVIEW_FILE};
use fencepost_reports::row::{Came, Not, Planned, Row, exit_code, first};
use fencepost_systems::outputs::{self, Claim};

use super::file::File;
use super::noise::{self, Compared};
use super::{execute, findings, folder, junit, summary};

/// The name of a matrix's results file. A batch with this name also writes `matrix.html`.
const MATRIX: &str = "matrix.json";

/// The folder of a batch, with its plan and the row of each finished run.
pub struct Batch {
    dir: PathBuf,
    name: &'static str,
    title: String,
    file: File,
    /// The findings that do not fail a test or a run.
    pub(crate) known: KnownFindings,
    /// A lock on the folder, so that a second batch cannot mistake this one's runs for leftovers.
    _lock: Claim,
}

/// If the default output folder holds earlier results, renames it to `DIR.1`, `DIR.2` and so on.
///
/// # Errors
/// If another batch is using the folder, or it cannot be renamed.
pub fn clear(dir: &Path, name: &str) -> Result<(), String> {
    if !dir.join(name).exists() {
        return Ok(());
    }
    let _lock = locked(dir)?;
    let beside = |n: u32| {
        let name = dir.file_name()?.display();
        Some(dir.with_file_name(format!("{name}.{n}")))
    };
    let free = (1..)
        .map_while(beside)
        .find(|path: &PathBuf| !path.exists());
    let moved = free.map(|path| fs::rename(dir, &path).map(|()| path));
    match moved {
        Some(Ok(path)) => eprintln!("earlier results: {}", path.display()),
        Some(Err(e)) => return Err(format!("{}: {e}", dir.display())),
        None => {
            return Err(format!(
                "{} has earlier results and cannot be renamed; name another --out",
                dir.display()
            ));
        }
    }
    Ok(())
}

/// Returns the folder that `--out` names, or else `default` after it has been [`clear`]ed.
pub(crate) fn output_folder<'a>(
    out: Option<&'a Path>,
    default: &'a str,
    name: &str,
) -> Result<&'a Path, String> {
    let default = Path::new(default);
    if out.is_none() {
        clear(default, name)?;
    }
    Ok(out.unwrap_or(default))
}

/// Checks, without changing anything, that a batch can start in its [`output_folder`].
pub(crate) fn check_output(
    out: Option<&Path>,
    default: &str,
    name: &str,
    planned: &[Planned],
) -> Result<(), String> {
    let default = Path::new(default);
    match out {
        // The earlier results will be moved aside.
        None if default.join(name).exists() => Ok(()),
        _ => check_unused(out.unwrap_or(default), name, planned),
    }
}

/// Checks that a new batch can write to `dir`, and would replace nothing there.
pub(crate) fn check_unused(dir: &Path, name: &str, planned: &[Planned]) -> Result<(), String> {
    let shown = dir.display();
    outputs::check_writable(dir).map_err(|cause| format!("cannot use {shown}: {cause}"))?;
    if dir.join(name).exists() {
        return Err(format!("{shown} already holds {name}; name another --out"));
    }
    check_reports(dir, name)?;
    check_run_folders(dir, planned)
}

fn check_run_folders(dir: &Path, runs: &[Planned]) -> Result<(), String> {
    runs.iter()
        .try_for_each(|run| outputs::check_absent(&dir.join(&run.run)))
        .map_err(|e| e.to_string())
}

fn locked(dir: &Path) -> Result<Claim, String> {
    outputs::claim(dir).map_err(|e| e.to_string())
}

/// Checks that the reports of the results file `name` would not replace any of the user's files.
fn check_reports(dir: &Path, name: &str) -> Result<(), String> {
    let mut reports = match name {
        REVIEW_FILE => PAGES.to_vec(),
        _ => vec!["junit.xml", "summary.md"],
    };
    reports.extend((name == MATRIX).then_some("matrix.html"));
    outputs::check_files(dir, &reports).map_err(|e| e.to_string())
}

impl Batch {
    /// The arguments of `fencepost` that execute or repeat one of the runs.
    pub(crate) fn command(&self, planned: &Planned) -> Vec<String> {
        let mut words = planned.command();
        if let Some(file) = &self.known.file {
            let is_strict = self.known.is_strict && planned.test.is_some();
            let options = ["--known".into(), file.clone()].into_iter();
            words.splice(
                1..1,
                options.chain(is_strict.then(|| "--strict-known".into())),
            );
        }
        words
    }

    /// Starts a batch in `dir`, whose results file is called `name`.
    ///
    /// # Errors
    /// If the folder already holds results, or cannot be created.
    pub fn create(
        dir: &Path,
        name: &'static str,
        title: &str,
        planned: Vec<Planned>,
    ) -> Result<Self, String> {
        let _lock = locked(dir)?;
        check_unused(dir, name, &planned)?;
        let file = File {
            format: 1,
            planned,
            ..File::default()
        };
        let results = Self::of(dir, name, title, file, _lock)?;
        // Write at once, so that a batch that is killed during its first run can be resumed.
        results.write()?;
        Ok(results)
    }

    /// Resumes the interrupted batch in `dir`, or starts one if there is none. Unfinished runs and
    /// harness failures are repeated, unless their partial history shows a violation.
    ///
    /// # Errors
    /// If the folder holds the results of different runs.
    pub fn resume(
        dir: &Path,
        name: &'static str,
        title: &str,
        planned: Vec<Planned>,
    ) -> Result<Self, String> {
        let path = dir.join(name);
        if !path.exists() {
            return Self::create(dir, name, title, planned);
        }
        let _lock = locked(dir)?;
        let file: File = folder::read(&path)?;
        if file.planned != planned {
            return Err(format!(
                "{} holds the results of different runs, because the gate, its options or a scenario changed; choose another --out",
                path.display()
            ));
        }
        check_reports(dir, name)?;
        let mut results = Self::of(dir, name, title, file, _lock)?;
        results.take_up()?;
        Ok(results)
    }

    fn of(
        dir: &Path,
        name: &'static str,
        title: &str,
        file: File,
        _lock: Claim,
    ) -> Result<Self, String> {
        let absolute = dir.canonicalize();
        Ok(Batch {
            dir: absolute.map_err(|e| format!("{}: {e}", dir.display()))?,
            name,
            title: title.into(),
            file,
            known: KnownFindings::default(),
            _lock,
        })
    }

    /// Prepares to resume: keeps the final results, and clears the folders of the runs to repeat.
    fn take_up(&mut self) -> Result<(), String> {
        let (done, again): (Vec<Row>, Vec<Row>) = std::mem::take(&mut self.file.rows)
            .into_iter()
            .partition(Row::is_final);
        self.file.rows = done;
        for row in again {
            if row.outcome == Came::Judged(Outcome::HarnessFailure) {
                put_aside(&self.dir.join(&row.planned.run))?;
                let mut reasons = row.failed_before;
                reasons.push(row.reason);
                self.file.again.insert(row.planned.run, reasons);
            }
        }
        for planned in self.left() {
            let run = self.dir.join(&planned.run);
            if !run.exists() {
                continue;
            }
            match execute::left_behind(&planned, &run) {
                Some(row) => self.file.rows.push(row),
                None => clear_unfinished(&run)?,
            }
        }
        self.write()
    }

    /// Checks that the folders of the remaining runs do not exist yet.
    pub(super) fn check_run_folders(&self) -> Result<(), String> {
        check_run_folders(&self.dir, &self.left())
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn rows(&self) -> &[Row] {
        &self.file.rows
    }

    /// The planned runs that have no result yet.
    pub fn left(&self) -> Vec<Planned> {
        self.file.left().cloned().collect()
    }

    /// Replaces the remaining runs of the plan with `more`.
    pub(crate) fn plan_more(&mut self, more: Vec<Planned>) {
        let left = self.left();
        self.file.planned.retain(|p| !left.contains(p));
        self.file.planned.extend(more);
    }

    /// Records the remaining runs as not started, because of an interrupt or a spent budget.
    pub(crate) fn leave_out(&mut self, interrupted: bool) {
        let (came, why) = match interrupted {
            true => (
                Came::Judged(Outcome::Interrupted),
                "interrupted before it began",
            ),
            false => (
                Came::Not(Not::Run),
                "the time budget ran out before this run started",
            ),
        };
        for planned in self.left() {
            self.file.rows.push(Row::new(&planned, came, why));
        }
        self.sort();
    }

    /// Reports the known findings that occurred in none of the runs.
    pub(crate) fn report_stale(&mut self) {
        findings::report_stale(&mut self.file.rows, &self.dir, &self.known);
    }

    /// Compares the results with those of earlier batches.
    pub fn compare(&mut self, before: &[Vec<Row>]) {
        self.file.compared = noise::against(before, &self.file.rows);
    }

    pub(crate) fn compared(&self) -> &[Compared] {
        &self.file.compared
    }

    /// The exit code of the whole batch, which includes the comparison with the baseline.
    pub(crate) fn exit_code(&self) -> u8 {
        let worse = self.file.compared.iter().map(Compared::code);
        first([exit_code(&self.file.rows)].into_iter().chain(worse))
    }

    /// Adds the result of a run at its place in the plan, and rewrites the results files.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn keep(&mut self, mut row: Row) -> Result<(), String> {
        let mut failed = self.file.again.remove(&row.planned.run).unwrap_or_default();
        failed.append(&mut row.failed_before);
        row.failed_before = failed;
        let saved = folder::save_thresholds(&row, &self.dir.join(&row.planned.run));

        self.file.rows.push(row);
        self.sort();
        self.write()?;
        saved.map_err(|e| e.to_string())
    }

    fn sort(&mut self) {
        let at = |row: &Row| {
            self.file
                .planned
                .iter()
                .position(|p| p.run == row.planned.run)
        };
        self.file.rows.sort_by_key(at);
    }

    /// Writes the JSON file, `junit.xml` and `summary.md`.
    ///
    /// # Errors
    /// If a file cannot be written.
    pub fn write(&self) -> Result<(), String> {
        self.replace(self.name, &(self.json() + "\n"))?;
        // A review expects violations, so it has no summary that would count them as failures.
        if self.name == REVIEW_FILE {
            return Ok(());
        }

        let rows = &self.file.rows_with_unfinished();
        let compared = &self.file.compared;
        self.replace(
            "junit.xml",
            &junit::summed(&self.title, &self.dir, rows, compared)?,
        )?;
        self.replace(
            "summary.md",
            &summary::summary(&self.title, &self.dir, rows, compared, &|p| self.command(p)),
        )?;
        match self.name {
            MATRIX => fencepost_reports::render_matrix(&self.dir).map_err(|e| e.to_string()),
            _ => Ok(()),
        }
    }

    pub fn json(&self) -> String {
        serde_json::to_string_pretty(&self.file)
            .expect("invariant: rows have string keys and finite numbers only")
    }

    fn replace(&self, name: &str, text: &str) -> Result<(), String> {
        let path = self.dir.join(name);
        write_whole(&path, text).map_err(|e| format!("{}: {e}", path.display()))
    }
}

/// Frees the name of a run that did not finish. A run that was killed before it wrote `run.json`
/// cannot be told from a folder of the user's, so such a folder is kept under another name.
fn clear_unfinished(run: &Path) -> Result<(), String> {
    let marks = ["run.json", "logs/witness.log", "logs/node-0.log"];
    if outputs::check_disposable(run, &marks).is_err() {
        return put_aside(run);
    }
    fs::remove_dir_all(run).map_err(|e| format!("{}: {e}", run.display()))
}

/// Renames the folder of a harness failure, so that the retry can use its name and the user can
/// still investigate.
///
/// # Errors
/// If it cannot be renamed.
pub(super) fn put_aside(run: &Path) -> Result<(), String> {
    if !run.exists() {
        return Ok(());
    }
    let name = run.file_name().unwrap_or_default().display();
    let mut names = (1..).map(|n: u32| run.with_file_name(format!("{name}.failed-{n}")));
    let aside = names.find(|path| !path.exists()).unwrap_or_default();
    fs::rename(run, aside).map_err(|e| format!("{}: {e}", run.display()))
}
