//! Finds a lock service by its name.

use std::sync::Arc;

use super::{Definition, Params, System, SystemEntry, SystemError, common, described, files};
use crate::quantities;

/// The lock services that are implemented in Rust. The others are files in `scenarios/systems/`.
pub const SYSTEMS: &[SystemEntry] = &[
    super::raftlock::ENTRY,
    super::redis::ENTRY,
    super::redis_failover::ENTRY,
    super::redlock::ENTRY,
    super::etcd::ENTRY,
    super::zookeeper::ENTRY,
    super::postgres::ENTRY,
    super::noop::ENTRY,
];

/// The default system, which needs nothing installed.
pub const DEFAULT: &str = super::raftlock::ENTRY.name;

/// Name and description of every lock service that can be run by name.
#[must_use]
pub fn all() -> Vec<(String, String)> {
    let coded = SYSTEMS.iter().map(|s| (s.name.into(), s.about.into()));
    let described = files::names().map(|name| {
        let about = match files::find(name) {
            Some(Ok(d)) => d.about.clone(),
            Some(Err(e)) => e.to_string(),
            None => String::new(),
        };
        (name.into(), about)
    });
    coded.chain(described).collect()
}

/// The names that the manual uses for systems, each with the name that the system is stored under.
const ALIASES: &[(&str, &str)] = &[("sentinel", super::redis_failover::ENTRY.name)];

/// Resolves an alias, such as `sentinel`.
pub fn canonical(name: &str) -> &str {
    let entry = ALIASES.iter().find(|(alias, _)| *alias == name);
    entry.map_or(name, |(_, stored)| stored)
}

/// The name to suggest to a user: the system's alias, if it has one.
#[must_use]
pub fn usual_name(name: &str) -> &str {
    let entry = ALIASES.iter().find(|(_, stored)| *stored == name);
    entry.map_or(name, |(alias, _)| alias)
}

/// Configures the system with this name.
///
/// Every system accepts `release` (such as `7.0`), `image` and `program` (for a third-party image),
/// `disk_mb` (a small disk for each node's data) and `disk` (a disk that faults can act on).
///
/// # Errors
/// If the name is unknown, or the system rejects a parameter.
pub fn open(name: &str, mut params: Params) -> Result<Box<dyn System>, SystemError> {
    let name = canonical(name);
    if let Some(entry) = SYSTEMS.iter().find(|s| s.name == name) {
        quantities::convert(&mut params);
        return configured(name, params, entry.make);
    }
    match files::find(name) {
        Some(Ok(table)) => open_file(&table, params),
        Some(Err(e)) => Err(super::api::wrong_params(name, e.to_string())),
        None => Err(SystemError::Unknown {
            name: name.into(),
            known: all()
                .into_iter()
                .map(|(n, _)| n)
                .collect::<Vec<_>>()
                .join(", "),
        }),
    }
}

pub(super) fn open_file(file: &Definition, given: Params) -> Result<Box<dyn System>, SystemError> {
    let (own, params) = described::split_params(file, given);
    let mut file = file.clone();
    // The version must be that of the program that runs.
    let programs = [file.program.clone(), file.node(0).program];
    if let Some(program) = params.get("program").and_then(|name| name.as_str())
        && let Some(asked) = file.version.as_mut().and_then(|c| c.run.first_mut())
        && programs.contains(asked)
    {
        *asked = program.into();
    }
    let file = Arc::new(file);
    let make = |rest| described::open(&file, own.into_iter().chain(rest).collect(), open);
    configured(&file.name, params, make)
}

fn configured(
    name: &str,
    mut params: Params,
    make: impl FnOnce(Params) -> Result<Box<dyn System>, SystemError>,
) -> Result<Box<dyn System>, SystemError> {
    let common = common::Common::take(name, &mut params)?;
    common.around(make(params)?)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_workloads::locks;
    use serde_json::Value;

    use super::*;
    use crate::system::client_params;

    #[test]
    fn unknown_names_list_the_known() {
        let e = open("redi", Params::new()).err().unwrap().to_string();
        assert!(e.contains("redis") && e.contains("raftlock"), "{e}");
    }

    #[test]
    fn parameters_of_the_client_are_taken_out() {
        let json = r#"{"a":1,"retry_ms":5,"watchdog":false,"client":{"x":2}}"#;
        let mut all: Params = serde_json::from_str(json).unwrap();
        let client = client_params(&mut all, "redis");
        assert_eq!(
            Value::from(client).to_string(),
            r#"{"retry_ms":5,"watchdog":false,"x":2}"#
        );
        assert_eq!(Value::from(all).to_string(), r#"{"a":1}"#);
    }

    /// A cell of a table's row, by its number.
    fn cell(row: &str, n: usize) -> &str {
        row.split('|').nth(n + 1).unwrap_or_default()
    }

    fn quoted(text: &str) -> impl Iterator<Item = &str> {
        text.split('`').skip(1).step_by(2)
    }

    #[test]
    fn every_parameter_that_the_docs_name_is_taken() {
        let clients = include_str!("../../../embedded/docs/reference/lock-clients.md");
        let of_clients = clients.split("| store |").next().unwrap();
        let mut rows = 0;
        for kind in locks::LOCKS {
            let row = format!("\n| `{}` |", kind.name);
            let at = of_clients.find(&row).expect(kind.name) + 1;
            let row = of_clients[at..].lines().next().unwrap();
            let said: Vec<&str> = quoted(cell(row, 3)).collect();
            for own in kind.params {
                assert!(said.contains(own), "{}: docs lack {own}", kind.name);
            }
            let values = ["session", "transaction", "row", "none"];
            for name in said.iter().filter(|n| !values.contains(n)) {
                let given = Params::from_iter([(name.to_string(), Value::from("mymaster"))]);
                assert!(open(kind.name, given).is_ok(), "{}: {name}", kind.name);
            }
            for name in locks::params_of(kind.name) {
                let given = Params::from_iter([(name.to_string(), Value::from("mymaster"))]);
                assert!(open(kind.name, given).is_ok(), "{}: {name}", kind.name);
                let is_documented =
                    quoted(clients).any(|q| q.split([' ', '.']).any(|word| word == name));
                assert!(is_documented, "{name}");
            }
            rows += 1;
        }
        assert_eq!(rows, locks::LOCKS.len());
    }

    #[test]
    fn every_system_opens_without_parameters_and_refuses_a_typo() {
        for s in SYSTEMS {
            assert_eq!(
                open(s.name, Params::new()).unwrap().facts().name,
                s.name,
                "{}",
                s.name
            );
            let typo = Params::from_iter([("tyop".to_string(), Value::from(1))]);
            assert!(open(s.name, typo).is_err(), "{}", s.name);
        }
    }
}
