//! Reads a run folder into a [`Run`], the data from which its reports are built. Missing and
//! truncated files are tolerated. This is the first of the crate's four stages: `read`, `explain`,
//! `draw` and `pages`.

pub(crate) mod batch;
pub(crate) mod cause;
pub(crate) mod events;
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
pub(crate) mod trace;
pub(crate) mod verdict;

use std::collections::BTreeMap;
use std::path::Path;

use fencepost_checker::Report;
use fencepost_checker::checks::{self, is_modelled, pictured};
use fencepost_checker::fold::Naming;
use fencepost_checker::judge::{NO_TOKEN, history_of};
use fencepost_checker::verdict::VerdictFile;
use fencepost_history::{Event, Process, RunFile, Status, names};

use self::logs::Log;
use self::metrics::Figures;
pub use self::pass::Pass;
pub(crate) use self::run::{Focus, Run, Token};
use self::scan::Asked;
use self::trace::Story;
use self::verdict::Answers;
use crate::ReportError;
use crate::words::clip;

/// The most events that are shown for each check, in total, and as context of the trace.
pub(crate) const MAX_EVIDENCE: usize = 24;
pub(crate) const MAX_SHOWN: usize = 400;
pub(crate) const MAX_CONTEXT: usize = 200;

impl Run {
    /// Reads what `pass` has not collected from the folder, and rereads the history as far as the
    /// trace requires. The history and the logs are streamed.
    pub fn load(folder: &Path, pass: Pass) -> Result<Run, ReportError> {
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
        let asked = run.asked();
        let odd = pass.complete(&mut run, folder, asked)?;
        run.note_store(folder);
        run.notes.extend(odd);
        let history = history_of(folder);
        let latency = run.json(folder, "latency.json").map(|(file, _)| file);
        let target = Some(run.facts.target_rate).filter(|rate| *rate > 0.0);
        run.figures = Figures::new(&run.scan, target, latency.as_ref());
        run.story = run
            .verdicts
            .as_ref()
            .and_then(|v| Story::tell(v, &run.scan, run.naming()));
        let cause = cause::steps(&run);
        if let Some(story) = &mut run.story {
            story.steps.extend(cause);
            story.steps.sort_by_key(|s| (s.time, s.index));
        }
        let fault_starts: Vec<_> = (run.details().iter())
            .flat_map(|details| details.faults.iter().map(|fault| fault.start))
            .collect();
        if let Some(story) = &mut run.story {
            trace::add_faults(story, &run.scan, &fault_starts);
        }
        if !run.is_case {
            run.shorten_names();
        }
        run.focus = focus::choose(&run);
        run.context = run.read_context(&history);
        run.contradiction = run.contradicted(&history);
        run.sibling_reports = sibling_reports(folder);
        run.logs = run.read_logs(folder);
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
        if let Some(warning) = file.warnings.iter().find(|w| w.starts_with(NO_TOKEN)) {
            self.facts.system.fence = false;
            self.token = if warning.contains(checks::LOST_UPDATE) {
                Token::MissingAndWaived
            } else {
                Token::Missing
            };
        }
        let warnings = file.warnings.iter();
        self.notes
            .extend(warnings.map(|w| format!("Warning: {w}.")));
        self.verdicts = Some(Answers::of(file));
    }

    pub(crate) fn naming(&self) -> Naming {
        if self.is_case {
            Naming::Actors
        } else {
            Naming::Numbers
        }
    }

    /// Gives each client one name.
    fn shorten_names(&mut self) {
        for check in self.verdicts.iter_mut().flat_map(|v| &mut v.checks) {
            let story = (self.story.iter_mut()).filter(|s| s.checks.first() == Some(&check.name));
            let steps = story
                .flat_map(|s| &mut s.steps)
                .chain(&mut check.result.story);
            let texts = (steps.map(|step| &mut step.text)).chain([&mut check.result.reason]);
            short_names::shorten(texts.collect());
        }
    }

    fn note_store(&mut self, folder: &Path) {
        let log = &self.store.log;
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

    /// Reads the events of the focused lock and of the nemesis, from the trace's start to its end.
    fn read_context(&self, history: &Path) -> BTreeMap<u64, Event> {
        let mut context = BTreeMap::new();
        let steps = self.story.iter().flat_map(|t| &t.steps).map(|s| s.index);
        let (Some(first), Some(last)) = (steps.clone().min(), steps.max()) else {
            return context;
        };
        let lock = self.focus.as_ref().map(|f| &*f.lock).unwrap_or_default();
        // Any problems with the file have already been reported.
        let _ = events::events(history, |event| {
            let named = event.key.as_deref();
            let about = match &event.process {
                Process::Client(_) => named.unwrap_or_default() == lock,
                Process::Named(name) => {
                    &**name == names::NEMESIS || (named.is_some() && named == Some(lock))
                }
            };
            let fresh = event.index >= first && !self.scan.shown.contains_key(&event.index);
            let go_on = event.index < last && context.len() < MAX_CONTEXT;
            if about && fresh && event.index <= last {
                context.insert(event.index, event);
            }
            go_on
        });
        context
    }

    /// If `linearizable` is violated, checks that lock's events up to the last evidence again, to
    /// draw them.
    fn contradicted(&self, history: &Path) -> Option<Box<Report>> {
        let mut checks = self.verdicts.iter().flat_map(Answers::violated);
        let check = checks.find(|c| c.name == checks::LINEARIZABLE)?;
        let (first, last) = (
            check.result.evidence.first()?,
            check.result.evidence.last()?,
        );
        let key = self.scan.shown.get(first)?.key.clone();
        let mut mine = Vec::new();
        // Any problems with the file have already been reported.
        let _ = events::events(history, |event| {
            let go_on = event.index < *last;
            if is_modelled(&event) && event.key == key {
                mine.push(event);
            }
            go_on
        });
        pictured(&self.facts, mine.into_iter()).map(Box::new)
    }

    fn read_logs(&self, folder: &Path) -> Vec<Log> {
        match self.trace_span() {
            Some((from, to)) => logs::between(folder, &self.facts.started, from, to),
            None => Vec::new(),
        }
    }

    /// The events that the checks cite, limited for each check and in total.
    fn asked(&self) -> Asked {
        let mut asked = Asked::default();
        let checks = self.verdicts.iter().flat_map(|v| &v.checks);
        for check in checks {
            let steps = check.result.story.iter().map(|s| s.index);
            let evidence = check.result.evidence.iter().copied();
            for index in steps.take(MAX_EVIDENCE).chain(evidence.take(MAX_EVIDENCE)) {
                if asked.shown.len() < MAX_SHOWN {
                    asked.shown.insert(index);
                }
            }
        }
        for check in self.verdicts.iter().flat_map(Answers::violated) {
            let story = check.result.story.iter().take(MAX_EVIDENCE);
            asked.moments.extend(story.map(|s| s.time));
        }
        if let Some(told) = self.verdicts.as_ref().and_then(Answers::told) {
            let steps = told.result.story.iter().map(|s| s.index);
            asked.story = steps.chain(told.result.evidence.iter().copied()).collect();
            let culprit = told.result.details.operation;
            let culprit = culprit.map(|op| op.completion.unwrap_or(op.invoke).index);
            asked.shown.extend(culprit);
            asked.story.extend(culprit);
            asked.cause = told.name.starts_with(checks::FREED_IN_TIME);
        }
        asked
    }

    fn json(&mut self, folder: &Path, name: &str) -> Option<(serde_json::Value, String)> {
        let text = match std::fs::read_to_string(folder.join(name)) {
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
