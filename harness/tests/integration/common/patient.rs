//! Scenarios whose results do not depend on the machine's speed.

use super::repo;

/// A load of one second that passes however slow the machine is, because one grant is enough and
/// nothing times out.
pub const SHORT: &str = "\
workers = 1
clients = 2
timeout = '20s'
lease.ttl = '30s'
allow.min_grants = 1
load = { wait = '30s', duration = '1s', calm = '100ms' }
";

/// The text of a built-in scenario, with a light background load and long time limits.
pub fn built_in(name: &str) -> String {
    let text = std::fs::read_to_string(repo(&format!("scenarios/{name}.toml"))).unwrap();
    let lines = text.lines().map(|line| match line.split_once(" = ") {
        Some(("rate", _)) => "rate = 5.0",
        Some(("at_most", _)) => "at_most = '30s'",
        _ => line,
    });
    let text = Vec::from_iter(lines).join("\n");
    format!("timeout = '20s'\nallow.min_grants = 1\n{text}\n")
}
