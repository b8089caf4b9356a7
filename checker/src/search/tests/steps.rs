//! Tests which operations the linearizability search tries next (`successors.rs`), and how it uses
//! later reads to drop dead ends (`guide.rs`).

use crate::search::config::Config;
use crate::search::guide::{Cursor, Guides, Touch};
use crate::search::successors::{Live, known, optional};
use crate::search::toy::Op::{self, Add, Cas, Write};
use crate::search::toy::{appending, at, pending};

/// Successors of state 0 by optional operations, while a write is pending.
fn offered(ops: &[Op], late: bool) -> Vec<Config<1>> {
    pending(&[Write(9)], ops, |work, around| {
        let mut out = Vec::new();
        optional(
            &mut Live(&mut work.tables),
            around,
            &at(0),
            &|| late,
            &mut out,
        );
        out
    })
}

#[test]
fn an_optional_operation_that_changes_nothing_is_tried_only_if_it_can_hide_a_write() {
    assert!(offered(&[Add(0), Cas(1, 2)], false).is_empty());
    let hidden = Config {
        free: [1],
        used: 1,
        quiet: true,
        ..at(0)
    };
    assert_eq!(offered(&[Write(0)], false), [hidden]);
}

#[test]
fn all_optional_operations_are_tried_unless_the_time_is_up_at_the_256th() {
    let adds: Vec<_> = (1..=300).map(Add).collect();
    assert_eq!(offered(&adds, false).len(), 300);
    assert_eq!(offered(&adds, true).len(), 255);
}

#[test]
fn an_append_that_rules_out_a_read_is_dropped_and_a_text_with_no_read_to_come_fades() {
    for (read, fades) in [("ab", false), ("a", true)] {
        appending(read, |work, around| {
            let mut out = Vec::new();
            known(&mut Live(&mut work.tables), around, &at(0), &mut out);
            let (a, faded) = (work.tables.step(0, 0), work.tables.space.fade(0, 0));
            let states: Vec<u32> = out.iter().map(|c| c.state).collect();
            assert_eq!(states, [if fades { faded } else { a }], "{read}");
        });
    }
}

fn touch(call: u64, ret: u64, read: bool) -> Touch {
    let n = u32::from(read);
    Touch {
        blind: false,
        part: 0,
        call,
        ret,
        slot: n,
        class: n,
        read,
        op: n,
    }
}

#[test]
fn a_read_guides_from_the_call_of_its_last_reset_until_its_own_return() {
    let touches = [
        touch(10, 20, false),
        touch(30, 40, true),
        touch(50, 60, false),
    ];
    let guides = Guides::new(touches.into_iter(), &|_, _| true);
    let mut cursor = Cursor::default();
    for (now, slot_and_resets) in [
        (9, None),
        (11, Some((None, 1))),
        (20, Some((None, 1))),
        (21, Some((None, 0))),
        (31, Some((Some(1), 0))),
        (40, Some((Some(1), 0))),
        (41, None),
    ] {
        guides.advance(&mut cursor, now);
        let first = guides.guiding(&cursor, 0).next();
        let found = first.map(|read| (read.slot_at(now), read.resets_at(now).count()));
        assert_eq!(found, slot_and_resets, "{now}");
    }
}

#[test]
fn a_read_after_more_writes_than_are_looked_at_for_resets_does_not_guide() {
    for (writes, guiding) in [(4096, 1), (4097, 0)] {
        let touches = (0..=writes).map(|i| touch(2 * i, 2 * i + 1, i == writes));
        let (guides, mut cursor) = (Guides::new(touches, &|_, _| false), Cursor::default());
        guides.advance(&mut cursor, 1);
        assert_eq!(guides.guiding(&cursor, 0).count(), guiding);
    }
}
