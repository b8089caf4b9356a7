//! Tests one step of the linearizability search, the handling of one operation's return: which
//! candidates it omits, how it counts work and memory, and how it uses several cores.

use std::time::{Duration, Instant};

use super::{Bounds, Config, Stop, Visited, Width};
use crate::search::toy::Op::{self, Add, Cas, Read, Write};
use crate::search::toy::{UNBOUNDED, appending, at, pending};

/// The bytes charged for each configuration in memory.
const HELD: u64 = 3 * size_of::<Config<1>>() as u64 + 16;

/// Returns the frontier's size after the first of `known` has returned, and whether it was
/// truncated.
fn closed(known: &[Op], optional: &[Op], visits: usize, slack: usize) -> (usize, bool) {
    let width = Width {
        visits,
        slack,
        ..Width::level(Width::COMPLETE)
    };
    let closed = pending(known, optional, |work, around| {
        work.close(&[at(0)], around, 0, width)
    });
    let (frontier, narrowed) = closed.expect("no bounds");
    (frontier.len(), narrowed)
}

#[test]
fn each_level_keeps_several_times_as_much_and_the_last_everything() {
    let kept = |level| {
        let w = Width::level(level);
        [w.all, w.each, w.visits, w.slack]
    };
    assert_eq!(kept(0), [128, 2, 2048, 0]);
    for level in 1..Width::COMPLETE {
        let [all, each, visits, slack] = kept(level - 1);
        assert_eq!(kept(level), [8 * all, 4 * each, 8 * visits, slack + 1]);
    }
    assert_eq!(kept(Width::COMPLETE), [usize::MAX; 4]);
}

#[test]
fn a_return_ends_after_too_many_visits_once_something_is_through() {
    // Visited on the way to the first: 2 and 4, then 6.
    let adds = [Add(1), Add(2), Add(4)];
    assert_eq!(closed(&adds, &[], 1, 0), (1, true));
    assert_eq!(closed(&adds, &[], 2, 0), (3, true));
    assert_eq!(closed(&adds, &[], 3, 0), (4, false));
    assert_eq!(closed(&adds, &[Add(8)], 1, 9), (1, true));
    assert_eq!(closed(&[Cas(6, 7), Add(2), Add(4)], &[], 0, 0), (1, false));
}

#[test]
fn slack_counts_optional_operations_beyond_the_fewest_that_are_enough() {
    let after = |op, slack| closed(&[op], &[Add(2); 3], usize::MAX, slack);
    assert_eq!(after(Add(1), 0), (1, true));
    assert_eq!(after(Add(1), 1), (2, true));
    assert_eq!(after(Add(1), 4), (4, false));
    assert_eq!(after(Cas(4, 5), 0), (1, true));
}

#[test]
fn states_and_memory_may_reach_their_bounds_but_not_pass_them() {
    pending(&[], &[], |work, _| {
        work.bounds.max_states = 5;
        work.bounds.memory = work.tables.bytes() + 10 * HELD;
        assert_eq!(work.charge::<1>(5, 10), Ok(()));
        work.bounds.memory -= 1;
        assert_eq!(work.charge::<1>(0, 10), Err(Stop::Memory));
        assert_eq!(work.charge::<1>(1, 0), Err(Stop::States));
    });
}

#[test]
fn what_is_held_counts_as_time_at_four_bytes_a_nanosecond() {
    let day = Duration::from_secs(86_400);
    let bounds = Bounds {
        deadline: Some(Instant::now() + day),
        ..UNBOUNDED
    };
    let nanos = day.as_nanos() as u64;
    assert!(!bounds.late());
    assert!(!bounds.late_to_free(3 * nanos));
    assert!(bounds.late_to_free(4 * nanos));
}

#[test]
fn the_peak_counts_what_is_through_visited_being_expanded_and_made() {
    pending(&[Add(1), Add(2)], &[Add(4)], |work, around| {
        let from: Vec<_> = (0..10).map(|i| at(8 * i)).collect();
        // The tables do not grow during the second run.
        for _ in 0..2 {
            assert!(
                work.close(&from, around, 0, Width::level(Width::COMPLETE))
                    .is_ok()
            );
        }
        // From state 0, states 1 and 3 are finished, and 2, 4 and 6 are visited. 4 and 6 lead to 5,
        // 6 and 7.
        assert_eq!(work.peak, work.tables.bytes() + 10 * (2 + 3 + 2 + 3) * HELD);
    });
}

/// Returns how many of `made` equal finished configurations are kept.
fn sorted_out(made: usize, deadline: Option<Instant>) -> Result<usize, Stop> {
    let through = Config {
        done: [1; 64],
        free: [0; 64],
        state: 0,
        used: 0,
        quiet: false,
    };
    pending(&[], &[], |work, _| {
        work.bounds.deadline = deadline;
        let (mut result, mut layer) = (Vec::new(), Vec::new());
        work.sort_out(
            vec![through; made],
            0,
            &mut Visited::new(1),
            &mut result,
            &mut layer,
        )?;
        Ok(result.len())
    })
}

#[test]
fn time_is_looked_at_with_every_sixteenth_successor() {
    let past = Some(Instant::now());
    assert_eq!(sorted_out(15, past), Ok(15));
    assert_eq!(sorted_out(16, past), Err(Stop::Time));
}

#[test]
fn more_than_four_megabytes_that_are_through_are_pruned_at_once() {
    let fit = 4 * 1024 * 1024 / size_of::<Config<64>>();
    assert_eq!(sorted_out(fit, None), Ok(fit));
    assert_eq!(sorted_out(fit + 1, None), Ok(1));
}

/// Returns how many configurations of a layer are expanded before the limits are checked.
fn portion(
    work: &mut super::Expander,
    around: &super::Around<1>,
    layer: usize,
    parallel: bool,
) -> u64 {
    work.bounds = Bounds {
        max_states: 0,
        parallel,
        ..UNBOUNDED
    };
    assert_eq!(
        work.expand(&vec![at(0); layer], around, false, 0),
        Err(Stop::States)
    );
    work.explored
}

#[test]
fn only_a_large_layer_without_guides_is_shared_out_and_only_if_asked() {
    for (layer, parallel, expanded) in [
        (2047, true, 64),
        (2048, true, 2048),
        (2048, false, 64),
        (8193, true, 8192),
    ] {
        let found = pending(&[Add(1)], &[], |w, a| portion(w, a, layer, parallel));
        assert_eq!(found, expanded, "{layer} {parallel}");
    }
    assert_eq!(appending("ab", |w, a| portion(w, a, 2048, true)), 64);
}

#[test]
fn bounds_are_looked_at_after_each_configuration_that_may_have_over_64_successors() {
    for (known, expanded) in [(62, 64), (63, 1)] {
        let found = pending(&vec![Add(1); known], &[Add(2), Add(3)], |w, a| {
            portion(w, a, 100, false)
        });
        assert_eq!(found, expanded);
    }
}

#[test]
fn a_layer_that_is_shared_out_has_the_same_successors() {
    let known = [Add(1), Cas(2, 9), Write(3), Read(3)];
    for offers in [false, true] {
        pending(&known, &[Add(2), Write(7), Cas(1, 3)], |work, around| {
            let used = work.tables.used.add(0, 4);
            let layer = [at(2), at(1), Config { used, ..at(0) }];
            let shared = work.expand_parallel(&layer, around, offers, 0);
            assert_eq!(work.explored, 3);
            assert_eq!(shared, work.expand(&layer, around, offers, 0));
            work.bounds.deadline = Some(Instant::now());
            assert_eq!(
                work.expand_parallel(&layer, around, offers, 0),
                Err(Stop::Time)
            );
        });
    }
}

#[test]
fn a_layer_that_is_shared_out_is_charged_with_its_successors_and_what_was_held() {
    pending(&[Add(1), Add(2)], &[], |work, around| {
        // The layer has two chunks, each with a state that is not in the tables.
        let mut layer = vec![at(0); 8192];
        layer.push(at(1));
        assert!(work.expand_parallel(&layer, around, false, 5).is_ok());
        assert_eq!(work.peak, work.tables.bytes() + (5 + 3 * 8193) * HELD);
    });
}

#[test]
fn a_narrow_frontier_and_the_states_spent_do_not_depend_on_the_number_of_cores() {
    let on = |cores| {
        let pool = rayon::ThreadPoolBuilder::new().num_threads(cores).build();
        pool.expect("threads").install(|| {
            let kept = pending(&[Add(100)], &[], |work, around| {
                work.bounds.parallel = true;
                let mut from = vec![at(1); 2048];
                from.push(at(0));
                let width = Width {
                    all: 1,
                    ..Width::level(0)
                };
                let (kept, _) = work.close(&from, around, 0, width).expect("no bounds");
                kept == [at(work.tables.step(0, 0))]
            });
            (
                kept,
                pending(&[Add(1)], &[], |w, a| portion(w, a, 2048, true)),
            )
        })
    };
    assert_eq!(on(1), on(2));
}
