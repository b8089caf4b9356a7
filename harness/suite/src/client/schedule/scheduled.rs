//! A client case in the engine's queue: when it should start, and how well it explains a finding.
//!
//! A *basic* case is a plain `acquire`, `renew` or `release` without a fault. The *ending* is the
//! list of actions that is appended to every case, which uses the lock again.

use fencepost_findings::causes::is_safety;
use fencepost_reports::suite::CaseResult;

use super::attempt::Observed;
use crate::client::cases::{Case, plan};
use crate::engine::case;
use crate::lock::Lock;
use crate::workers::proof::Round;

#[derive(Clone)]
pub(super) struct Scheduled {
    pub case: Case,
    /// The round of the case's next attempt.
    pub round: Round,
    /// Whether the case kills the process of the client under test or skews its clock, so that no
    /// later case can reuse that process.
    pub ends_process: bool,
    /// Whether `--case` selects it. Otherwise it runs only to reveal a case that is selected.
    pub is_selected: bool,
    priority: u8,
    /// The observations of the last attempt.
    pub latest: Observed,
    /// The observations of the first attempt that had a violation.
    pub at_violation: Option<Observed>,
}

impl case::Case for Scheduled {
    fn id(&self) -> String {
        self.case.id()
    }

    /// A case that the user has not asked for never stands in for those that the user has.
    fn contains(&self, smaller: &Scheduled) -> bool {
        smaller.is_selected && self.case.contains(&smaller.case)
    }

    /// All first attempts come before any retry.
    fn priority(&self) -> u16 {
        u16::from_be_bytes([u8::from(self.round != Round::First), self.priority])
    }

    fn is_repeatable(&self) -> bool {
        self.is_selected
    }

    fn prepare_retry(&mut self) {
        self.round = self.latest.next_round.unwrap_or(self.round);
    }
}

impl Scheduled {
    pub(super) fn new(case: Case, lock: &Lock, is_selected: bool) -> Scheduled {
        let ends_process = case.ends_process(lock);
        Scheduled {
            priority: case.priority(ends_process),
            case,
            round: Round::First,
            ends_process,
            is_selected,
            latest: Observed::default(),
            at_violation: None,
        }
    }

    /// Lets the case wait for those of rarer themes, if `earlier` cases have had its own. That does
    /// not apply to the most urgent cases, and the least urgent ones still come last.
    pub(super) fn postpone(&mut self, earlier: usize) {
        const ORDINARY: std::ops::RangeInclusive<u8> = 4..=10;
        const MOST_TURNS: usize = 2;

        let turns = if ORDINARY.contains(&self.priority) {
            earlier.min(MOST_TURNS)
        } else if self.priority > *ORDINARY.end() {
            MOST_TURNS
        } else {
            0
        };
        self.priority += (turns * ORDINARY.len()) as u8;
    }

    /// The observations of the first failed attempt, or of the last attempt if none failed.
    pub(super) fn observed(&self) -> &Observed {
        self.at_violation.as_ref().unwrap_or(&self.latest)
    }

    /// A sort key that puts the worst symptom and the most serious trigger first. Earlier fields
    /// take precedence, and a case for which a field is `true` sorts later.
    pub(super) fn rank(&self, result: &CaseResult) -> impl Ord + use<> {
        let (case, failure) = (&self.case, result.failure.as_ref());

        // Whether this is a basic case that violated safety by the first action of its ending.
        let failed_early = case.is_basic() && self.observed().failed_early;
        (
            // A race comes last, because it cannot be repeated at will.
            failure.is_some() && plan::is_race(&result.id),
            // A basic case comes first, because any other failure may only repeat its failure.
            failure.is_some() && !case.is_basic(),
            // A safety violation comes before any other failure.
            failure.is_some_and(|failure| !is_safety(&failure.check)),
            failure.and_then(|failure| failure.trigger),
            // A case about the method that has failed comes first, because it explains the failure
            // better.
            failure.is_some_and(|failure| failure.method != result.method),
            // A case that failed before it had completed its own actions comes later, unless it
            // only records an operation's requests.
            failure.is_some() && !self.observed().reached && case.records().is_none(),
            // A basic case that failed in its own operation comes first. The others may have
            // failed only because their endings contain that operation too.
            !failed_early,
            case.records().filter(|_| failed_early).map(|(_, op)| op),
            // Otherwise the case that is easiest to understand comes first.
            case.rank(),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::case::Case as _;

    #[test]
    fn a_case_that_uses_up_a_process_waits_for_the_others_and_a_retry_comes_last() {
        let cases = plan::first_cases(&[fencepost_history::Mode::Exclusive], false);
        let mut waiting = Vec::new();
        for (name, round) in [
            ("release", Round::Quiet),
            ("clock-ahead", Round::First),
            ("crash-after-renewal", Round::First),
            ("contention", Round::First),
            ("acquire", Round::First),
        ] {
            for case in cases.iter().filter(|case| case.id() == name) {
                let scheduled = Scheduled::new(case.clone(), &Lock::default(), true);
                waiting.push(Scheduled { round, ..scheduled });
            }
        }

        waiting.sort_by_key(|scheduled| scheduled.priority());

        assert_eq!(
            Vec::from_iter(waiting.iter().map(Scheduled::id)).join(" "),
            "acquire contention clock-ahead crash-after-renewal release"
        );
        assert_eq!(waiting.iter().filter(|own| own.ends_process).count(), 2);
    }
}
