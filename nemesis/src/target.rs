//! Parses a fault's `target` in a scenario, which selects the nodes or workers that the fault acts
//! on. Examples are `leader`, `minority` and `holder`.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::process::ProcId;

/// One target selector. `one`, `minority`, `majority`, `all`, `leader` and `followers` select
/// nodes. `holder`, `waiter`, `trigger` and `workers` select workers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Target {
    /// One random node.
    One,
    /// ⌊(n−1)/2⌋ random nodes, but at least one.
    Minority,
    /// ⌊n/2⌋+1 random nodes.
    Majority,
    /// Every node.
    All,
    /// The node that the service currently reports as its leader.
    Leader,
    /// Every node but the leader.
    Followers,
    /// The worker that holds the order's lock now.
    Holder,
    /// A worker that waits for the order's lock now.
    Waiter,
    /// The worker whose event triggered the fault.
    Trigger,
    /// Every worker.
    Workers,
    /// Every node and worker of a machine: `engine:N`.
    Engine(u32),
    /// Every node of a machine: `engine:N:nodes`.
    EngineNodes(u32),
    Proc(ProcId),
}

const WORDS: [(&str, Target); 10] = [
    ("one", Target::One),
    ("minority", Target::Minority),
    ("majority", Target::Majority),
    ("all", Target::All),
    ("leader", Target::Leader),
    ("followers", Target::Followers),
    ("holder", Target::Holder),
    ("waiter", Target::Waiter),
    ("trigger", Target::Trigger),
    ("workers", Target::Workers),
];

impl Target {
    /// Whether this target selects servers.
    pub fn is_node(&self) -> bool {
        use Target::{Holder, Proc, Trigger, Waiter, Workers};
        !matches!(
            self,
            Holder | Waiter | Trigger | Workers | Proc(ProcId::Worker(_))
        )
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Target::Proc(id) => return write!(f, "{id}"),
            Target::Engine(n) => return write!(f, "engine:{n}"),
            Target::EngineNodes(n) => return write!(f, "engine:{n}:nodes"),
            _ => {}
        }
        let word = WORDS
            .iter()
            .find(|(_, t)| t == self)
            .map_or("?", |(w, _)| w);
        f.write_str(word)
    }
}

impl FromStr for Target {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        if let Some((_, t)) = WORDS.iter().find(|(w, _)| *w == s) {
            return Ok(t.clone());
        }
        let engine = |s: &str| s.strip_prefix("engine:")?.parse().ok();
        let nodes = s
            .strip_suffix(":nodes")
            .and_then(engine)
            .map(Target::EngineNodes);
        if let Some(t) = nodes.or(engine(s).map(Target::Engine)) {
            return Ok(t);
        }
        s.parse().map(Target::Proc).map_err(|_| {
            let words: Vec<&str> = WORDS.iter().map(|(w, _)| *w).collect();
            format!(
                "{s:?} is not a target: write worker:N, node:N, engine:N, engine:N:nodes or one of {}",
                words.join(", ")
            )
        })
    }
}

impl TryFrom<String> for Target {
    type Error = String;

    fn try_from(s: String) -> Result<Self, String> {
        s.parse()
    }
}

impl From<Target> for String {
    fn from(t: Target) -> String {
        t.to_string()
    }
}

/// One target or a list of targets. A list selects their union.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Default, JsonSchema)]
#[serde(transparent)]
#[schemars(schema_with = "targets_schema")]
pub struct Targets(pub Vec<Target>);

impl Targets {
    /// Returns placeholder processes of the number and kind that the targets would select in a run
    /// of this size. The actual processes may differ.
    pub fn such(&self, nodes: u32, workers: u32) -> Vec<ProcId> {
        let some = |n: usize| (0..n.min(nodes as usize) as u32).map(ProcId::Node);
        let n = nodes as usize;
        let mut all = BTreeSet::new();
        for word in &self.0 {
            match word {
                Target::One | Target::Leader => all.extend(some(1)),
                // The nodes on a machine depend on the swarm, so assume half of them.
                Target::Engine(_) | Target::EngineNodes(_) => all.extend(some(n.div_ceil(2))),
                Target::Minority => all.extend(some(minority(n))),
                Target::Majority => all.extend(some(n / 2 + 1)),
                Target::All => all.extend(some(n)),
                Target::Followers => all.extend(some(n).skip(1)),
                Target::Holder | Target::Waiter | Target::Trigger => {
                    all.extend((workers > 0).then_some(ProcId::Worker(0)));
                }
                Target::Workers => all.extend((0..workers).map(ProcId::Worker)),
                Target::Proc(id) => {
                    all.insert(*id);
                }
            }
        }
        all.into_iter().collect()
    }
}

impl<'de> Deserialize<'de> for Targets {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(Words)
    }
}

/// Deserializes one target or a list. An untagged enum would not report which target is invalid.
struct Words;

impl<'de> Visitor<'de> for Words {
    type Value = Targets;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a target such as \"leader\", or a list of targets")
    }

    fn visit_str<E: de::Error>(self, s: &str) -> Result<Targets, E> {
        Ok(Targets(vec![s.parse().map_err(E::custom)?]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Targets, A::Error> {
        let mut all = Vec::new();
        while let Some(t) = seq.next_element()? {
            all.push(t);
        }
        Ok(Targets(all))
    }
}

fn targets_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": ["string", "array"], "items": { "type": "string" } })
}

/// How many of `n` nodes are a minority: at least one.
pub(crate) fn minority(n: usize) -> usize {
    (n.saturating_sub(1) / 2).max(1)
}
