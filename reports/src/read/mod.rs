//! Reads a run folder into a [`Run`], the data from which its reports are built. Missing and
//! truncated files are tolerated. This is the first of the crate's four stages: `read`, `explain`,
//! `draw` and `pages`.

pub(crate) mod batch;
pub(crate) mod cause;
pub(crate) mod events;
pub(crate) mod evidence;
pub(crate) mod exhibit;
mod focus;
pub(crate) mod logs;
pub(crate) mod metadata;
pub(crate) mod metrics;
mod pass;
pub(crate) mod rate;
pub(crate) mod review;
mod run;
pub(crate) mod scan;
mod short_names;
pub(crate) mod store;
pub(crate) mod suite;
pub(crate) mod timeline;
pub(crate) mod trace;
pub(crate) mod upgrade;
pub(crate) mod verdict;

use std::collections::BTreeMap;
use std::path::Path;

use fencepost_checker::fold::Naming;
use fencepost_checker::judge::history_of;
use fencepost_checker::verdict::{Outcome, Verdict, VerdictFile};
use fencepost_findings::{Results, incident};
use fencepost_history::{RunFile, Status, saved};

use self::batch::thresholds::Thresholds;
use self::exhibit::Exhibit;
use self::metrics::Figures;
pub use self::pass::Pass;
pub(crate) use self::run::{Focus, Run, Token};
use self::trace::Story;
use self::verdict::Answers;
use crate::ReportError;
use crate::words::{clip, plainly};

impl Run {
    /// Reads what `pass` has not collected from the folder, and looks up the events that the
    /// verdicts cite. The history and the logs are streamed.
    pub fn load(folder: &Path, mut pass: Pass) -> Result<Run, ReportError> {
        if !folder.is_dir() {
            return Err(ReportError::NotAFolder(folder.to_path_buf()));
        }
        let mut run = Run {
            is_case: suite::read_trace(folder)
                .is_ok_and(|trace| trace.iter().any(|line| !line.actor.is_empty())),
            ..Run::default()
        };
        if let Some((json, text)) = run.json(folder, "run.json") {
            let odd = RunFile::parse(&text).err();
            run.notes
                .extend(odd.map(|e| format!("About run.json: {}.", clip(&e, 400))));
            run.describe(json);
        }
        run.read_verdicts(folder);
        run.thresholds = Thresholds::read(folder)?;
        run.findings = run.read_findings(folder, pass.findings.take());
        run.exhibits = Exhibit::all(run.findings.as_ref(), run.verdicts.as_ref());
        let odd = pass.complete(&mut run, folder)?;
        run.note_store(folder);
        run.notes.extend(odd);
        let history = history_of(folder);
        // A run reports its damage as findings of their own.
        if run.is_case
            && let Some(lead) = run.exhibits.first_mut()
        {
            lead.add_damage(&run.scan.operations, Naming::Actors);
        }
        evidence::look_up(&mut run, &history);
        let latency = run.json(folder, "latency.json").map(|(file, _)| file);
        let target = Some(run.facts.target_rate).filter(|rate| *rate > 0.0);
        run.figures = Figures::new(&run.scan, target, latency.as_ref());
        run.complete_exhibits(folder);
        if !run.is_case {
            run.shorten_names();
        }
        run.focus = focus::choose(&run);
        run.history = history;
        run.sibling_reports = sibling_reports(folder);
        run.note_status();
        Ok(run)
    }

    fn read_verdicts(&mut self, folder: &Path) {
        let Some((file, _)) = self.json(folder, "verdict.json") else {
            return;
        };
        let (file, unreadable) = VerdictFile::salvage(file);
        let odd = |name: &String| format!("In verdict.json, {} is unreadable.", clip(name, 80));
        self.notes.extend(unreadable.iter().map(odd));
        if let Some(missing) = &file.missing_token {
            self.facts.system.fence = false;
            self.token = if missing.waives_lost_update {
                Token::MissingAndWaived
            } else {
                Token::Missing
            };
        }
        let warnings = file.warnings.iter();
        self.notes
            .extend(warnings.map(|w| format!("Warning: {}.", plainly(w))));
        self.verdicts = Some(Answers::of(file));
    }

    pub(crate) fn naming(&self) -> Naming {
        if self.is_case {
            Naming::Actors
        } else {
            Naming::Numbers
        }
    }

    /// The findings, if they fit the verdict.
    fn read_findings(&self, folder: &Path, fresh: Option<Results>) -> Option<Results> {
        let verdicts = self.verdicts.as_ref()?;
        if self.is_case || self.facts.is_test_case() {
            return None;
        }
        let findings = fresh
            .or_else(|| Results::read_run(folder).ok())
            .or_else(|| upgrade::findings(folder, verdicts.outcome))?;

        let is_violated = |name: &String| {
            let mut checks = verdicts.checks.iter();
            checks.any(|check| check.name == *name && check.result.verdict == Verdict::Violated)
        };
        let cases = findings.findings().concat();
        let fits = if cases.is_empty() {
            findings.run.as_ref()?.otherwise == verdicts.outcome
        } else {
            let mut failures = cases.iter().flat_map(|case| &case.failure);
            verdicts.outcome == Outcome::Violated && failures.all(|own| is_violated(&own.check))
        };
        fits.then_some(findings)
    }

    /// Gives each exhibit its suspects, its trace and its log lines.
    fn complete_exhibits(&mut self, folder: &Path) {
        let mut exhibits = std::mem::take(&mut self.exhibits);
        let others = Vec::from_iter(self.verdicts.iter().flat_map(Answers::violated));

        for exhibit in &mut exhibits {
            if !exhibit.is_finding() {
                exhibit.suspects = incident::suspects(
                    &exhibit.check.name,
                    &exhibit.check.result,
                    &self.scan.fold,
                    &self.facts,
                );
            }

            // A finding lists the other checks' violations as its effects.
            let merged = if exhibit.is_finding() {
                &[]
            } else {
                &others[..]
            };
            exhibit.story = Story::tell(
                &exhibit.check,
                merged,
                &exhibit.close,
                &self.scan,
                self.naming(),
            );
            let cause = cause::steps(self, exhibit);
            exhibit.story.steps.extend(cause);
            if exhibit.is_finding() {
                exhibit.story.rename_faults(&self.scan);
            }
            let prime = exhibit.prime_suspect().filter(|_| exhibit.is_finding());
            let prime = prime.map(|suspect| suspect.start);
            exhibit.story.add_faults(&exhibit.check, prime, &self.scan);

            if let Some((from, to)) = exhibit.span() {
                // A trace can end with an expiry that lies after the violation.
                let to = exhibit.check.time().unwrap_or(to);
                let from = prime.map_or(from, |start| start.time);
                let origin = self.facts.origin.as_ref().unwrap_or(&self.facts.started);
                exhibit.logs = logs::between(folder, origin, from, to);
            }
        }
        self.exhibits = exhibits;
    }

    /// Gives each client, server and lock one readable name.
    fn shorten_names(&mut self) {
        let checks = self.verdicts.iter_mut().flat_map(|v| &mut v.checks);
        let of_checks = checks.map(|check| (check, None));
        let exhibits = self.exhibits.iter_mut();
        let of_exhibits = exhibits.map(|exhibit| (&mut exhibit.check, Some(&mut exhibit.story)));

        for (check, story) in of_checks.chain(of_exhibits) {
            let steps = story.into_iter().flat_map(|story| &mut story.steps);
            let steps = steps.chain(&mut check.result.story);
            let texts = (steps.map(|step| &mut step.text)).chain([&mut check.result.reason]);
            let mut texts: Vec<&mut String> = texts.collect();
            for text in &mut texts {
                **text = short_names::with_plain_names(text);
            }
            short_names::shorten(texts);
        }
    }

    fn note_store(&mut self, folder: &Path) {
        let log = &self.store.log;
        if self.facts.store.own.is_some() {
            return;
        }
        if !folder.join("store.jsonl").exists() {
            // Most cases of a test use no store.
            if self.is_case {
                self.facts.store.kind.clear();
            } else {
                self.notes
                    .push("There is no store.jsonl in this folder.".into());
            }
        } else if let Some(what) = &log.malformed {
            self.notes.push(format!(
                "The store's log could be read only in part: {what}."
            ));
        } else if log.torn {
            self.notes.push(
                "The last line of store.jsonl is incomplete: it was being written when the run stopped."
                    .into(),
            );
        }
    }

    fn json(&mut self, folder: &Path, name: &str) -> Option<(serde_json::Value, String)> {
        let text = match saved::read_text(&folder.join(name)) {
            Ok(text) => text,
            // This file is optional, because its figures can be computed from the history.
            Err(_) if name == "latency.json" => return None,
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                self.notes
                    .push(format!("There is no {name} in this folder."));
                return None;
            }
            Err(e) => {
                self.notes.push(format!("{name} cannot be read: {e}."));
                return None;
            }
        };
        match serde_json::from_str(&text) {
            Ok(value) => Some((value, text)),
            Err(e) => {
                self.notes.push(format!("{name} is not valid JSON: {e}."));
                None
            }
        }
    }

    fn note_status(&mut self) {
        match self.facts.status {
            Status::Interrupted => self.notes.push("The run was interrupted; the checks cover what it had recorded.".into()),
            Status::Running => self.notes.push("run.json still says \"running\": the controller was stopped before the end of the run.".into()),
            _ => {}
        }
        if self.scan.events == 0 {
            self.notes.push("The history holds no events.".into());
        }
        if self.scan.more_faults > 0 {
            let more = self.scan.more_faults;
            self.notes
                .push(format!("{more} more faults are not listed."));
        }
    }
}

/// Links to the newest report of each scenario among the sibling folders, which are named
/// `SCENARIO-ID`.
fn sibling_reports(folder: &Path) -> BTreeMap<String, String> {
    let folder = folder.canonicalize().ok();
    let entries = folder.and_then(|f| std::fs::read_dir(f.parent()?).ok());
    let report = |entry: std::fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let (scenario, id) = name.rsplit_once('-')?;
        let is_id = id.len() == 8 && id.chars().all(|c| c.is_ascii_hexdigit());
        let file = is_id.then(|| entry.path().join("report.html"))?;
        let written = file.metadata().ok()?.modified().ok()?;
        Some((
            written,
            scenario.to_owned(),
            format!("../{name}/report.html"),
        ))
    };
    let mut reports: Vec<_> = entries
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(report)
        .collect();
    reports.sort();
    reports
        .into_iter()
        .map(|(_, scenario, link)| (scenario, link))
        .collect()
}
