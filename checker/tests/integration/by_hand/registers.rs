//! Tests the fast linearizability checkers for read/write registers (`checker/src/fast/`) on small,
//! explicitly written histories: their verdicts, and the events that they cite.

use super::notation::{cites, declined};

#[test]
fn a_read_of_what_nothing_wrote_is_found_although_values_repeat() {
    let read = |value| format!("0-1 write value=1, 2-3 write value=1, 4-5 read value={value}");
    declined("register", &read(1));
    cites("register", &read(2), "unwritten-value", &[4]);
}

#[test]
fn only_two_values_that_each_precede_the_other_are_told_as_a_cycle() {
    let stale = "0-1 write value=1, 2-3 write value=2, 4-5 read value=1";
    let cycle = cites("register", stale, "zone-cycle", &[0, 2, 4]).cycle;
    assert!(cycle.len() == 2 && cycle.contains(&2), "{cycle:?}");
    let early = "0-1 read value=1, 2-3 write value=1";
    assert!(
        cites("register", early, "read-before-write", &[0, 2])
            .cycle
            .is_empty()
    );
}

#[test]
fn a_rejection_is_false_where_nothing_else_was_written() {
    let history = "0-1 rejected value=1 fence=1, 2- read";
    cites("fenced-register", history, "false-rejection", &[0]);
}
