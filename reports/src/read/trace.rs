//! Builds the list of steps with which a report explains a violation. Each violated check supplies
//! its own list, called a trace. Several checks often see the same incident, so related traces are
//! merged into one.

use fencepost_checker::checks::Finding;
use fencepost_checker::fold::Naming;
use fencepost_checker::verdict::{Culprit, Role, Step, Verdict};
use fencepost_history::Stamp;

use super::events::line_of;
use super::verdict::Check;
use crate::read::scan::Scan;
use crate::read::scan::excerpt::Close;
use crate::words::clip;

/// The most steps that are shown. A single check's trace has about six.
const MAX_STEPS: usize = 10;
const MAX_TEXT: usize = 400;

/// The trace of a violation, in order of time.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Story {
    /// The checks whose traces were merged, with the most important first.
    pub checks: Vec<String>,
    pub steps: Vec<Step>,
    /// Evidence of the first of the checks.
    pub evidence: Vec<u64>,
}

impl Story {
    /// Builds the trace of a violation, and adds the steps of the other checks that
    /// saw the same incident. If the check has evidence but no trace, its events become the steps.
    pub(crate) fn tell(
        told: &Check,
        others: &[&Check],
        close: &Close,
        scan: &Scan,
        naming: Naming,
    ) -> Story {
        let mut checks = vec![told.name.clone()];
        // Several steps may cite one event, such as a response and the lease that it began.
        let mut steps: Vec<Step> = told.result.story.clone();
        if steps.len() > MAX_STEPS {
            // The first steps name the holder, and the last ones show the violation.
            steps.drain(MAX_STEPS / 2..steps.len() - MAX_STEPS / 2);
        }
        if !steps.is_empty() {
            add_grants(&mut steps, told, close);
        }
        let times = steps.iter().map(|s| s.time);
        let span = times.clone().min().zip(times.max());
        if let Some(step) = told
            .result
            .details
            .operation
            .as_ref()
            .and_then(|op| culprit_step(op, naming))
            && steps
                .iter()
                .all(|s| (s.index, s.time) != (step.index, step.time))
        {
            steps.push(step);
        }
        if let Some((from, to)) = span {
            for other in others
                .iter()
                .filter(|c| c.name != told.name && shares(c, &told.result.story))
            {
                let before = steps.len();
                for step in &other.result.story {
                    let answer = close.answer_of(step.index);
                    // An expiry cites an acquire, but is later than its response.
                    let said = |s: &Step| {
                        s.index == step.index || (Some(s.index) == answer && step.time <= s.time)
                    };
                    let new = !steps.iter().any(said);
                    if new && (from..=to).contains(&step.time) && steps.len() < MAX_STEPS {
                        steps.push(step.clone());
                    }
                }
                if steps.len() > before {
                    checks.push(other.name.clone());
                }
            }
        } else {
            let known = told
                .result
                .evidence
                .iter()
                .filter_map(|index| scan.shown.get(index));
            for event in known.take(MAX_STEPS) {
                let text = line_of(event);
                steps.push(Step {
                    index: event.index,
                    time: event.time,
                    text,
                });
            }
        }
        steps.sort_by_key(|s| (s.time, s.index));
        for step in &mut steps {
            step.text = clip(&step.text, MAX_TEXT);
        }
        Story {
            checks,
            steps,
            evidence: told.result.evidence.clone(),
        }
    }

    /// Gives the steps about faults the words that the rest of the report uses, and keeps one for
    /// each injection and each heal.
    pub(super) fn rename_faults(&mut self, scan: &Scan) {
        for told in &scan.faults {
            let fault = &told.fault;
            let stages = [[Some(fault.start), fault.sure], [fault.heal, fault.end]];
            let shown = [Some(fault.began()), fault.heal];
            for ((events, at), text) in stages.into_iter().zip(shown).zip(told.steps()) {
                let before = self.steps.len();
                let is_about =
                    |step: &Step, at: &Stamp| (step.index, step.time) == (at.index, at.time);
                self.steps
                    .retain(|step| !events.iter().flatten().any(|at| is_about(step, at)));
                if self.steps.len() < before {
                    self.add_once(at, events, text);
                }
            }
        }
    }

    /// Adds the faults of the violation that began during its trace, unless a step mentions them.
    /// The fault that began at `prime` is added in any case, and with its end.
    pub(super) fn add_faults(&mut self, check: &Check, prime: Option<Stamp>, scan: &Scan) {
        let times = self.steps.iter().map(|step| step.time);
        let Some((first, last)) = times.clone().min().zip(times.max()) else {
            return;
        };
        let last = check.time().unwrap_or(last);
        let others = check.result.details.faults.iter().map(|fault| fault.start);
        let others = others.filter(|start| (first..=last).contains(&start.time));

        for told in prime
            .into_iter()
            .chain(others)
            .filter_map(|start| scan.fault_at(start))
        {
            let (fault, [begins, ends]) = (&told.fault, told.steps());
            let is_prime = prime == Some(fault.start);
            if !is_prime && (self.steps.len() >= MAX_STEPS || !told.applied()) {
                continue;
            }

            self.add_once(Some(fault.began()), [Some(fault.start), fault.sure], begins);
            if is_prime && fault.heal.is_some_and(|heal| heal.time <= last) {
                self.add_once(fault.heal, [fault.heal, fault.end], ends);
            }
        }
        self.steps.sort_by_key(|step| (step.time, step.index));
    }

    /// Adds a step at `at`, unless one of these events has a step already.
    fn add_once(&mut self, at: Option<Stamp>, events: [Option<Stamp>; 2], text: String) {
        let is_told = |at: &Stamp| {
            self.steps
                .iter()
                .any(|step| (step.index, step.time) == (at.index, at.time))
        };
        if let Some(at) = at.filter(|_| !events.iter().flatten().any(is_told)) {
            self.steps.push(Step {
                index: at.index,
                time: at.time,
                text,
            });
        }
    }
}

/// Adds a step for each grant of the violation that its trace does not mention. For example, the
/// trace of a lost update has only the writes.
fn add_grants(steps: &mut Vec<Step>, told: &Check, close: &Close) {
    let records = told.result.details.grants.iter();
    for grant in records.filter_map(|record| close.grant(Some(record.id))) {
        if steps.len() < MAX_STEPS && steps.iter().all(|step| step.index != grant.ok.index) {
            let trace = Finding::new(String::new()).granted(grant).story;
            steps.extend(trace.into_iter().take(1));
        }
    }
}

/// The step for a stale release or renewal, which may come from a client outside the trace.
fn culprit_step(op: &Culprit, naming: Naming) -> Option<Step> {
    let verb = match op.role {
        Role::StaleRelease => "releases",
        Role::StaleRenewal => "renews",
        _ => return None,
    };
    let at = op.completion.unwrap_or(op.invoke);
    Some(Step {
        index: at.index,
        time: at.time,
        text: format!(
            "{} {verb} the lock, which it no longer holds",
            naming.name(op.who)
        ),
    })
}

/// Whether the check saw the same incident, which means that the traces share two events.
fn shares(check: &Check, story: &[Step]) -> bool {
    let ours = check.result.story.iter();
    let common = ours.filter(|s| story.iter().any(|t| t.index == s.index));
    check.result.verdict == Verdict::Violated && common.count() >= 2
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;
    use crate::read::verdict::Answers;

    fn check(story: &[(u64, i64, &str)], evidence: &[u64]) -> Value {
        let story: Vec<Value> = story
            .iter()
            .map(|(index, time, text)| json!({"index": index, "time": time, "text": text}))
            .collect();
        json!({"verdict": "violated", "expected": "violated", "reason": "r", "evidence": evidence, "story": story})
    }

    fn answers(checks: Value) -> Answers {
        let (file, bad) =
            fencepost_checker::verdict::VerdictFile::salvage(json!({"checks": checks}));
        assert!(bad.is_empty());
        Answers::of(file)
    }

    fn tell(checks: Value) -> Story {
        let answers = answers(checks);
        let all: Vec<&Check> = answers.violated().collect();
        let (close, scan) = (Close::default(), Scan::default());
        Story::tell(all[0], &all, &close, &scan, Naming::Numbers)
    }

    #[test]
    fn one_harm_seen_by_several_checks_is_one_story() {
        let story = tell(json!({
            "stale-fence-accepted": check(&[(1, 10, "grant"), (5, 50, "grant"), (9, 90, "stale")], &[1, 9]),
            "lease-overrun": check(&[(1, 10, "other words"), (3, 70, "expiry"), (5, 50, "grant"), (20, 200, "after")], &[1]),
            "lost-update": check(&[(5, 50, "grant"), (6, 60, "elsewhere")], &[5]),
        }));
        let told: Vec<(u64, &str)> = story
            .steps
            .iter()
            .map(|s| (s.index, s.text.as_str()))
            .collect();
        assert_eq!(
            told,
            [(1, "grant"), (5, "grant"), (3, "expiry"), (9, "stale")]
        );
        assert_eq!(story.checks, ["stale-fence-accepted", "lease-overrun"]);
        assert_eq!(story.evidence, [1, 9]);
    }

    #[test]
    fn steps_that_rest_on_one_event_are_all_told() {
        let story = tell(json!({
            "lease-overrun": check(&[(1, 10, "grant"), (1, 60, "its lease ends"), (5, 50, "other")], &[1, 5]),
        }));
        let told: Vec<&str> = story.steps.iter().map(|s| s.text.as_str()).collect();
        assert_eq!(told, ["grant", "other", "its lease ends"]);
    }
}
