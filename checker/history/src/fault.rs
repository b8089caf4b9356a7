//! What kinds of faults there are, and what each may do to a lock's client and its server.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The class of a fault: `kind` in its events (docs/history-format.md). What a check asks of a
/// fault is a method here, so that a new kind does not compile before each question is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FaultKind {
    Pause,
    Kill,
    Cut,
    Packets,
    Clock,
    Failover,
    Disk,
}

/// A fault's `kind` that is none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("no kind of fault is named `{0}`: it is one of {known}", known = FaultKind::known())]
pub struct UnknownKind(pub String);

impl FaultKind {
    pub const ALL: [FaultKind; 7] = [
        FaultKind::Pause,
        FaultKind::Kill,
        FaultKind::Cut,
        FaultKind::Packets,
        FaultKind::Clock,
        FaultKind::Failover,
        FaultKind::Disk,
    ];

    pub fn name(self) -> &'static str {
        match self {
            FaultKind::Pause => "pause",
            FaultKind::Kill => "kill",
            FaultKind::Cut => "cut",
            FaultKind::Packets => "packets",
            FaultKind::Clock => "clock",
            FaultKind::Failover => "failover",
            FaultKind::Disk => "disk",
        }
    }

    fn known() -> String {
        FaultKind::ALL.map(FaultKind::name).join(", ")
    }

    /// Stops a process whole, and lets it go on where it stood.
    pub fn stops(self) -> bool {
        self == FaultKind::Pause
    }

    /// Ends a process.
    pub fn ends(self) -> bool {
        self == FaultKind::Kill
    }

    /// May keep a client that it affects from noticing that its lease ran out.
    pub fn hides_the_loss(self) -> bool {
        match self {
            FaultKind::Pause | FaultKind::Cut | FaultKind::Packets | FaultKind::Clock => true,
            FaultKind::Kill | FaultKind::Failover | FaultKind::Disk => false,
        }
    }

    /// May end the connections of a client or server that it affects. Of a paused client's
    /// connection nobody knows how long its server keeps it.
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

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for FaultKind {
    type Err = UnknownKind;

    fn from_str(s: &str) -> Result<Self, UnknownKind> {
        let mut all = FaultKind::ALL.into_iter();
        all.find(|k| k.name() == s)
            .ok_or_else(|| UnknownKind(s.to_owned()))
    }
}

/// What the scenario demands of the service while a fault holds: `serves` in its events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Serves {
    /// From so long after the effect on, in milliseconds.
    pub within_ms: u64,
    /// Share of acquires that must be answered; `None`: all, but for a hiccup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<f64>,
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn each_has_one_name() {
        for kind in FaultKind::ALL {
            assert_eq!(kind.name().parse::<FaultKind>().unwrap(), kind);
            assert_eq!(serde_json::to_value(kind).unwrap(), kind.name());
        }
        let e = "freeze".parse::<FaultKind>().unwrap_err().to_string();
        assert!(
            e.contains("`freeze`") && e.contains("pause, kill, cut"),
            "{e}"
        );
    }
}
