//! Saves an attempt whose clients are workers, in the folder format of `fencepost run`, so that the
//! same checker can read it. Each subject chooses the scenario and the rules of its `run.json`.
//! [`assign`] also serves a subject that has no workers.
//!
//! One run of a case is an *attempt*, and each has a folder of its own. The *survey* is the initial
//! trial of the lock. It is saved in the same way, but its folder is kept only if it goes wrong.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fencepost_checker::checks;
use fencepost_checker::judge::judge_events;
use fencepost_findings::causes::is_safety;
use fencepost_findings::file::write_whole;
use fencepost_history::{Baseline, Mode, RunFile, Status, Workload};
use fencepost_nemesis::schedule::Span;
use fencepost_reports::suite::{CaseResult, CaseStatus, Frame, TRACE_FILE, TraceLine};
use fencepost_secrets::passwords::{mask_json_lines, masked};
use fencepost_systems::scenario::Scenario;
use fencepost_testbed::record;

use super::ledger::{Attempt, is_proof};
use super::verdict::Findings;
use super::{salvage, verdict};
use crate::lock::{Actor, Lock, NO_SYSTEM};
use crate::options::Options;
use crate::workers::Cluster;
use crate::workers::recorder::{Record, Recorder};

/// The settings that all cases have, in the form that `run.json` records. A subject adapts them to
/// its case.
pub(crate) fn scenario(options: &Options, planned: &CaseResult, lock: &Lock) -> Scenario {
    let mut s = Scenario {
        name: planned.id.clone(),
        about: planned.description.clone(),
        system: options.system.clone().unwrap_or_else(|| NO_SYSTEM.into()),
        host: options.host,
        workers: Actor::SLOTS.len() as u32,
        clients: 2,
        timeout: Span::Fixed(lock.timeout()),
        params: options.params.clone(),
        ..Scenario::default()
    };
    s.lease.ttl = Span::Fixed(lock.lease);
    s.load.workload = Workload::Lock;
    (s.load.rate, s.load.locks) = (0.0, 1);
    (s.load.duration, s.load.calm) = (Span::Fixed(Duration::ZERO), Span::Fixed(Duration::ZERO));
    s.allow.recovery = Span::Fixed(lock.expiry() * 2);
    s.allow.min_grants = 1;
    s
}

/// The case name for the initial trial of the lock, which is reported only if it goes wrong.
pub const SURVEY: &str = "survey";

/// The maximum length of a case's name in its folder name, because file systems limit names.
const LONGEST_NAME: usize = 200;

/// Chooses an unused folder under `test` for an attempt at `planned`, and returns its path.
pub(crate) fn assign(test: &Path, planned: &mut CaseResult) -> PathBuf {
    let name = planned.id.clone();
    assign_named(test, &name, planned)
}

/// Like [`assign`], but the folder is named after `name`. If `cases/NAME` exists, the next choices
/// are `cases/NAME-attempt-2`, `cases/NAME-attempt-3` and so on.
pub(crate) fn assign_named(test: &Path, name: &str, planned: &mut CaseResult) -> PathBuf {
    let name = name.replace(['/', ':'], "-");
    let name: String = name.chars().take(LONGEST_NAME).collect();
    let later = (2..).map(|number| format!("cases/{name}-attempt-{number}"));
    let mut names = std::iter::once(format!("cases/{name}")).chain(later);
    let folder = names
        .find(|name| !test.join(name).exists())
        .unwrap_or_default();
    test.join(planned.folder.insert(folder))
}

/// Writes the folder of one attempt: its settings, history, trace and evidence.
pub(crate) struct Folder<'a> {
    lock: Lock,
    scenario: Scenario,
    /// The contents of `run.json` before anything is recorded. The subject adds its rules.
    pub run: RunFile,
    /// The log of the reference store, if the case writes to that store.
    pub store_log: Option<&'a Path>,
    dir: PathBuf,
    /// The case's result before it has run, which has its name and description.
    pub planned: CaseResult,
    findings: Findings,
}

impl<'a> Folder<'a> {
    /// Prepares to save an attempt in `dir`, the folder that [`assign`] has chosen for `planned`.
    pub(crate) fn new(
        cluster: &Cluster,
        lock: &Lock,
        scenario: Scenario,
        planned: CaseResult,
        dir: &Path,
        findings: Findings,
    ) -> Folder<'a> {
        let (facts, command) = (lock.facts.clone(), planned.repeat.clone());
        let mut run = record::describe(&scenario, facts, &cluster.run_id, 0, command);
        run.foreign_worker = cluster.foreign_worker;
        run.fence_declared = lock.fence_declared;
        run.nodes = None;
        if scenario.mode != Mode::Semaphore && lock.promised.shared {
            (run.mode, run.modes) = (Mode::Exclusive, vec![Mode::Exclusive, Mode::Shared]);
        }

        Folder {
            lock: lock.clone(),
            scenario,
            run,
            store_log: None,
            dir: dir.into(),
            planned,
            findings,
        }
    }

    /// The contents of `run.json` for what has been recorded so far.
    fn run_file(&self, recorded: &Record) -> RunFile {
        RunFile {
            slots: recorded.slots.clone(),
            workers: recorded.slots.len() as u32,
            faults_planned: recorded.faults as u64,
            ..self.run.clone()
        }
    }

    /// Whether the history so far has a safety violation.
    pub(crate) fn is_violated(&self, recorded: &Record) -> bool {
        let verdict = judge_events(&self.run_file(recorded), &recorded.events);
        (verdict.checks.iter()).any(|(name, check)| is_safety(name) && !check.as_expected())
    }

    /// Saves enough that the folder can be checked if the controller dies from now on.
    pub(crate) fn begin(&self, recorder: &mut Recorder) {
        let run = self.run_file(&recorder.snapshot());

        // `finish` writes to the same folder, and reports the error.
        let _ = std::fs::create_dir_all(&self.dir)
            .and_then(|()| salvage::begin_attempt(&self.dir, &self.planned))
            .and_then(|()| record::write(&self.dir, &run, &self.scenario))
            .and_then(|()| recorder.history.save_continuously(&self.dir));
    }

    /// Names the code that sent the request which the case has disturbed, if that is known.
    pub(crate) fn set_source(&mut self, frames: &[Frame]) {
        if !frames.is_empty() {
            self.planned.source.get_or_insert_default().frames = frames.to_vec();
        }
    }

    /// Saves and checks an attempt. `is_finished` is false if it was cancelled. If the folder
    /// cannot be saved or checked, the attempt's status is an error.
    pub(crate) fn finish(
        &self,
        mut recorded: Record,
        trace: &[TraceLine],
        is_finished: bool,
    ) -> Attempt {
        let mut planned = self.planned.clone();
        planned.notes.append(&mut recorded.notes);
        let saved = self.save(recorded, trace, is_finished);
        let saved = saved.map_err(|e| format!("{}: {e}", self.dir.display()));
        let examined = saved.and_then(|()| {
            verdict::examine(&self.dir, planned.clone(), self.findings).map_err(|e| e.to_string())
        });

        let mut attempt = examined.unwrap_or_else(|why| {
            (planned.status, planned.reason) = (CaseStatus::Error, why);
            Attempt::of(planned)
        });
        if !is_finished {
            attempt.cut_short();
        }
        attempt
    }

    /// Saves the initial trial of the lock only if it shows a safety violation, a crash, or a hang
    /// without a fault. The other checks need the timing that this trial measures.
    pub(crate) fn finish_survey(
        &self,
        recorded: Record,
        trace: &[TraceLine],
        is_finished: bool,
    ) -> Option<Attempt> {
        let had_fault = recorded.faults > 0;
        let lost_worker = is_finished && !had_fault && recorded.failure.is_some();
        let mut attempt = self.finish(recorded, trace, is_finished);
        attempt.violations.retain(|found| {
            let hangs = found
                .result
                .failure
                .iter()
                .any(|f| f.check == checks::RETURNS_IN_TIME);
            is_proof(&found.result) || (hangs && !had_fault && found.excuse.is_none())
        });

        if attempt.violations.is_empty() && !lost_worker {
            let _ = std::fs::remove_dir_all(&self.dir);
            return None;
        }
        Some(attempt)
    }

    /// Writes the history, the trace, the evidence, this case's part of the reference store's log,
    /// and finally `run.json`.
    fn save(&self, mut recorded: Record, trace: &[TraceLine], is_finished: bool) -> io::Result<()> {
        let (mut run, dir) = (self.run_file(&recorded), &self.dir);
        run.ended = Some(record::now());
        run.failure = recorded.failure.clone();
        run.status = match run.failure {
            _ if !is_finished => Status::Interrupted,
            Some(_) => Status::Failed,
            None => Status::Complete,
        };

        // The history has a placeholder for the baseline, which is the lock's normal timing.
        // Replace it with the measurement, or remove it if there is none.
        let baseline = self.lock.measured.baseline.get();
        let events = &mut recorded.events;
        if let Some(at) = events.iter().position(|e| Baseline::of(e).is_some()) {
            match baseline {
                Some(measured) => events[at].value = measured.to_event().value,
                None => drop(events.remove(at)),
            }
        }

        let mut lines = Vec::new();
        for event in &recorded.events {
            fencepost_history::json::write_event(&mut lines, event);
        }
        mask_json_lines(&mut lines);
        write_whole(&dir.join("history.jsonl"), lines)?;

        let mut lines = Vec::new();
        for line in trace {
            serde_json::to_writer(&mut lines, line)?;
            lines.push(b'\n');
        }
        mask_json_lines(&mut lines);
        write_whole(&dir.join(TRACE_FILE), lines)?;
        masked(recorded.evidence).write(dir)?;

        // All cases share one reference store, so only the lines about this case's locks are kept.
        if let Some(store_log) = self.store_log {
            let log = std::fs::read_to_string(store_log)?;
            let lines = log.split_inclusive('\n');
            let own = lines.filter(|line| line.contains(&*recorded.prefix));
            write_whole(&dir.join("store.jsonl"), own.collect::<String>())?;
        }
        record::write(dir, &run, &self.scenario)
    }
}

/// The initial result for the survey, which is the trial of the lock before the cases run.
pub(crate) fn planned_survey(options: &Options, method: &str) -> CaseResult {
    let about = "The test tries the lock out, to learn its features and its timing.";
    let mut planned = CaseResult::new(SURVEY, about.into(), method);
    planned.repeat = options.command(&options.cases.0);
    planned
}
