//! Reads and writes the `claimants` field of a `leader` event. The event has that field if several
//! servers claimed to lead at once.

use std::sync::Arc;

use crate::{Event, Value};

const FIELD: &str = "claimants";

impl Event {
    /// The servers that a `leader` event lists because each claimed to lead, such as `node:1`.
    pub fn claimants(&self) -> Vec<Arc<str>> {
        let listed = self.value.get(FIELD).and_then(Value::items);
        let names = listed.into_iter().flatten().filter_map(Value::as_str);
        names.map(Arc::from).collect()
    }

    /// Adds the `claimants` field to an event whose value is a map.
    pub fn set_claimants(&mut self, nodes: &[Arc<str>]) {
        if let Value::Map(fields) = &mut self.value {
            fields.retain(|(name, _)| &**name != FIELD);
            let nodes = nodes.iter().cloned().map(Value::Str);
            fields.push((FIELD.into(), Value::List(nodes.collect())));
        }
    }
}
