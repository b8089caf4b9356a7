//! `servers-run-on`: violated if a server exited, and neither a fault nor the harness stopped it.
//! No other check notices such an exit while a majority of the servers keeps serving.
//!
//! Some faults, such as a full disk or lost writes, can make a server exit as a side effect. The
//! history marks such a fault with the field `may_end`, and any later exit of a server that the
//! fault targeted is excused.
//!
//! A server case also gives up on a server that never serves again after its faults. It records an
//! exit whose reason starts with `overdue:`.

use std::sync::Arc;

use fencepost_history::body::{Body, FaultStatus, NodeExit, Told};
use fencepost_history::{RunFile, names};
use hashbrown::HashMap;

use crate::checks::finding::{Findings, Otherwise, plural, seconds};
use crate::checks::{Answers, Check, Cx, Entry, Finding};
use crate::details::Symptom;
use crate::fold::{Fold, Stamp};
use crate::json_log;

pub(crate) const ENTRY: Entry = Entry {
    name: "servers-run-on",
    about: "a server exits although neither a fault nor the harness stopped it",
    new: |_| Box::new(Servers::default()),
    live: Some(|_| Box::new(Servers::default())),
};

#[derive(Default)]
struct Servers {
    findings: Findings,
    /// For each server that a fault may cause to exit, that fault's name.
    may_end: HashMap<Arc<str>, Arc<str>>,
    /// Descriptions of the exits that such faults excuse.
    excused: Vec<String>,
}

impl Servers {
    fn fault(&mut self, told: &Told) {
        if told.may_end && told.status != Some(FaultStatus::Skipped) {
            let aimed = told.targets.iter().cloned();
            self.may_end
                .extend(aimed.map(|node| (node, told.fault.clone())));
        }
    }

    fn ended(&mut self, exit: &NodeExit, now: Stamp) {
        let Some(node) = &exit.node else { return };
        let name = match &exit.name {
            Some(name) => format!("{node} ({name})"),
            None => node.to_string(),
        };
        let how = exit.reason.as_deref().unwrap_or("cause unknown");
        if let Some(fault) = self.may_end.get(node) {
            self.excused.push(format!(
                "{name} exited, which fault {fault} can cause: {how}"
            ));
            return;
        }
        let last_words = match exit.log.as_deref() {
            None => String::new(),
            Some([]) => "; its log is empty".to_owned(),
            Some(lines) => {
                let lines = lines
                    .iter()
                    .map(|line| json_log::readable(line).unwrap_or_else(|| line.to_string()));
                format!("; its log ends: {}", Vec::from_iter(lines).join(" | "))
            }
        };
        if let Some(what) = how.strip_prefix(names::OVERDUE) {
            let mut finding = Finding::new(format!("{name} {what}{last_words}"));
            finding.details.symptom = Some(Symptom::NoRecovery);
            return self
                .findings
                .add(finding.tell(now, format!("{name} {what}")));
        }
        let f = Finding::new(format!(
            "{name} exited unexpectedly at {}, {how}{last_words}",
            seconds(now.time),
        ));
        self.findings
            .add(f.tell(now, format!("{name} exits, {how}")));
    }
}

impl Check for Servers {
    fn event(&mut self, cx: &Cx<'_>) {
        match &cx.seen.said {
            Body::Fault(told) => self.fault(told),
            Body::NodeExit(exit) => self.ended(exit, cx.seen.now),
            _ => {}
        }
    }

    fn found(&self) -> Option<(&'static str, &Findings)> {
        Some((ENTRY.name, &self.findings))
    }

    fn finish(self: Box<Self>, run: &RunFile, _: &Fold) -> Answers {
        let watched = run.nodes.unwrap_or(0);
        let otherwise = match (run.nodes, self.excused.as_slice()) {
            (None, _) => Otherwise::Unknown("the servers were not monitored".into()),
            (Some(0), _) => Otherwise::Unknown("there are no servers".into()),
            (Some(n), []) => Otherwise::Holds(format!(
                "no server crashed ({} watched)",
                plural(n, "server")
            )),
            (Some(_), excused) => Otherwise::Holds(excused.join("; ")),
        };
        self.findings.conclude(watched, otherwise).into()
    }
}
