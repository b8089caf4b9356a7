//! The faults that a finding names, such as `partition+kill`.

use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

use fencepost_history::FaultName;
use serde::{Deserialize, Serialize};

/// How an empty list is written.
const NONE: &str = "none";

/// The names that can occur in a finding. A run reports the other faults of a scenario by their
/// effect, so that `node-upgrade` is a `kill`.
const REPORTED: [FaultName; 18] = [
    FaultName::ClientClock,
    FaultName::ClientDisk,
    FaultName::ClientKill,
    FaultName::ClientPackets,
    FaultName::ClientPartition,
    FaultName::ClientPause,
    FaultName::Clock,
    FaultName::Disk,
    FaultName::DiskCorrupt,
    FaultName::DiskError,
    FaultName::DiskSlow,
    FaultName::Failover,
    FaultName::Kill,
    FaultName::MemberReplace,
    FaultName::Packets,
    FaultName::Partition,
    FaultName::Pause,
    FaultName::PowerCut,
];

/// The names of faults, joined by `+`, or `none`.
#[derive(
    Clone,
    Debug,
    Default,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
#[serde(try_from = "String", into = "String")]
pub struct FaultNames(Vec<FaultName>);

/// The error for a name that no finding can have.
#[derive(Debug, thiserror::Error)]
#[error(
    "unknown fault {0:?}; use {names}, several of them joined by `+`, or {NONE}",
    names = REPORTED.map(FaultName::name).join(", ")
)]
pub struct UnknownFault(String);

impl FaultNames {
    /// The names with `separator` between them, as in `kill or pause`.
    pub fn joined(&self, separator: &str) -> String {
        Vec::from_iter(self.iter().map(|fault| fault.name())).join(separator)
    }
}

impl Deref for FaultNames {
    type Target = [FaultName];

    fn deref(&self) -> &[FaultName] {
        &self.0
    }
}

impl From<Vec<FaultName>> for FaultNames {
    fn from(faults: Vec<FaultName>) -> FaultNames {
        FaultNames(faults)
    }
}

impl FromStr for FaultNames {
    type Err = UnknownFault;

    fn from_str(text: &str) -> Result<FaultNames, UnknownFault> {
        if text == NONE {
            return Ok(FaultNames::default());
        }

        let faults = text.split('+').map(|word| {
            let fault = FaultName::of(word).filter(|fault| REPORTED.contains(fault));
            fault.ok_or_else(|| UnknownFault(word.into()))
        });
        faults.collect::<Result<_, _>>().map(FaultNames)
    }
}

impl TryFrom<String> for FaultNames {
    type Error = UnknownFault;

    fn try_from(text: String) -> Result<FaultNames, UnknownFault> {
        text.parse()
    }
}

impl fmt::Display for FaultNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_empty() {
            f.write_str(NONE)
        } else {
            f.write_str(&self.joined("+"))
        }
    }
}

impl From<FaultNames> for String {
    fn from(faults: FaultNames) -> String {
        faults.to_string()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn text_survives_a_round_trip() {
        for text in ["none", "kill", "partition+kill", "client-packets+disk-slow"] {
            assert_eq!(text.parse::<FaultNames>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn rejects_names_that_no_finding_has() {
        for (text, word) in [
            ("kil", "kil"),
            ("kill+", ""),
            ("none+kill", "none"),
            ("node-upgrade", "node-upgrade"),
        ] {
            let error = text.parse::<FaultNames>().unwrap_err().to_string();

            assert!(error.contains(&format!("{word:?}; use ")), "{error}");
        }
    }
}
