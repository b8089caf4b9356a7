//! Decides what a results folder records of a user's system file. Any value in that file may be a
//! credential, so the folder gets the names of its settings, and the file's path and hash.

use fencepost_secrets::passwords::{self, HIDDEN};
use serde_json::Value;

use super::Definition;
use crate::host::log_pipe;

/// The keys of a system and of its nodes whose values are saved in `run.json`. The value of any
/// other key is hidden, so a new key is safe by default.
const PUBLIC: &str = "name about like client nodes containers compose services network endpoints \
    port image packages debian program user promises role endpoint tls";

/// Masks the values that `run.json` omits in logs too, because servers and hooks may print them.
pub(super) fn mask_in_logs(definition: &Definition) {
    passwords::publish(&definition.name);
    // The worker's command line names the source files that a finding must be able to cite.
    let mut table = definition.said();
    table["worker"].take();
    withhold(&mut table, &mut passwords::learn_withheld);
    let params = definition.params.values().filter_map(Value::as_str);
    let variables = definition.env.values().map(String::as_str);
    params.chain(variables).for_each(passwords::suspect);

    // Masking must not hide the line that shows a server to be ready.
    let awaited = definition.ready_checks().filter_map(|r| r.log.as_deref());
    awaited.for_each(log_pipe::watch_for);
}

/// The `system` table of `run.json`.
pub fn summary(definition: &Definition) -> Value {
    let mut table = definition.said();
    withhold(&mut table, &mut |_| {});
    let origin = definition.origin.as_ref();
    table["file"] = origin.map(|origin| origin.path.clone()).into();
    table["sha256"] = origin.and_then(|origin| origin.sha256.clone()).into();
    table
}

/// Hides the values of the keys that are not in [`PUBLIC`], in a system's or a node's table. Each
/// original value is passed to `withheld`.
fn withhold(table: &mut Value, withheld: &mut dyn FnMut(&Value)) {
    for (key, value) in table.as_object_mut().into_iter().flatten() {
        match value {
            Value::Array(nodes) if key == "nodes" => {
                nodes.iter_mut().for_each(|node| withhold(node, withheld));
            }
            _ if PUBLIC.split_whitespace().any(|public| public == key) => {}
            _ => {
                withheld(value);
                *value = names(value);
            }
        }
    }
}

/// Hides a setting's values, and keeps only a table's keys or the option names in a list.
fn names(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let is_set = |field: &Value| !field.is_null();
            let keys = fields.iter().filter(|(_, field)| is_set(field));
            keys.map(|(key, _)| (key.clone(), HIDDEN)).collect()
        }
        Value::Array(words) => {
            let words = words.iter().map(|word| word.as_str().unwrap_or_default());
            words.map(passwords::option_name).collect()
        }
        Value::Null => Value::Null,
        _ => HIDDEN.into(),
    }
}
