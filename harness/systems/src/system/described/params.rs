//! Decides what each parameter of a system file configures: a placeholder, the worker, the built-in
//! client, or the system that the file inherits from.

use std::path::Path;

use fencepost_workloads::locks;
use serde_json::Value;

use super::check::uses_placeholder;
use super::definition::Definition;
use super::fill::fill_known;
use crate::host::{HostKind, Site};
use crate::system::{Params, SNAPSHOT_WRITES, System};

/// The parameters of a client that Fencepost needs for its own connections to the servers.
const OF_LOGIN: [&str; 5] = ["password", "sentinel_password", "master", "user", "dbname"];

/// Adds the file's defaults to `given`, and splits the result in two: the parameters that the file
/// defines for its own use, and those that mean the same as for a built-in system.
pub(in crate::system) fn split(d: &Definition, given: Params) -> (Params, Params) {
    let mut params = d.params.clone();
    for value in params.values_mut() {
        if let Value::String(text) = value {
            *text = fill_known(text, &|name| {
                (name == "here").then(|| d.here.display().to_string())
            });
        }
    }
    params.extend(given);
    let is_for_worker = d.like.is_empty() && d.client.is_empty();
    params.into_iter().partition(|(name, _)| {
        d.params.contains_key(name) && (is_for_worker || uses_placeholder(d, name))
    })
}

/// Whether the system file itself uses a parameter, so that no server or client has to know it.
pub(super) fn is_used_by_file(d: &Definition, name: &str) -> bool {
    d.params.contains_key(name) && (name == SNAPSHOT_WRITES || uses_placeholder(d, name))
}

/// Selects the parameters in `given` that configure the servers of the inherited system `like`.
pub(super) fn inherited(d: &Definition, like: &dyn System, mut given: Params) -> Params {
    let mut names = like.parameters();
    let client = like.client(&Site::planned(HostKind::Local)).name;
    names.extend(
        locks::params_of(&client)
            .filter(|name| OF_LOGIN.contains(name))
            .map(Into::into),
    );
    given.retain(|name, _| names.contains(name) && !uses_placeholder(d, name));
    given
}

/// Fills in `{here}` and the parameters in `worker`. It does so word by word, so that spaces and
/// quotes in a value stay part of their word. A line with an unclosed quote is returned as it is,
/// and refused when the worker starts.
pub fn worker_line(d: &Definition, given: &Params, here: &Path) -> String {
    let (params, _) = split(d, given.clone());
    let value = |name: &str| match params.get(name) {
        Some(Value::String(text)) => Some(text.clone()),
        Some(other) => Some(other.to_string()),
        None => (name == "here").then(|| here.display().to_string()),
    };
    let Some(words) = shlex::split(&d.worker) else {
        return d.worker.clone();
    };
    crate::quoting::shell(&Vec::from_iter(
        words.iter().map(|word| fill_known(word, &value)),
    ))
}
