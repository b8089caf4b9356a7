//! Decides on which machine of a swarm each node and worker runs. It follows the scenario's
//! `[placement]` table, and by default uses all machines in turn.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::error::HostError;
use super::id::UnitId;

/// A scenario's `[placement]` table, which assigns nodes and workers to a swarm's Docker engines.
/// Each list is used round-robin, and an empty list means all engines.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Placement {
    nodes: Vec<Named>,
    workers: Vec<Named>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "an engine must be given as its number or its host name"
)]
enum Named {
    Index(usize),
    Host(String),
}

impl Placement {
    /// Returns the index of the engine that runs `id`, given the engines' host names. The reference
    /// store is always on the first engine, with the controller.
    pub(super) fn of(&self, id: UnitId, engines: &[&str]) -> Result<usize, HostError> {
        let (list, n) = match id {
            UnitId::Node(n) => (&self.nodes, n),
            UnitId::Worker(n) => (&self.workers, n),
            UnitId::Witness => return Ok(0),
        };
        let (found, name) = match list.iter().cycle().nth(n) {
            None => return Ok(n % engines.len().max(1)),
            Some(Named::Index(i)) => ((*i < engines.len()).then_some(*i), i.to_string()),
            Some(Named::Host(name)) => (engines.iter().position(|e| e == name), name.clone()),
        };
        found.ok_or_else(|| HostError::Unavailable {
            what: format!("placement of {id}"),
            reason: format!("no engine {name} is ready"),
            hint: format!(
                "use one of these engines, by name or by number from 0: {}",
                engines.join(", ")
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn lists_repeat_and_an_engine_that_is_not_there_is_refused() {
        let placement: Placement = toml::from_str("nodes = [2, \"b\"]").unwrap();
        let of = |id| placement.of(id, &["a", "b", "c"]).unwrap();
        assert_eq!([0, 1, 2, 3].map(UnitId::Node).map(of), [2, 1, 2, 1]);
        assert_eq!([0, 1, 2, 3].map(UnitId::Worker).map(of), [0, 1, 2, 0]);
        for node in [0, 1] {
            let why = placement.of(UnitId::Node(node), &["a", "c"]).unwrap_err();
            assert!(why.to_string().ends_with("from 0: a, c"), "{why}");
        }
    }
}
