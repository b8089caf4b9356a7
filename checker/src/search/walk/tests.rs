//! Tests the main loop of the linearizability search: how far it backtracks from a dead end, and
//! what it reports when it stops.

use super::{Around, Bounds, Plan, Point, Stop, Walk};
use crate::search::states::Named;
use crate::search::toy::Op::{Add, Read};
use crate::search::toy::{Number, UNBOUNDED, at_once, in_turn};
use crate::search::{Found, run};

/// Runs `test` on a walk over fifty sequential operations that has not started yet.
fn walking(test: impl FnOnce(&mut Walk<1>)) {
    let ops = in_turn(&[Add(1); 50]);
    let plan = Plan::new(&Number, &ops);
    let mut named = Named::new(&Number, &ops, &plan.classes);
    named.intern(0);
    test(&mut Walk::new(&plan, &mut named, UNBOUNDED));
}

fn point(plan: &Plan, step: usize) -> Point<1> {
    Point {
        step,
        frontier: Vec::new(),
        around: Around::new(plan),
        cut: None,
    }
}

fn snapshots(walk: &Walk<1>) -> Vec<usize> {
    walk.snapshots.iter().map(|p| p.step).collect()
}

#[test]
fn snapshots_are_taken_every_24_returns_once_something_was_left_out() {
    walking(|walk| {
        walk.run(&[0]);
        assert!(walk.snapshots.is_empty());
        walk.complete = Some(point(walk.plan, 0));
        walk.run(&[0]);
        assert_eq!(snapshots(walk), [2 * 24, 2 * 48]);
    });
}

#[test]
fn of_64_snapshots_every_other_one_stays() {
    walking(|walk| {
        for step in 1..=65 {
            walk.snapshot(&point(walk.plan, step));
        }
        let stay: Vec<usize> = (2..=64).step_by(2).chain([65]).collect();
        assert_eq!(snapshots(walk), stay);
    });
}

#[test]
fn a_walk_is_narrow_again_well_past_its_furthest_death() {
    walking(|walk| {
        (walk.worst, walk.level, walk.deaths) = (10, 3, 3);
        for (past, level) in [(192, 3), (193, 0)] {
            walk.snapshot(&point(walk.plan, 10 + past));
            assert_eq!((walk.level, walk.deaths), (level, level));
        }
    });
}

#[test]
fn each_death_that_gets_no_further_goes_four_times_as_far_back_and_the_fifth_all_the_way() {
    walking(|walk| {
        walk.complete = Some(point(walk.plan, 0));
        walk.snapshots = (1..=401).map(|step| point(walk.plan, step)).collect();
        for (died, from, level) in [
            (500, 401, 1),
            (501, 400, 1),
            (501, 396, 2),
            (499, 380, 3),
            (501, 316, 4),
            (501, 0, 5),
        ] {
            assert_eq!(walk.back(died).map(|p| p.step), Some(from));
            assert_eq!(walk.level, level);
        }
        assert!(walk.back(501).is_none());
    });
}

#[test]
fn only_a_complete_frontier_that_dies_proves_a_violation() {
    let starts: Vec<u32> = (0..200).collect();
    for (read, legal) in [(1, true), (200, true), (201, false)] {
        let found = run(&Number, &in_turn(&[Add(1), Read(read)]), &starts, UNBOUNDED).found;
        assert_eq!(found == Found::Linearizable, legal, "{read}");
    }
}

#[test]
fn a_violation_comes_with_the_last_quiet_moment_that_allows_at_most_64_states() {
    let ops = in_turn(&[Add(1), Add(1), Read(0)]);
    for (states, cut) in [(64, Some((3, (2..66).collect::<Vec<u32>>()))), (65, None)] {
        let starts: Vec<u32> = (0..states).collect();
        let found = run(&Number, &ops, &starts, UNBOUNDED).found;
        assert_eq!(found, Found::Stuck { ops: vec![2], cut });
    }
}

#[test]
fn a_search_that_stops_names_the_last_return_that_it_explained() {
    let ops = in_turn(&[Add(1); 4]);
    let max_states = run(&Number, &ops[..2], &[0], UNBOUNDED).states;
    let bounds = Bounds {
        max_states,
        ..UNBOUNDED
    };
    let (stop, prefix) = (Stop::States, ops[1].ret);
    assert_eq!(
        run(&Number, &ops, &[0], bounds).found,
        Found::Stopped { stop, prefix }
    );
}

#[test]
fn up_to_4096_operations_may_be_pending_at_once() {
    let found = |n| run(&Number, &at_once(&vec![Read(0); n], &[]), &[0], UNBOUNDED).found;
    for n in [64, 65, 256, 257, 4096] {
        assert_eq!(found(n), Found::Linearizable, "{n}");
    }
    let (stop, prefix) = (Stop::Concurrency, 0);
    assert_eq!(found(4097), Found::Stopped { stop, prefix });
}
