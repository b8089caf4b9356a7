//! Checks a run's events as they are recorded, so that `--fail-fast` can stop the run at the first
//! certain violation. The final verdict is still computed from the run folder afterwards.

use std::collections::{HashSet, VecDeque};

use fencepost_history::{Event, RunFile};

use super::outcome;
use crate::checks::{Finding, Lineup};
use crate::verdict::Expected;

/// A violation that no later event can refute.
#[derive(Clone, Debug)]
pub struct Certain {
    /// The check's name in `verdict.json`, such as `fence-monotonic` or `double-holder.service`.
    pub check: &'static str,
    /// What the run expects of this check.
    pub expected: Expected,
    pub finding: Finding,
}

impl Certain {
    /// Whether this violation fails the run regardless of later events, so that the run can end
    /// early.
    pub fn is_unexpected(&self) -> bool {
        matches!(self.expected, Expected::Holds | Expected::NotViolated)
    }
}

/// Checks a run while it is in progress, for `--fail-fast`.
///
/// Pass it the events as they are recorded. It reports each check or class once, as soon as a
/// violation is proven. It holds back anything that a later event could explain. For example, a
/// double grant is reported only after both workers have shown that they noticed no loss. The
/// absence of a report therefore proves nothing, and [`super::judge`] gives the verdict after the
/// run.
///
/// It keeps a compact record of every grant and update, so its memory grows with the history.
///
/// ```
/// use fencepost_checker::judge::Live;
/// use fencepost_history::{RunFile, read_bytes};
///
/// let run = RunFile::parse(r#"{"system":{"fence":true},"expect":{"fence-monotonic":"holds"}}"#)?;
/// let recorded = r#"
/// {"index":0,"time":1,"process":0,"type":"invoke","f":"acquire","key":"L","value":{"worker":0}}
/// {"index":1,"time":2,"process":0,"type":"ok","f":"acquire","key":"L","value":{"owner":"a","fence":7}}
/// {"index":2,"time":3,"process":0,"type":"invoke","f":"release","key":"L","value":{"owner":"a","fence":7}}
/// {"index":3,"time":4,"process":0,"type":"ok","f":"release","key":"L","value":{"held":true}}
/// {"index":4,"time":5,"process":1,"type":"invoke","f":"acquire","key":"L","value":{"worker":1}}
/// {"index":5,"time":6,"process":1,"type":"ok","f":"acquire","key":"L","value":{"owner":"b","fence":6}}
/// "#;
/// let mut live = Live::new(&run);
/// let mut stopped = None;
/// for event in &read_bytes(recorded)?.events {
///     if let Some(certain) = live.push(event).filter(|c| c.is_unexpected()) {
///         assert_eq!(certain.check, "fence-monotonic");
///         assert_eq!(certain.finding.evidence, [0, 1, 4, 5]);
///         stopped = Some(event.index);
///         break;
///     }
/// }
/// assert_eq!(stopped, Some(5));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Live {
    run: RunFile,
    lineup: Lineup,
    told: HashSet<&'static str>,
    /// Violations that became certain at the same event. They are returned one at a time,
    /// unexpected ones first.
    waiting: VecDeque<Certain>,
}

impl Live {
    pub fn new(run: &RunFile) -> Live {
        Live {
            run: run.clone(),
            lineup: Lineup::live(run),
            told: HashSet::new(),
            waiting: VecDeque::new(),
        }
    }

    /// Processes the next event, in recorded order.
    pub fn push(&mut self, event: &Event) -> Option<Certain> {
        self.lineup.event(event);
        self.next()
    }

    fn next(&mut self) -> Option<Certain> {
        for (check, finding) in self.lineup.news() {
            if !self.told.insert(check) {
                continue;
            }
            let expected = outcome::expected(&self.run, check, &finding.details);
            let certain = Certain {
                check,
                expected,
                finding,
            };
            match certain.is_unexpected() {
                true => self.waiting.push_front(certain),
                false => self.waiting.push_back(certain),
            }
        }
        self.waiting.pop_front()
    }
}
