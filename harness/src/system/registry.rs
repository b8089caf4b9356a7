//! Every lock service by name.

use super::{Params, System, SystemEntry, SystemError, common, described, files};

/// The lock services that take code; the others are files of `scenarios/systems/`.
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

/// The one that is run where none is named: it needs nothing installed.
pub(crate) const DEFAULT: &str = super::raftlock::ENTRY.name;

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

/// The system of that name, configured.
///
/// Every system takes `release` (of the image, such as `7.0`), `image` and `program` (one of
/// another's making) and `disk_mb` (a small disk under each node's data), `disk` (one that faults
/// can bend).
///
/// # Errors
/// An unknown name, or a parameter that the system does not know.
pub fn open(name: &str, params: Params) -> Result<Box<dyn System>, SystemError> {
    if let Some(entry) = SYSTEMS.iter().find(|s| s.name == name) {
        return configured(name, params, entry.make);
    }
    match files::find(name) {
        Some(Ok(table)) => configured(name, params, |rest| described::open(&table, rest, open)),
        Some(Err(e)) => Err(SystemError::Params {
            system: name.into(),
            reason: e.to_string(),
        }),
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

pub(super) fn configured(
    name: &str,
    mut params: Params,
    make: impl FnOnce(Params) -> Result<Box<dyn System>, SystemError>,
) -> Result<Box<dyn System>, SystemError> {
    let common = common::Common::take(name, &mut params)?;
    common.around(make(params)?)
}

#[cfg(test)]
#[path = "registry_tests.rs"]
mod tests;
