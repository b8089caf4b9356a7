//! Tests the actions that repeat an acquire, on the fake workers of `fake.rs`.
#![allow(clippy::unwrap_used)]

use super::fake::Quirks;
use super::tests::{case, with_driver};

#[test]
fn a_retry_after_a_lost_response_meets_its_own_entry_and_counts_as_a_fault() {
    with_driver([Quirks::default(); 3], async |mut driver| {
        let actions = case(&driver, "acquire/1/applied/retry");
        driver.run(&actions).await.unwrap();
        assert_eq!(driver.evidence.tally().faults, 1);
        let trace = driver.trace();
        assert!(
            trace
                .iter()
                .any(|line| line.actor == "A" && line.text == "is refused the lock")
        );
    });
}
