//! The `output_empty` field of a `lost` event (a worker's report that it gave up a grant): the last
//! moment at which the controller found no unread output from the worker before it read that event.
//!
//! A worker writes `lost` before it frees a lock, so it had not freed the lock by that moment.

use super::decode::stamp;
use super::encode::stamp_value;
use crate::{Event, Stamp, Value};

const FIELD: &str = "output_empty";

impl Event {
    /// The `output_empty` field, if the event has one.
    pub fn output_empty(&self) -> Option<Stamp> {
        stamp(self.value.get(FIELD)?)
    }

    /// Adds the `output_empty` field to an event whose value is a map.
    pub fn set_output_empty(&mut self, at: Stamp) {
        if let Value::Map(fields) = &mut self.value {
            fields.retain(|(name, _)| &**name != FIELD);
            fields.push((FIELD.into(), stamp_value(at)));
        }
    }
}
