//! An *exhibit* is one violation, with everything that a report needs to explain and draw it. A run
//! has one for each of its findings. If it has no finding, its exhibit is the first violation that
//! the scenario allows.

use fencepost_checker::checks;
use fencepost_checker::fold::{GrantId, Naming};
use fencepost_checker::verdict::{Details, Step};
use fencepost_findings::incident::Suspect;
use fencepost_findings::{CaseResult, Failure, Results};
use fencepost_history::{Event, FaultName};

use super::logs::Log;
use super::scan::excerpt::Close;
use super::scan::operations::{Operations, Outcome};
use super::trace::Story;
use super::verdict::{Answers, Check};

/// The most findings that get an exhibit. `findings.json` has them all.
const MAX_EXHIBITS: usize = 12;

/// The most events of one violation's evidence that are drawn. Checks cite about six.
const MAX_DRAWN: usize = 32;

pub(crate) struct Exhibit {
    pub check: Check,
    /// The violations of its finding, beginning with the one that is shown. There are none if the
    /// scenario allows it.
    pub finding: Vec<CaseResult>,
    /// The faults that could have caused it, with the likeliest first.
    pub suspects: Vec<Suspect>,
    pub close: Close,
    pub story: Story,
    /// The response to a write with which the first of two holders overwrote the second.
    pub late_write: Option<u64>,
    /// What the servers and workers logged during its trace.
    pub logs: Vec<Log>,
}

impl Exhibit {
    /// The exhibits of a run, with the new findings first. They have no trace yet.
    pub(super) fn all(findings: Option<&Results>, verdicts: Option<&Answers>) -> Vec<Exhibit> {
        let mut groups = findings.map(Results::findings).unwrap_or_default();
        groups.sort_by_key(|cases| cases[0].known.is_some());
        let of_findings = groups.iter().filter_map(|cases| Exhibit::of_finding(cases));

        let mut exhibits: Vec<Exhibit> = of_findings.take(MAX_EXHIBITS).collect();
        if exhibits.is_empty() {
            exhibits.extend(verdicts.and_then(Answers::told).cloned().map(Exhibit::new));
        }
        exhibits
    }

    fn of_finding(cases: &[&CaseResult]) -> Option<Exhibit> {
        let failure = cases[0].failure.as_ref()?;
        let incident = failure.incident.as_ref()?;
        let check = Check {
            name: failure.check.clone(),
            result: incident.example.clone(),
        };

        Some(Exhibit {
            finding: cases.iter().copied().cloned().collect(),
            suspects: incident.suspects.clone(),
            ..Exhibit::new(check)
        })
    }

    fn new(check: Check) -> Exhibit {
        Exhibit {
            check,
            finding: Vec::new(),
            suspects: Vec::new(),
            close: Close::default(),
            story: Story::default(),
            late_write: None,
            logs: Vec::new(),
        }
    }

    /// If the violation is a double grant, adds the writes that show its damage to the trace: one
    /// of the second holder, and a later one of the first.
    pub(super) fn add_damage(&mut self, operations: &Operations, naming: Naming) {
        let ([first, second], checks::DOUBLE_HOLDER_SERVICE) =
            (&self.details().grants[..], &*self.check.name)
        else {
            return;
        };
        let write_under = |grant: GrantId, after: u64| {
            operations.iter().find(|op| {
                let is_accepted = op.f.changes() && op.outcome == Outcome::Ok;
                is_accepted && op.grant == Some(grant) && op.invoke.index > after
            })
        };
        let newer = write_under(second.id, 0);
        let late = newer.and_then(|newer| write_under(first.id, newer.end()));
        let Some((newer, late)) = newer.zip(late) else {
            return;
        };

        for (write, text) in [(newer, "writes"), (late, "overwrites that")] {
            self.check
                .result
                .story
                .extend(write.response.map(|at| Step {
                    index: at.index,
                    time: at.time,
                    text: format!(
                        "{} {text}, and the store accepts it",
                        naming.name(write.who)
                    ),
                }));
        }
        self.late_write = Some(late.end());
    }

    /// An empty excerpt that will collect the operations around the violation.
    pub(super) fn excerpt(&self) -> Close {
        let needs_cause = self.check.name.starts_with(checks::FREED_IN_TIME);
        Close::new(self.cited().collect(), needs_cause)
    }

    /// The events of its evidence, its trace and its grants, and that of the operation which caused
    /// it.
    pub(super) fn cited(&self) -> impl Iterator<Item = u64> {
        let result = &self.check.result;
        let steps = result.story.iter().take(MAX_DRAWN).map(|step| step.index);
        let culprit = self.details().operation;
        let culprit = culprit.map(|op| op.completion.unwrap_or(op.invoke).index);
        let grants = self.details().grants.iter().take(MAX_DRAWN);
        (steps.chain(self.evidence().iter().copied()))
            .chain(grants.map(|grant| grant.granted.index))
            .chain(culprit)
    }

    /// The events of its evidence. If there are too many, these are the last, which show the
    /// violation.
    pub(crate) fn evidence(&self) -> &[u64] {
        let all = &self.check.result.evidence;
        &all[all.len().saturating_sub(MAX_DRAWN)..]
    }

    pub(crate) fn details(&self) -> &Details {
        &self.check.result.details
    }

    /// Whether an event belongs to a lock that has no part in the violation. A step can rest on
    /// such an event, because any event can serve as a bound on the time of another.
    pub(crate) fn is_foreign(&self, event: &Event) -> bool {
        let grants = &self.details().grants;
        let is_other = |lock: &str| grants.iter().all(|grant| grant.lock != lock);
        !grants.is_empty() && event.key.as_deref().is_some_and(is_other)
    }

    pub(crate) fn is_finding(&self) -> bool {
        !self.finding.is_empty()
    }

    /// Whether the violations of `check` can be consequences of this one. A run may have several
    /// findings, and each lists its own.
    pub(crate) fn may_explain(&self, check: &str) -> bool {
        let failures = self.finding.iter().flat_map(|case| &case.failure);
        let mut consequences = failures.flat_map(|failure| &failure.consequences);
        !self.is_finding() || consequences.any(|own| own == check)
    }

    /// The earliest and latest times in its trace.
    pub(crate) fn span(&self) -> Option<(i64, i64)> {
        let times = self.story.steps.iter().map(|step| step.time);
        times.clone().min().zip(times.max())
    }

    /// Whether it is a finding whose violation was complete before `time`. A fault that begins
    /// later is no part of its picture.
    pub(crate) fn was_complete_before(&self, time: i64) -> bool {
        self.is_finding() && self.details().at.is_some_and(|at| at.time < time)
    }

    /// The kinds of fault that explain its finding. If there are several, the history does not
    /// show which of them is the cause.
    pub(crate) fn named_faults(&self) -> Option<&[FaultName]> {
        let mut failures = self.finding.iter().flat_map(|case| &case.failure);
        failures.next().map(Failure::faults)
    }

    /// Whether its suspects point to different causes.
    pub(crate) fn is_unclear(&self) -> bool {
        self.named_faults().is_some_and(|kinds| kinds.len() > 1)
    }

    /// The fault that explains it best. There is none if it needs no fault, or its cause is
    /// unclear.
    pub(crate) fn prime_suspect(&self) -> Option<&Suspect> {
        let first = self.suspects.first()?;
        let has_one_cause = self.named_faults().is_none_or(|kinds| kinds.len() == 1);
        let is_only_kind = self.suspects.iter().all(|other| other.kind == first.kind);
        ((first.is_near || is_only_kind) && has_one_cause).then_some(first)
    }
}
