//! Reads lock operations from the events of an external history, for the lease checks. It keeps
//! what the linearizability models discard: when each operation was sent and returned, and its
//! lease duration (`ttl_ms` or `ttl`).

use fencepost_history::{Event, Value};

use crate::models::lock_ops::{LockFamily, LockOp};
use crate::pair::Family;

/// The duration of a lease as the history gives it.
#[derive(Clone, Copy)]
pub(super) enum Ttl {
    Millis(f64),
    /// A number in a field called `ttl`, which does not tell its unit.
    Plain(f64),
}

impl Ttl {
    pub(super) fn of(value: &Value) -> Option<Ttl> {
        let number = |name| {
            let field: &Value = value.get(name)?;
            let number = field.as_f64().or_else(|| field.as_str()?.parse().ok());
            // Services write 0 or -1 for a lock that does not expire.
            number.filter(|n| *n > 0.0)
        };
        let millis = number("ttl_ms").map(Ttl::Millis);
        millis.or_else(|| number("ttl").map(Ttl::Plain))
    }
}

/// When an operation was called and returned, and the lease that it asked for or was given.
#[derive(Clone, Copy)]
pub(super) struct Timing {
    pub sent: i64,
    pub returned: i64,
    pub ttl: Option<Ttl>,
}

pub(super) struct LeaseFamily(pub LockFamily);

impl Family for LeaseFamily {
    type Op = (LockOp, Timing);

    fn operations(&self) -> &'static [&'static str] {
        self.0.operations()
    }

    fn invoke(&mut self, event: &Event, process: u64) -> Result<Option<Self::Op>, String> {
        let timing = Timing {
            sent: event.time,
            returned: event.time,
            ttl: Ttl::of(&event.value),
        };
        Ok(self.0.invoke(event, process)?.map(|op| (op, timing)))
    }

    fn complete(&mut self, (op, timing): &mut Self::Op, event: &Event) -> Result<bool, String> {
        timing.returned = event.time;
        timing.ttl = Ttl::of(&event.value).or(timing.ttl);
        self.0.complete(op, event)
    }

    fn answerless(&self, (op, _): &Self::Op) -> bool {
        self.0.answerless(op)
    }

    fn keep_unknown(&self, (op, _): &Self::Op) -> bool {
        self.0.keep_unknown(op)
    }
}
