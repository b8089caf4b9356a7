//! The options of a linearizability check, such as which algorithm to use and how much time and
//! memory it may take.

use std::time::Duration;

use crate::intake::Intake;

/// The algorithm that checks a history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// Uses a near-linear checker if one fits the history, and otherwise the search.
    #[default]
    Auto,
    /// Uses only a near-linear checker. The outcome is unknown if none fits.
    Fast,
    /// Uses only the general search.
    Search,
    /// Uses both. A disagreement is an error, because one of them must have a bug.
    Both,
}

impl std::str::FromStr for Engine {
    type Err = String;

    fn from_str(s: &str) -> Result<Self, String> {
        match s {
            "auto" => Ok(Engine::Auto),
            "fast" => Ok(Engine::Fast),
            "search" => Ok(Engine::Search),
            "both" => Ok(Engine::Both),
            _ => Err(format!(
                "no engine named `{s}`: use auto, fast, search or both"
            )),
        }
    }
}

/// The options and limits of a check. By default, memory is limited to 4 GiB, and time and states
/// are unlimited.
#[derive(Clone, Debug)]
pub struct Options {
    pub engine: Engine,
    /// The time limit, of which reading the history may use half. Leave it `None` if the verdict
    /// must be reproducible.
    pub limit: Option<Duration>,
    /// The most memory that the search may use, in bytes.
    pub memory: u64,
    /// Whether `memory` also limits the whole process while it reads the history, as measured by
    /// the operating system. Leave it false if the verdict must be reproducible.
    pub bound_process: bool,
    /// The most search states to explore for each key before its outcome is unknown. A search
    /// state is a state of the model plus the pending operations that have taken effect.
    /// Unlike a time limit, this limit gives the same verdict on every machine.
    pub max_states: Option<u64>,
    /// Whether to check each key separately. That is sound, because a history is linearizable iff
    /// the history of each object is. A custom model uses `Model::partition` instead.
    pub partition: bool,
    /// Whether an acquire that failed with `busy` is evidence that the lock was held.
    pub busy_counts: bool,
    /// Whether to use all cores.
    pub parallel: bool,
    /// How to interpret the operations and fields of the history.
    pub intake: Intake,
    /// Whether to analyse a violation further: suggest a model that would fit, and find the
    /// longest linearizable prefix if that is cheap.
    pub prefix: bool,
    /// Whether to keep the data for a picture of the first violated key.
    pub picture: bool,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            engine: Engine::Auto,
            limit: None,
            memory: 4 << 30,
            bound_process: false,
            max_states: None,
            partition: true,
            busy_counts: true,
            parallel: true,
            intake: Intake::default(),
            prefix: false,
            picture: false,
        }
    }
}
