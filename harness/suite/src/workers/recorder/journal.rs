//! Writes a case's history and evidence to its folder while it runs, so that a violation can still
//! be found if the controller is killed. The files are written again when the case ends, which also
//! reports any error.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use fencepost_history::Event;
use fencepost_reports::suite::{Evidence, Proof, ProofKind};
use fencepost_secrets::passwords::{mask_json_lines, masked};

pub(crate) struct Journal {
    dir: PathBuf,
    history: File,
}

impl Journal {
    /// Creates the history file in `dir`, and writes the events so far.
    pub(crate) fn create(dir: &Path, events: &[Event]) -> io::Result<Journal> {
        let history = File::create(dir.join("history.jsonl"))?;
        let mut journal = Journal {
            dir: dir.into(),
            history,
        };
        events.iter().for_each(|event| journal.append(event));
        Ok(journal)
    }

    pub(super) fn append(&mut self, event: &Event) {
        let mut line = Vec::new();
        fencepost_history::json::write_event(&mut line, event);
        mask_json_lines(&mut line);
        let _ = self.history.write_all(&line);
    }

    /// Adds the crash of the process under test, which runs client A, to the saved evidence. `how`
    /// is a phrase such as "exited (…)".
    pub(super) fn add_crash(&self, time: i64, how: &str) {
        let mut evidence = Evidence::read(&self.dir).unwrap_or_default();
        evidence.crash = Some(Proof::new(ProofKind::State, time, format!("A {how}")));
        let _ = masked(evidence).write(&self.dir);
    }

    /// Saves the evidence before a step that may be blamed for a failure, such as a fault.
    pub(super) fn begin_step(&self, evidence: &Evidence, step: usize) {
        let step = &evidence.steps[step];
        if step.trigger.is_some() || step.fault.is_some() {
            let _ = masked(evidence.clone()).write(&self.dir);
        }
    }
}
