//! The ports of servers that a user has set up. A built-in system expects its usual port on each
//! server, unless the system file that is `like` it states another.

use fencepost_workloads::protocol::Params;
use serde_json::Value;

/// The parameter through which a system file passes them. It is no valid name for `--param`.
const PARAMETER: &str = "=ports";

/// The port of each server, or `None` for the usual one. It is empty for Fencepost's own servers.
#[derive(Clone, Debug, Default)]
pub(super) struct Ports(pub Vec<Option<u16>>);

impl Ports {
    pub(super) fn put_into(self, params: &mut Params) {
        params.insert(PARAMETER.into(), Value::from(self.0));
    }

    pub(super) fn take(params: &mut Params) -> Ports {
        let given = params.remove(PARAMETER).map(serde_json::from_value);
        Ports(given.and_then(Result::ok).unwrap_or_default())
    }

    pub(super) fn of(&self, node: usize, usual: u16) -> u16 {
        self.0.get(node).copied().flatten().unwrap_or(usual)
    }

    /// The ports of the first `nodes` servers.
    pub(super) fn all(&self, nodes: usize, usual: u16) -> Vec<u16> {
        (0..nodes).map(|node| self.of(node, usual)).collect()
    }
}
