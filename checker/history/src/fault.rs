//! The kinds of fault, and the effects that each can have on a lock's clients and servers.

use serde::{Deserialize, Serialize};

use crate::words;

words! {
    /// The class of a fault, which is the `kind` field of its events
    /// (docs/reference/fields.md). Each property that a check needs is a method here, so a
    /// new kind does not compile until all of them are defined.
    #[derive(PartialOrd, Ord)]
    FaultKind {
        Pause = "pause",
        Kill = "kill",
        Cut = "cut",
        Packets = "packets",
        Clock = "clock",
        Failover = "failover",
        Disk = "disk",
    }
}

/// The error for a `kind` that is not a known [`FaultKind`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown fault kind `{0}`: use one of {known}", known = FaultKind::known())]
pub struct UnknownKind(pub String);

impl FaultKind {
    /// Parses the `kind` field of a fault event.
    ///
    /// # Errors
    /// If no kind has that name.
    pub fn named(word: &str) -> Result<FaultKind, UnknownKind> {
        FaultKind::of(word).ok_or_else(|| UnknownKind(word.to_owned()))
    }

    fn known() -> String {
        let names: Vec<&str> = FaultKind::ALL.iter().map(|kind| kind.name()).collect();
        names.join(", ")
    }

    /// Whether the fault pauses a whole process, which later resumes where it stopped.
    pub fn stops(self) -> bool {
        self == FaultKind::Pause
    }

    /// Whether the fault terminates a process.
    pub fn ends(self) -> bool {
        self == FaultKind::Kill
    }

    /// Whether the fault may keep an affected client from noticing that its lease has expired.
    pub fn hides_the_loss(self) -> bool {
        match self {
            FaultKind::Pause | FaultKind::Cut | FaultKind::Packets | FaultKind::Clock => true,
            FaultKind::Kill | FaultKind::Failover | FaultKind::Disk => false,
        }
    }

    /// Whether the fault may close the connections of an affected client or server. A pause counts,
    /// because it is unknown how long a server keeps a paused client's connection.
    pub fn may_end_connections(self) -> bool {
        match self {
            FaultKind::Pause
            | FaultKind::Kill
            | FaultKind::Cut
            | FaultKind::Packets
            | FaultKind::Failover => true,
            FaultKind::Clock | FaultKind::Disk => false,
        }
    }
}

/// How well the service must keep serving while a fault is active. This is the `serves` field of
/// the fault's events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Serves {
    /// The requirement starts this many milliseconds after the fault takes effect.
    pub within_ms: u64,
    /// The share of acquires that must get a response. `None` means all, apart from a few stray
    /// failures.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<f64>,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn each_has_one_name() {
        for &kind in FaultKind::ALL {
            assert_eq!(FaultKind::named(kind.name()).unwrap(), kind);
            assert_eq!(serde_json::to_value(kind).unwrap(), kind.name());
        }
        let e = FaultKind::named("freeze").unwrap_err().to_string();
        assert!(
            e.contains("`freeze`") && e.contains("pause, kill, cut"),
            "{e}"
        );
    }
}
