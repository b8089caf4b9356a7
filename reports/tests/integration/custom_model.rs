//! Tests that the HTML page draws a violation of a user's own model, and escapes its text.

use fencepost_checker::{Model, Options, Timed, check_model};

/// A register that always contains the empty text. An operation is the text that was read.
struct Empty;

impl Model for Empty {
    type Op = &'static str;
    type State = ();
    fn initial(&self) {}
    fn step(&self, (): &(), read: &Self::Op) -> Option<()> {
        read.is_empty().then_some(())
    }
}

#[test]
fn the_violation_is_drawn_and_its_text_is_escaped() {
    let read = |call, op| Timed {
        call,
        ret: call,
        process: 0,
        op,
    };
    let history = [read(1_000_000, ""), read(2_000_000, "<blink>")];
    let report = check_model(&history, &Empty, &Options::default());
    let page = fencepost_reports::picture::html("<blink>", &report).unwrap();
    assert!(page.contains("The conflicting operations") && page.contains("<svg"));
    assert!(page.contains("&lt;blink&gt;") && !page.contains("<blink>"));
}
