//! Builds the list of steps with which a report explains a violation. Each violated check supplies
//! its own list, called a trace. Several checks often see the same incident, so related traces are
//! merged into one.

use fencepost_checker::fold::Naming;
use fencepost_checker::verdict::{Culprit, Role, Step, Verdict};
use fencepost_history::Stamp;

use super::events::line_of;
use super::verdict::{Answers, Check};
use crate::read::scan::Scan;
use crate::words::clip;

/// The most steps that are shown. A single check's trace has about six.
const MAX_STEPS: usize = 10;
const MAX_TEXT: usize = 400;

/// The trace of a violation, in order of time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Story {
    /// The checks whose traces were merged, with the most important first.
    pub checks: Vec<String>,
    pub steps: Vec<Step>,
    /// Evidence of the first of the checks.
    pub evidence: Vec<u64>,
}

impl Story {
    /// Builds the trace of the most important violation, and adds the steps of other checks that
    /// saw the same incident. If the check has evidence but no trace, its events become the steps.
    pub fn tell(verdicts: &Answers, scan: &Scan, naming: Naming) -> Option<Story> {
        let told = verdicts.told()?;
        let mut checks = vec![told.name.clone()];
        // Several steps may cite one event, such as a response and the lease that it began.
        let mut steps: Vec<Step> = told.result.story.iter().take(MAX_STEPS).cloned().collect();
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
            for other in verdicts
                .violated()
                .filter(|c| shares(c, &told.result.story))
            {
                let before = steps.len();
                for step in &other.result.story {
                    let answer = scan.close.answer_of(step.index);
                    let said = |s: &Step| s.index == step.index || Some(s.index) == answer;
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
        Some(Story {
            checks,
            steps,
            evidence: told.result.evidence.clone(),
        })
    }
}

/// Adds the faults of the finding that took effect during its trace, unless a step mentions them.
pub(super) fn add_faults(story: &mut Story, scan: &Scan, starts: &[Stamp]) {
    let (Some(first), Some(last)) = (story.steps.first(), story.steps.last()) else {
        return;
    };
    let during = first.time..=last.time;
    for told in scan
        .faults
        .iter()
        .filter(|told| starts.contains(&told.fault.start))
    {
        let Some(at) = told.fault.sure.filter(|at| during.contains(&at.time)) else {
            continue;
        };
        let mentioned = |step: &Step| [told.fault.start.index, at.index].contains(&step.index);
        if !story.steps.iter().any(mentioned) && story.steps.len() < MAX_STEPS {
            story.steps.push(Step {
                index: at.index,
                time: at.time,
                text: format!("{} takes effect", told.title()),
            });
        }
    }
    story.steps.sort_by_key(|step| (step.time, step.index));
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
        Story::tell(&answers(checks), &Scan::default(), Naming::Numbers).unwrap()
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
