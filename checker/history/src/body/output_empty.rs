//! Reads and writes the `output_empty` field of a `lost` event, which is a worker's report that it
//! gave up a lock. The field gives the checker a time at which the worker had not yet freed the
//! lock.
//!
//! The controller reads reports from the worker's output. The field is the last moment before this
//! report at which the controller had read all of that output, so the report was written later. A
//! worker writes `lost` before it frees a lock, so it had not freed the lock at that moment.

use super::decode::stamp;
use super::encode::stamp_value;
use crate::{Event, Stamp, Value};

const FIELD: &str = "output_empty";

impl Event {
    /// The `output_empty` field of a `lost` event: the last moment before that report at which the
    /// controller had read all of the worker's output. The worker had not yet freed the lock then.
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
