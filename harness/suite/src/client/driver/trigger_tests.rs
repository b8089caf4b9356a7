//! Tests cases that disturb an acquire, on the fake workers of `fake.rs`.
#![allow(clippy::unwrap_used)]

use super::tests::{actions_of, millis, only, with_case};
use super::{run, trace};
use crate::lock::Action;
use crate::lock::Actor::B;
use crate::workers::fake::Quirks;
use crate::workers::proof::Round;

#[test]
fn a_retry_after_a_lost_response_meets_its_own_entry_and_counts_as_a_fault() {
    with_case([Quirks::default(); 3], async |mut case| {
        let actions = actions_of(&case, "acquire/1/applied/retry");
        run::run(&mut case, &actions).await.unwrap();
        assert_eq!(case.recorder.evidence.tally().faults, 1);
        let trace = trace::lines(&case);
        assert!(
            trace
                .iter()
                .any(|line| line.actor == "A" && line.text == "is refused the lock")
        );
    });
}

#[test]
fn a_fault_that_blocks_the_rivals_release_still_takes_place() {
    let quirks = only(B, |quirks| quirks.delete_delay = millis(60_000));
    with_case(quirks, async |mut case| {
        case.attempt.round = Round::LongerLease;
        let actions = actions_of(&case, "acquire-held/1/no-response");
        let end = actions
            .iter()
            .position(|action| *action == Action::Discard)
            .unwrap();
        assert_eq!(run::run(&mut case, &actions[..=end]).await, Ok(()));
    });
}
