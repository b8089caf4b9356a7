//! Lists the settings of a Compose project that have no effect on a copy, for `--plan`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::config::Config;

/// The tables of a service that a copy honours in part, and the keys in them that it uses. `*`
/// stands for each entry of a list or a table.
const PARTLY_USED: [(&str, &str); 9] = [
    ("healthcheck", "test disable"),
    ("deploy", "replicas resources"),
    ("deploy.resources", "limits"),
    ("deploy.resources.limits", "memory cpus"),
    ("depends_on.*", "condition required"),
    ("networks.*", "aliases ipv4_address"),
    ("volumes.*", "type source target read_only"),
    ("secrets.*", "source target"),
    ("configs.*", "source target"),
];
/// The same for the top level of the project.
const OF_PROJECT: [(&str, &str); 2] = [("networks.*", "name"), ("volumes.*", "name driver_opts")];

/// The dropped settings of these services, such as `healthcheck.start_period`.
pub(super) fn settings(config: &Config, services: &[&String]) -> Vec<String> {
    let mut dropped = BTreeSet::new();
    for name in services {
        dropped.extend(config.services[*name].others.keys().cloned());
        dropped.extend(unused(&config.json["services"][name], &PARTLY_USED));
    }
    dropped.extend(unused(&config.json, &OF_PROJECT));
    dropped.retain(|key| !key.starts_with("x-") && key != "profiles");
    dropped.into_iter().collect()
}

fn unused(root: &Value, tables: &[(&str, &str)]) -> Vec<String> {
    let mut found = Vec::new();
    for (path, used) in tables {
        let name = path.trim_end_matches(".*");
        let table = name.split('.').fold(root, |table, key| &table[key]);
        let entries = match table {
            Value::Array(entries) => entries.iter().collect(),
            Value::Object(entries) if name != *path => entries.values().collect(),
            _ => vec![table],
        };
        for (key, value) in entries.into_iter().filter_map(Value::as_object).flatten() {
            if is_set(value) && !used.split(' ').any(|used| used == key) {
                found.push(format!("{name}.{key}"));
            }
        }
    }
    found
}

/// Whether the user wrote a value. Compose itself adds empty tables, and `create_host_path`.
fn is_set(value: &Value) -> bool {
    match value {
        Value::Object(table) => table
            .iter()
            .any(|(key, value)| key != "create_host_path" && is_set(value)),
        other => !other.is_null() && *other != false,
    }
}
