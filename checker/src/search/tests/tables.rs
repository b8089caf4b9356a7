//! Tests the caches of the linearizability search, and how they count towards its memory limit.

use hashbrown::HashMap;
use smallvec::SmallVec;

use crate::model::Model;
use crate::models::kv::Kv;
use crate::search::states::{MISSING, NO};
use crate::search::successors::{Lookup, Seen};
use crate::search::toy::Op::{Add, Cas};
use crate::search::toy::{appending, pending};
use crate::search::used::Used;

/// The size of a map from pairs to numbers: one entry and one control byte per unit of capacity.
fn map_bytes(entries: u32) -> usize {
    let mut map = HashMap::new();
    for n in 0..entries {
        map.insert((n, n), n);
    }
    map.capacity() * (size_of::<[u32; 3]>() + 1)
}

#[test]
fn transitions_are_kept_in_rows_up_to_512_classes_and_hashed_beyond() {
    for (classes, bytes) in [(3, 2 * 3 * 4), (512, 2 * 512 * 4), (513, map_bytes(2))] {
        let adds: Vec<_> = (0..classes).map(Add).collect();
        pending(&[], &adds, |work, _| {
            let tables = &mut work.tables;
            tables.fill(&[(1, 2), (0, 2)]);
            let found = [(1, 2), (0, 2), (1, 1), (2, 0)].map(|(s, c)| tables.look(s, c));
            assert_eq!(found, [3, 2, MISSING, MISSING]);
            let others = tables.space.bytes() + tables.used.bytes();
            assert_eq!(tables.bytes(), others + bytes as u64);
        });
    }
}

#[test]
fn a_state_counts_once_with_its_entry_and_what_it_holds_outside_itself() {
    appending("ab", |work, _| {
        let space = &mut work.tables.space;
        assert_eq!(space.steps(&[(0, 0), (0, 0), (1, 1)]), [1, 1, 2]);
        let each = size_of::<<Kv as Model>::State>() + 32;
        let texts = "a".len() + "ab".len() + 2 * 16;
        assert_eq!(space.bytes() as usize, 3 * each + texts);
    });
}

#[test]
fn every_set_counts_twice_and_as_large_as_the_newest() {
    let inline = size_of::<SmallVec<(u32, u32), 3>>() + 8;
    for (classes, spilled) in [(3u32, 0), (4, size_of::<[(u32, u32); 4]>())] {
        let mut used = Used::new();
        let sets = (0..classes).fold(0, |set, class| used.add(set, class)) as usize + 1;
        assert_eq!(
            used.bytes() as usize,
            2 * sets * (inline + spilled) + map_bytes(classes)
        );
    }
}

#[test]
fn a_reader_of_the_tables_notes_what_they_lack_and_nothing_else() {
    pending(&[Add(2), Cas(1, 2)], &[], |work, _| {
        work.tables.fill(&[(0, 0), (0, 1)]);
        let once = work.tables.used.add(0, 0);
        let twice = work.tables.used.add(once, 0);
        let mut seen = Seen::new(&work.tables);
        let found = [(0, 0), (0, 1), (1, 0), (1, 0)].map(|(s, c)| seen.step(s, c));
        assert_eq!(found, [2, NO, MISSING, MISSING]);
        assert_eq!(seen.steps, [(1, 0)]);
        assert_eq!(
            [once, twice].map(|set| seen.add(set, 0)),
            [Some(twice), None]
        );
        assert_eq!(seen.sets, [(twice, 0)]);
        assert_eq!(seen.count(twice, 0), 2);
    });
}

#[test]
fn a_reader_of_the_tables_knows_what_is_ruled_out_and_fades_nothing() {
    appending("ab", |work, _| {
        let [a, b] = [0, 1].map(|class| work.tables.step(0, class));
        let mut seen = Seen::new(&work.tables);
        assert!(!seen.precludes(a, 2));
        assert!(seen.precludes(b, 2));
        assert_eq!(seen.fade(b, 0, &[], |_| false), b);
    });
}
