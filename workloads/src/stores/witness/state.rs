//! The reference store's logic, without I/O: which operations it accepts, and how it logs them.

use std::sync::Arc;

use fencepost_history::Refusal;
use foldhash::HashMap;
use serde::Serialize;

use super::wire::{Ask, Told, Verb};
use crate::protocol::{Fence, Item, put};

/// What the reference store checks.
#[derive(Clone, Copy, Debug)]
pub struct Rules {
    /// Reject a token below the highest accepted one.
    pub fenced: bool,
    /// Check reads too, and let an accepted read raise the highest token. Without this, a delayed
    /// write can land between another client's read and write.
    pub raise_on_read: bool,
}

#[derive(Default)]
struct Slot {
    value: Option<Item>,
    set: Vec<Item>,
    highest: Option<Fence>,
}

/// The reference store's whole state.
pub(crate) struct State {
    rules: Rules,
    slots: HashMap<Arc<str>, Slot>,
    seq: u64,
}

/// One line of `store.jsonl`. Fields are written even when null.
#[derive(Serialize)]
struct Line<'a> {
    seq: u64,
    time: u64,
    op: &'static str,
    key: &'a str,
    fence: Option<Fence>,
    owner: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Option<&'a Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    prev: Option<Option<&'a Item>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    element: Option<&'a Item>,
    accepted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'static str>,
    highest: Option<Fence>,
}

impl State {
    pub(crate) fn new(rules: Rules) -> Self {
        State {
            rules,
            slots: HashMap::default(),
            seq: 0,
        }
    }

    /// Applies one request at store time `now` (in nanoseconds), and appends its log line to `log`.
    /// A malformed request changes nothing and is not logged.
    ///
    /// `current` is whether the lock service reports the token as current. If it is set, it
    /// replaces the comparison with the highest token.
    pub(crate) fn apply(
        &mut self,
        ask: &Ask,
        current: Option<bool>,
        now: u64,
        log: &mut Vec<u8>,
    ) -> Told {
        let mut told = Told {
            id: ask.id,
            ..Told::default()
        };
        if let Some(lack) = lack(ask) {
            told.error = Some(format!("{:?} lacks \"{lack}\"", ask.op));
            return told;
        }
        let slot = self.slots.entry(ask.key.clone()).or_default();
        if ask.op == Verb::Final {
            let (value, set) = (slot.value.clone(), Some(slot.set.clone()));
            return Told {
                id: ask.id,
                ok: true,
                value,
                set,
                highest: slot.highest,
                error: None,
            };
        }
        let is_read = matches!(ask.op, Verb::Read | Verb::ReadSet);
        let exempt = is_read && !self.rules.raise_on_read;
        let good = current.unwrap_or(ask.fence.is_none() || ask.fence >= slot.highest);
        let accepted = !self.rules.fenced || exempt || good;
        if accepted && !exempt {
            slot.highest = slot.highest.max(ask.fence);
        }
        told.ok = accepted;
        if accepted {
            match ask.op {
                Verb::Read => told.value = slot.value.clone(),
                Verb::ReadSet => told.set = Some(slot.set.clone()),
                Verb::Write => slot.value = ask.value.clone(),
                Verb::Add => slot.set = ask.set.clone().unwrap_or_default(),
                Verb::Final => {}
            }
        } else {
            told.error = Some(Refusal::StaleFence.name().into());
        }
        told.highest = slot.highest;
        self.seq += 1;
        let line = Line {
            seq: self.seq,
            time: now,
            op: op_word(ask.op),
            key: &ask.key,
            fence: ask.fence,
            owner: ask.owner.as_deref(),
            value: match ask.op {
                Verb::Write => Some(ask.value.as_ref()),
                Verb::Read => Some(told.value.as_ref()),
                _ => None,
            },
            prev: (ask.op == Verb::Write).then_some(ask.prev.as_ref()),
            element: ask.element.as_ref(),
            accepted,
            reason: (!accepted).then_some(Refusal::StaleFence.name()),
            highest: slot.highest,
        };
        put(&line, log);
        told
    }
}

fn op_word(verb: Verb) -> &'static str {
    match verb {
        Verb::Write => "write",
        Verb::Add => "add",
        Verb::Read | Verb::ReadSet | Verb::Final => "read",
    }
}

fn lack(ask: &Ask) -> Option<&'static str> {
    match ask.op {
        Verb::Write => ask.value.is_none().then_some("value"),
        Verb::Add if ask.element.is_none() => Some("element"),
        Verb::Add if ask.set.is_none() => Some("set"),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const FENCED: Rules = Rules {
        fenced: true,
        raise_on_read: true,
    };

    struct Bench(State, Vec<u8>);

    impl Bench {
        fn new(rules: Rules) -> Self {
            Bench(State::new(rules), Vec::new())
        }

        fn ask(&mut self, line: &str) -> Told {
            let ask: Ask =
                serde_json::from_str(&format!(r#"{{"id":1,"key":"L0",{line}}}"#)).unwrap();
            self.0.apply(&ask, None, 5, &mut self.1)
        }

        fn log(&self) -> Vec<serde_json::Value> {
            let text = std::str::from_utf8(&self.1).unwrap();
            text.lines()
                .map(|l| serde_json::from_str(l).unwrap())
                .collect()
        }
    }

    #[test]
    fn a_fence_below_the_highest_is_refused_and_an_equal_one_is_not() {
        let mut b = Bench::new(FENCED);
        assert!(
            b.ask(r#""op":"write","fence":34,"value":"b","prev":null"#)
                .ok
        );
        let stale = b.ask(r#""op":"write","fence":33,"value":"a","prev":null"#);
        assert_eq!(stale.error.as_deref(), Some("stale-fence"));
        assert!(
            b.ask(r#""op":"write","fence":34,"value":"c","prev":"b""#)
                .ok
        );
        assert_eq!(b.ask(r#""op":"final""#).value, Some(Item::str("c")));
        let log = b.log();
        assert_eq!(log.len(), 3, "final is not logged");
        assert_eq!(log[1]["accepted"], false);
        assert_eq!(log[1]["reason"], "stale-fence");
        assert_eq!(log[1]["highest"], 34);
        assert_eq!(log[2]["seq"], 3);
    }

    #[test]
    fn a_read_raises_the_fence_unless_told_not() {
        let read = r#""op":"read","fence":34"#;
        let late = r#""op":"write","fence":33,"value":"a","prev":null"#;
        let mut b = Bench::new(FENCED);
        assert!(b.ask(read).ok);
        assert!(!b.ask(late).ok);
        let mut b = Bench::new(Rules {
            raise_on_read: false,
            ..FENCED
        });
        assert!(b.ask(read).ok);
        assert!(
            b.ask(late).ok,
            "the hole that a store fenced on writes only has"
        );
    }

    #[test]
    fn an_unfenced_store_accepts_all_and_still_tells_the_highest() {
        let mut b = Bench::new(Rules {
            fenced: false,
            ..FENCED
        });
        b.ask(r#""op":"write","fence":34,"value":"b","prev":null"#);
        assert!(
            b.ask(r#""op":"write","fence":33,"value":"a","prev":null"#)
                .ok
        );
        assert_eq!(b.log()[1]["highest"], 34);
    }

    #[test]
    fn without_a_fence_nothing_can_be_checked() {
        let mut b = Bench::new(FENCED);
        b.ask(r#""op":"write","fence":34,"value":"b","prev":null"#);
        assert!(b.ask(r#""op":"write","value":"a","prev":null"#).ok);
        assert_eq!(b.log()[1]["fence"], serde_json::Value::Null);
    }

    #[test]
    fn an_add_replaces_the_whole_set() {
        let mut b = Bench::new(FENCED);
        b.ask(r#""op":"add","fence":1,"element":"x","set":["x"]"#);
        b.ask(r#""op":"add","fence":1,"element":"y","set":["y"]"#);
        let set = b.ask(r#""op":"read-set","fence":1"#).set.unwrap();
        assert_eq!(set, vec![Item::str("y")]);
        assert_eq!(b.log()[0]["element"], "x");
    }

    #[test]
    fn a_malformed_request_changes_and_logs_nothing() {
        let mut b = Bench::new(FENCED);
        for bad in [
            r#""op":"write","fence":1"#,
            r#""op":"add","fence":1,"element":"x""#,
        ] {
            assert!(!b.ask(bad).ok);
        }
        assert!(b.log().is_empty());
    }
}
