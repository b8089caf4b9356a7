//! Tests which candidates the linearizability search keeps, and which it drops because they are
//! redundant or too many (`frontier.rs`).

use crate::search::config::Config;
use crate::search::frontier::{Visited, prune, thin};
use crate::search::toy::at;
use crate::search::used::Used;

fn using(used: &mut Used, classes: &[u32]) -> Config<1> {
    let used = classes.iter().fold(0, |set, &class| used.add(set, class));
    Config { used, ..at(0) }
}

#[test]
fn an_operation_covers_where_it_is_free_or_as_in_the_other() {
    let (done, free) = (Config { done: [2], ..at(0) }, Config { free: [2], ..at(0) });
    for a in [at(0), done, free] {
        for b in [at(0), done, free] {
            assert_eq!(a.covers(&b), a == free || a == b, "{a:?} {b:?}");
        }
    }
}

#[test]
fn a_set_is_within_another_if_it_has_no_more_of_any_class() {
    let mut used = Used::new();
    assert!(used.is_trivial());
    let mut sets = Vec::new();
    for n in 0..27usize {
        let counts = [n % 3, n / 3 % 3, n / 9];
        let classes = [2u32, 0, 1].map(|c| vec![c; counts[c as usize]]).concat();
        let set = using(&mut used, &classes).used;
        assert_eq!(used.total(set) as usize, classes.len());
        sets.push((set, counts));
    }
    assert!(!used.is_trivial());
    for (a, x) in &sets {
        for (b, y) in &sets {
            let within = x.iter().zip(y).all(|(x, y)| x <= y);
            assert_eq!(used.within(*a, *b), within, "{x:?} {y:?}");
        }
    }
}

#[test]
fn a_visit_that_used_more_is_no_loss_and_one_without_room_is() {
    let (mut used, mut visited) = (Used::new(), Visited::new(2));
    let mut visit = |classes: &[u32]| {
        let c = using(&mut used, classes);
        (visited.insert(&c, &used), visited.narrowed)
    };
    assert_eq!(visit(&[0]), (true, false));
    assert_eq!(visit(&[1]), (true, false));
    assert_eq!(visit(&[0, 2]), (false, false));
    assert_eq!(visit(&[2]), (false, true));
}

#[test]
fn what_is_covered_is_pruned_in_whichever_order_it_comes() {
    let free = Config { free: [1], ..at(0) };
    for classes in [&[][..], &[0]] {
        let mut used = Used::new();
        for covered in [at(0), using(&mut used, classes)] {
            assert_eq!(prune(vec![covered, free], &used), [free]);
            assert_eq!(prune(vec![free, covered], &used), [free]);
        }
    }
}

#[test]
fn thinning_keeps_a_few_of_those_that_differ_only_in_what_they_used() {
    let mut used = Used::new();
    let [a, b, c] = [0, 1, 2].map(|class| using(&mut used, &[class]));
    let mut all = vec![a, b, c, at(1)];
    assert!(!thin(&mut all, 3, 9, &used));
    assert!(thin(&mut all, 2, 9, &used));
    assert_eq!(all, [a, b, at(1)]);
}

#[test]
fn thinning_keeps_those_that_spent_least_and_an_optional_operation_counts_twice() {
    let mut used = Used::new();
    let mut spent = |state, done, optional: &[u32]| Config {
        state,
        done: [done],
        ..using(&mut used, optional)
    };
    let best = [
        spent(4, 0b1, &[]),
        spent(3, 0, &[0]),
        spent(2, 0b111, &[]),
        spent(1, 0, &[0, 0]),
        spent(0, 0b111, &[0]),
    ];
    let mut all: Vec<_> = best.into_iter().rev().collect();
    assert!(!thin(&mut all, 9, 5, &used));
    assert!(all.iter().rev().eq(&best), "what fits is left alone");
    assert!(thin(&mut all, 9, 4, &used));
    assert_eq!(all, best[..4]);
}
