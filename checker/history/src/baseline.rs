//! The `baseline` event of a history, in which `fencepost test` records how a lock client behaves
//! without faults, such as how long a handoff takes. The `usable` check, which requires a lock to
//! work while no fault is active, derives its time limits from these measurements.

use crate::{Event, EventType, Process, Value, names};

const F: &str = "baseline";

/// A client's behaviour without faults, measured before the operations of a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Baseline {
    /// The usual time from a release to the grant of a waiter.
    pub handoff_ms: u64,
    /// How long an acquire takes to fail if the lock is held. `None` if the client blocks instead.
    pub refusal_ms: Option<u64>,
    /// A holder renews its lease without being asked to.
    pub renews: bool,
    /// The client sends an acquire to every server, and a majority of them decides.
    pub uses_quorum: bool,
}

impl Baseline {
    /// Converts the baseline to an event, whose index and time are 0.
    pub fn to_event(self) -> Event {
        let millis = |ms: u64| Value::Int(ms.into());
        let fields = [
            ("handoff_ms", millis(self.handoff_ms)),
            ("refusal_ms", self.refusal_ms.map_or(Value::Null, millis)),
            ("renews", Value::Bool(self.renews)),
            ("uses_quorum", Value::Bool(self.uses_quorum)),
        ];
        Event {
            index: 0,
            time: 0,
            process: Process::Named(names::CONTROLLER.into()),
            kind: EventType::Info,
            f: F.into(),
            key: None,
            value: Value::Map(fields.map(|(name, value)| (name.into(), value)).into()),
            error: None,
        }
    }

    /// The baseline that an event records, if it records one.
    pub fn of(event: &Event) -> Option<Baseline> {
        let field = |name| (*event.f == *F).then(|| event.value.get(name))?;
        let flag = |name| field(name).and_then(Value::as_bool) == Some(true);
        Some(Baseline {
            handoff_ms: field("handoff_ms")?.as_u64()?,
            refusal_ms: field("refusal_ms").and_then(Value::as_u64),
            renews: flag("renews"),
            uses_quorum: flag("uses_quorum"),
        })
    }
}
