//! The models of plain, compare-and-set and fenced registers, and the decoder of their operations.

use fencepost_history::{Event, EventType, Refusal, Strange, Value};

use super::fences::Fences;
use super::lock_ops::unread;
use super::values::Values;
use crate::intake::{Intake, Unjudged};
use crate::model::Model;
use crate::ops::Timed;
use crate::pair::Family;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RegCall {
    Read,
    Write,
    Cas,
}

/// Whether the operation had its effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Took {
    Yes,
    /// A compare-and-set found another value, or the fencing token was too low.
    No,
    Unknown,
}

/// One operation on a register. Values are interned as numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct RegOp {
    pub fence: u64,
    /// Value read or written, or expected by a compare-and-set.
    pub a: u32,
    /// New value of a compare-and-set.
    pub b: u32,
    pub call: RegCall,
    pub took: Took,
}

/// Register with read, write and compare-and-set.
pub struct Register {
    pub initial: u32,
}

impl Model for Register {
    type Op = RegOp;
    type State = u32;

    fn initial(&self) -> u32 {
        self.initial
    }

    fn step(&self, value: &u32, op: &RegOp) -> Option<u32> {
        match (op.call, op.took) {
            (RegCall::Read, Took::Unknown) => Some(*value),
            (RegCall::Read, _) => (*value == op.a).then_some(*value),
            (RegCall::Write, _) => Some(op.a),
            (RegCall::Cas, Took::Yes) => (*value == op.a).then_some(op.b),
            (RegCall::Cas, Took::No) => (*value != op.a).then_some(*value),
            (RegCall::Cas, Took::Unknown) => Some(if *value == op.a { op.b } else { *value }),
        }
    }

    fn is_read(&self, op: &RegOp) -> bool {
        op.call == RegCall::Read || op.took == Took::No
    }

    fn overwrites(&self, op: &RegOp) -> bool {
        op.call == RegCall::Write
    }
}

/// A register that rejects a write whose token is below the highest accepted one. With `raise`,
/// reads carry a token too, which is checked and recorded in the same way.
pub struct FencedRegister {
    pub initial: u32,
    pub raise: bool,
}

impl Model for FencedRegister {
    type Op = RegOp;
    /// Value, and highest accepted fence.
    type State = (u32, u64);

    fn initial(&self) -> (u32, u64) {
        (self.initial, 0)
    }

    fn step(&self, s: &(u32, u64), op: &RegOp) -> Option<(u32, u64)> {
        let fits = op.fence >= s.1;
        let read = op.call == RegCall::Read;
        match op.took {
            Took::No => (!fits).then_some(*s),
            Took::Unknown if read && !self.raise => Some(*s),
            Took::Unknown => Some(if fits {
                (if read { s.0 } else { op.a }, op.fence)
            } else {
                *s
            }),
            Took::Yes if read && !self.raise => (s.0 == op.a).then_some(*s),
            Took::Yes if read => (fits && s.0 == op.a).then_some((s.0, op.fence)),
            Took::Yes => fits.then_some((op.a, op.fence)),
        }
    }

    fn is_read(&self, op: &RegOp) -> bool {
        op.took == Took::No || op.call == RegCall::Read && !self.raise
    }
}

/// The parts of a register operation that a model uses.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RegView {
    pub cas: bool,
    pub fences: bool,
    pub raise: bool,
}

/// Decodes read, write and cas.
pub(crate) struct RegFamily {
    view: RegView,
    pub values: Values,
    pub initial: u32,
    null_reads: u64,
    /// Whether some read or write failed without an error message.
    other_fails: bool,
    null_written: bool,
    fences: Fences,
    /// The number of writes without a token, if the model uses tokens.
    fenceless: u64,
    pub strange: Strange,
}

/// The known fields of a register event's value. Only `value` and `fence` are used.
const MEMBERS: &[&str] = &["value", "fence", "worker", "owner", "prev", "set"];

impl RegFamily {
    pub(crate) fn new(view: RegView, initial: &Value, intake: &Intake) -> Self {
        let mut values = Values::default();
        let initial = values.intern(initial);
        RegFamily {
            view,
            values,
            initial,
            null_reads: 0,
            other_fails: false,
            null_written: false,
            fences: Fences::new(intake),
            fenceless: 0,
            strange: Strange::new(MEMBERS).with(intake.fence.as_slice()),
        }
    }

    /// Lists the data in the values that did not affect the verdict.
    pub(crate) fn unjudged(&self) -> impl Iterator<Item = Unjudged> {
        let fenceless = Unjudged {
            what: "fences of writes that name none".to_owned(),
            count: self.fenceless,
        };
        let some = (self.fenceless > 0).then_some(fenceless);
        some.into_iter().chain(unread(&self.strange))
    }

    /// Returns null's interned number if reads returned null although the register never held it.
    /// Such reads carry no information, as in Knossos.
    fn null_says_nothing(&mut self) -> Option<u32> {
        let null = self.values.intern(&Value::Null);
        (self.null_reads > 0 && !self.null_written && self.initial != null).then_some(null)
    }

    /// Drops the responses that carry no information, and adds a note about them.
    ///
    /// A compare-and-set that failed without a reason counts as a mismatch, unless reads or writes
    /// also fail that way. Those cannot mismatch, so `fail` then only means that nothing happened.
    pub(crate) fn drop_empty_answers(
        &mut self,
        ops: &mut Vec<Timed<RegOp>>,
        notes: &mut Vec<String>,
    ) {
        let null = self.null_says_nothing();
        let vague = self.other_fails || null.is_some();
        let before = ops.len();
        ops.retain(|o| {
            let read = o.op.call == RegCall::Read && o.op.took == Took::Yes && Some(o.op.a) == null;
            let cas =
                vague && o.op.call == RegCall::Cas && o.op.took == Took::No && o.op.fence == 0;
            !read && !cas
        });
        for o in ops.iter_mut().filter(|o| o.op.call == RegCall::Cas) {
            o.op.fence = 0;
        }
        if ops.len() < before {
            let what = "answers say nothing: null reads where no write wrote null, failures without a reason";
            notes.push(format!("{} {what}", before - ops.len()));
        }
    }

    /// Records the other fields of a map that has a `value` field.
    fn strange(&mut self, event: &Event) {
        if let Value::Map(members) = &event.value
            && event.value.get("value").is_some()
        {
            let names = members.iter().map(|m| &m.0);
            self.strange.see(event.kind as u8, event.index, names);
        }
    }
}

/// Unwraps `{"value":v}` to `v`, and returns any other value unchanged.
fn plain(value: &Value) -> &Value {
    value.get("value").unwrap_or(value)
}

impl Family for RegFamily {
    type Op = RegOp;

    fn operations(&self) -> &'static [&'static str] {
        match self.view.cas {
            true => &["read", "write", "cas"],
            false => &["read", "write"],
        }
    }

    fn invoke(&mut self, event: &Event, _: u64) -> Result<Option<RegOp>, String> {
        let mut op = RegOp {
            fence: 0,
            a: 0,
            b: 0,
            call: RegCall::Read,
            took: Took::Unknown,
        };
        match &*event.f {
            "read" => {}
            "write" => {
                op.call = RegCall::Write;
                let v = plain(&event.value);
                self.null_written |= *v == Value::Null;
                op.a = self.values.intern(v);
            }
            "cas" if self.view.cas => {
                let Value::List(l) = plain(&event.value) else {
                    return Err("cas needs a list of two values: [expected, new]".into());
                };
                let [old, new] = l.as_slice() else {
                    return Err("cas needs a list of two values: [expected, new]; --independent reads [key, expected, new]".into());
                };
                op.call = RegCall::Cas;
                self.null_written |= *new == Value::Null;
                (op.a, op.b) = (self.values.intern(old), self.values.intern(new));
            }
            _ => return Ok(None),
        }
        if self.view.fences && (op.call == RegCall::Write || self.view.raise) {
            let fence = self.fences.of(&event.value)?;
            self.fenceless += u64::from(fence.is_none() && op.call == RegCall::Write);
            op.fence = fence.unwrap_or(0);
        }
        self.strange(event);
        Ok(Some(op))
    }

    fn complete(&mut self, op: &mut RegOp, event: &Event) -> Result<bool, String> {
        self.strange(event);
        let stale = event
            .error
            .as_deref()
            .is_some_and(|e| Refusal::StaleFence.is(e.trim_start_matches(':')));
        match (event.kind, op.call) {
            (EventType::Info, _) => {}
            (EventType::Ok, RegCall::Read) => {
                op.took = Took::Yes;
                let v = plain(&event.value);
                op.a = self.values.intern(v);
                if *v == Value::Null {
                    self.null_reads += 1;
                }
            }
            // A result of false is a mismatch, as with Java's `compareAndSet`.
            (EventType::Ok, RegCall::Cas) if event.value == Value::Bool(false) => {
                op.took = Took::No
            }
            (EventType::Ok, _) => op.took = Took::Yes,
            (_, RegCall::Cas) => {
                op.took = Took::No;
                let told = event.error.as_deref();
                op.fence = u64::from(told.is_some_and(|e| e.contains("mismatch")));
                return Ok(told.is_none() || op.fence == 1);
            }
            _ => {
                op.took = Took::No;
                self.other_fails |= event.error.is_none();
                return Ok(self.view.fences
                    && stale
                    && (op.call == RegCall::Write || self.view.raise));
            }
        }
        Ok(true)
    }

    fn growth(&self) -> u64 {
        self.values.growth()
    }

    fn keep_unknown(&self, op: &RegOp) -> bool {
        op.call != RegCall::Read || self.view.raise
    }
}
