//! Turns the events of a history into operations for the linearizability checkers, by pairing each
//! invocation with its completion. Only the decoded operation is kept in memory, not its two
//! events.
//!
//! Only the events of clients are operations. Those of named processes, such as the nemesis, are
//! just counted. An operation that the model does not know is an error, because skipping it could
//! hide a violation or cause a false one.

use std::sync::Arc;

use fencepost_history::pairs::Pairs;
use fencepost_history::{Event, EventType, Process};
use hashbrown::HashMap;

use crate::error::CheckError;
use crate::intake::Firsts;
use crate::memory::{growth, push_sparingly};
use crate::ops::{NEVER, Timed};
use crate::vocabulary;

/// Decodes the operations of one family of models, such as locks or registers.
pub(crate) trait Family {
    type Op;
    /// The names of the operations that the model knows.
    fn operations(&self) -> &'static [&'static str];
    /// Decodes an invocation into an operation of unknown outcome. Returns `None` if the model has
    /// no such operation.
    fn invoke(&mut self, event: &Event, process: u64) -> Result<Option<Self::Op>, String>;
    /// Records an `ok`, `fail` or `info` completion. Returns false if the operation carries no
    /// information and should be dropped.
    fn complete(&mut self, op: &mut Self::Op, event: &Event) -> Result<bool, String>;
    /// Whether the outcome of an operation is unknown although it returned.
    fn answerless(&self, _: &Self::Op) -> bool {
        false
    }
    /// Whether an operation that never returned can matter.
    fn keep_unknown(&self, op: &Self::Op) -> bool;
    /// The bytes that the decoder's tables will allocate within the next [`crate::memory::SOON`]
    /// operations. A growing table exists twice for a moment.
    fn growth(&self) -> u64 {
        0
    }
}

/// The operations on one key, sorted by call.
pub(crate) struct Keyed<O> {
    pub key: Option<Arc<str>>,
    pub ops: Vec<Timed<O>>,
    /// Whether any operation did not fail.
    pub did: bool,
}

/// The return stamp that marks a dropped operation. No real operation returns that early.
const VOID: u64 = 0;
/// The number of dropped operations from which the lists may be compacted.
const MANY: usize = 4096;

/// The data that is kept for an open call.
struct Begun {
    /// The index of its key. `place` is its position among that key's operations.
    key: usize,
    place: usize,
    /// The key that the invocation names, if its partition does not identify it.
    named: Option<Arc<str>>,
}

pub(crate) struct Pairing<F: Family> {
    pub family: F,
    /// The model's name, for error messages.
    model: String,
    partition: bool,
    pairs: Pairs<Begun>,
    keys: HashMap<Option<Arc<str>>, usize, foldhash::fast::RandomState>,
    parts: Vec<Keyed<F::Op>>,
    /// The number of operations in all partitions. `void` counts the dropped ones among them.
    all: usize,
    void: usize,
    /// Detects values that look like Jepsen's independent keys.
    pub firsts: Firsts,
    /// The stamps of the latest invocation and the latest completion.
    last: (Option<u64>, Option<u64>),
    /// The number of events from named processes.
    pub named: u64,
    pub unknown: u64,
    /// The number of keys on which every operation failed. That proves nothing, because the lock
    /// may have been held since before the history.
    pub silent: u64,
}

fn bad<T>(index: u64, what: impl Into<String>) -> Result<T, CheckError> {
    Err(CheckError::Malformed {
        index,
        line: None,
        what: what.into(),
    })
}

impl<F: Family> Pairing<F> {
    /// [`Family::growth`], with the tables of the pairing itself.
    pub(crate) fn growth(&self) -> u64 {
        self.family.growth() + growth(&self.keys) + growth(self.pairs.open())
    }

    pub(crate) fn new(family: F, model: &str, partition: bool) -> Self {
        Pairing {
            family,
            model: model.to_owned(),
            partition,
            pairs: Pairs::default(),
            keys: HashMap::default(),
            parts: Vec::new(),
            all: 0,
            void: 0,
            firsts: Firsts::default(),
            last: (None, None),
            named: 0,
            unknown: 0,
            silent: 0,
        }
    }

    /// Processes the next event. Stamps must be distinct, and must increase among invocations and
    /// among completions.
    pub(crate) fn push(&mut self, event: &Event, stamp: u64) -> Result<(), CheckError> {
        let last = if event.kind == EventType::Invoke {
            &mut self.last.0
        } else {
            &mut self.last.1
        };
        if last.is_some_and(|l| stamp <= l) {
            return bad(
                event.index,
                "index is not above the one before it: sort the events by index",
            );
        }
        if stamp >= NEVER - 1 {
            return bad(event.index, "index is out of range");
        }
        *last = Some(stamp);
        let Process::Client(process) = event.process else {
            self.named += 1;
            return Ok(());
        };
        match event.kind {
            EventType::Invoke => self.invoke(event, stamp, process),
            _ => self.complete(event, stamp, process),
        }
    }

    fn part(&mut self, key: &Option<Arc<str>>) -> usize {
        let key = if self.partition { key } else { &None };
        if let Some(part) = self.keys.get(key) {
            return *part;
        }

        self.keys.insert(key.clone(), self.parts.len());
        self.parts.push(Keyed {
            key: key.clone(),
            ops: Vec::new(),
            did: false,
        });
        self.parts.len() - 1
    }

    fn invoke(&mut self, event: &Event, stamp: u64, process: u64) -> Result<(), CheckError> {
        let op = match self.family.invoke(event, process) {
            Ok(Some(op)) => op,
            Ok(None) => {
                let what = vocabulary::refusal(&event.f, &self.model, self.family.operations());
                return bad(event.index, what);
            }
            Err(what) => return bad(event.index, what),
        };
        self.firsts.see(event);
        let key = self.part(&event.key);
        let named = match self.partition {
            true => None,
            false => event.key.clone(),
        };
        let ops = &mut self.parts[key].ops;
        let place = ops.len();
        let timed = Timed {
            call: stamp,
            ret: NEVER,
            process,
            op,
        };
        push_sparingly(ops, timed);
        self.all += 1;
        let begun = Begun { key, place, named };
        let paired = self.pairs.invoke(process, &event.f, stamp, begun);
        paired.or_else(|what| bad(event.index, what))
    }

    fn complete(&mut self, event: &Event, stamp: u64, process: u64) -> Result<(), CheckError> {
        let open = match self.pairs.complete(process, &event.f, event.kind) {
            Ok(open) => open,
            Err(what) => return bad(event.index, what),
        };
        let (call, begun) = (open.at, open.kept);
        if stamp <= call {
            return bad(
                event.index,
                "completes before its invocation: sort the events by index",
            );
        }
        let asked = match self.partition {
            true => &self.parts[begun.key].key,
            false => &begun.named,
        };
        if event.key.is_some() && event.key != *asked {
            let name = |k: &Option<Arc<str>>| k.as_deref().unwrap_or("(none)").to_owned();
            return bad(
                event.index,
                format!(
                    "completion names key {}, but its invocation at index {} names {}",
                    name(&event.key),
                    call,
                    name(asked)
                ),
            );
        }
        let part = &mut self.parts[begun.key];
        part.did |= event.kind != EventType::Fail;
        let o = &mut part.ops[begun.place];
        let keep = match self.family.complete(&mut o.op, event) {
            Ok(k) => k,
            Err(what) => return bad(event.index, what),
        };
        if event.kind != EventType::Info && !self.family.answerless(&o.op) {
            o.ret = stamp;
        }
        if !keep || (o.is_optional() && !self.matters(&begun)) {
            self.leave_out(&begun);
        }
        Ok(())
    }

    /// Counts an operation of unknown outcome, and returns whether it can affect the verdict.
    fn matters(&mut self, begun: &Begun) -> bool {
        self.unknown += 1;
        let o = &self.parts[begun.key].ops[begun.place];
        self.family.keep_unknown(&o.op)
    }

    fn leave_out(&mut self, begun: &Begun) {
        let ops = &mut self.parts[begun.key].ops;
        ops[begun.place].ret = VOID;
        self.void += 1;
        while ops.pop_if(|o| o.ret == VOID).is_some() {
            (self.all, self.void) = (self.all - 1, self.void - 1);
        }
        if self.void >= MANY && self.void > self.all / 2 {
            self.close_up();
        }
    }

    /// Compacts the lists by removing the dropped operations.
    fn close_up(&mut self) {
        for part in &mut self.parts {
            part.ops.retain(|o| o.ret != VOID);
        }
        for open in self.pairs.open_mut() {
            let ops = &self.parts[open.kept.key].ops;
            open.kept.place = ops.partition_point(|o| o.call < open.at);
        }
        (self.all, self.void) = (self.all - self.void, 0);
    }

    /// Ends the history, giving the open operations an unknown outcome. Returns the partitions in
    /// order of first use, each sorted by call.
    pub(crate) fn finish(&mut self) -> Vec<Keyed<F::Op>> {
        for open in self.pairs.finish() {
            let matters = self.matters(&open.kept);
            let part = &mut self.parts[open.kept.key];
            part.did = true;
            if !matters {
                part.ops[open.kept.place].ret = VOID;
                self.void += 1;
            }
        }
        if self.void > 0 {
            self.close_up();
        }
        for part in &mut self.parts {
            if !part.did && !part.ops.is_empty() {
                part.ops.clear();
                self.silent += 1;
            }
        }
        std::mem::take(&mut self.parts)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_history::Value;

    use super::*;
    use crate::models::collections::{QueueFamily, QueueOp};
    use crate::models::kv::KvFamily;

    fn enqueue(process: u64, kind: EventType, value: i128) -> Event {
        Event {
            index: 0,
            time: 0,
            process: Process::Client(process),
            kind,
            f: "enqueue".into(),
            key: None,
            value: Value::Int(value),
            error: None,
        }
    }

    #[test]
    fn growth_is_that_of_values_keys_and_open_calls_together() {
        assert_eq!(Pairing::new(KvFamily::new(true), "kv", true).growth(), 0);
        let mut pairing = Pairing::new(QueueFamily::default(), "queue", true);
        pairing.push(&enqueue(0, EventType::Invoke, 7), 0).unwrap();
        let own = pairing.keys.allocation_size() + pairing.pairs.open().allocation_size();
        assert_eq!(pairing.growth(), pairing.family.growth() + 2 * own as u64);
    }

    #[test]
    fn what_is_left_out_gives_its_room_back_and_the_others_keep_their_answers() {
        use EventType::{Fail, Invoke, Ok};
        let mut pairing = Pairing::new(QueueFamily::default(), "queue", true);
        let mut index = 0;
        let mut push = |pairing: &mut Pairing<QueueFamily>, process, kind, value| {
            index += 1;
            pairing.push(&enqueue(process, kind, value), index).unwrap();
            assert_eq!(pairing.all, pairing.parts[0].ops.len());
        };
        let rounds = 2 * MANY as i128;
        for kind in [Invoke, Fail, Invoke] {
            push(&mut pairing, 0, kind, -1);
        }
        for n in 0..rounds {
            for (process, kind) in [(1, Invoke), (2, Invoke), (3, Invoke), (1, Fail), (2, Fail)] {
                push(&mut pairing, process, kind, n);
            }
            push(&mut pairing, 3, Ok, n);
        }
        assert!(pairing.all <= 2 * rounds as usize + MANY, "{}", pairing.all);
        push(&mut pairing, 0, Ok, -1);
        let parts = pairing.finish();
        let ops = &parts[0].ops;
        assert!(ops.is_sorted_by_key(|o| o.call));
        assert!(ops.iter().all(|o| o.ret > o.call && !o.is_optional()));
        let told = ops.iter().map(|o| o.op.clone());
        assert!(told.eq((0..=rounds as u32).map(QueueOp::Enqueue)));
    }
}
