//! Replaces the names that findings gave to faults up to release 801cb023, as a file is read.

use fencepost_history::FaultName;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// Deserializes a field whose strings are names of faults, which may be joined by `+`.
pub(crate) fn deserialize<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned,
{
    let mut field = Value::deserialize(from)?;
    rename_all(&mut field);
    serde_json::from_value(field).map_err(D::Error::custom)
}

fn rename_all(value: &mut Value) {
    match value {
        Value::String(names) => {
            *names = Vec::from_iter(names.split('+').map(current_name)).join("+");
        }
        Value::Array(items) => items.iter_mut().for_each(rename_all),
        _ => {}
    }
}

fn current_name(stored: &str) -> &str {
    match stored {
        "crash" => FaultName::Kill.name(),
        "lag" => FaultName::Packets.name(),
        "client-crash" => FaultName::ClientKill.name(),
        "client-lag" => FaultName::ClientPackets.name(),
        "stall" => FaultName::DiskSlow.name(),
        "damaged-file" => FaultName::DiskCorrupt.name(),
        "membership" => FaultName::MemberReplace.name(),
        current => current,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;
    use crate::known::KnownFindings;
    use crate::{Evidence, Failure, RunSummary};

    #[test]
    fn known_findings_get_current_names() {
        for (stored, current) in [
            ("partition+crash", "partition+kill"),
            ("client-crash+client-lag", "client-kill+client-packets"),
            ("lag+stall", "packets+disk-slow"),
            ("membership+damaged-file", "member-replace+disk-corrupt"),
            ("kill", "kill"),
            ("none", "none"),
        ] {
            let file = format!("[[finding]]\nsymptom = 'crash'\nfault = '{stored}'");

            let known: KnownFindings = toml::from_str(&file).unwrap();

            let entry = &known.entries[0];
            assert_eq!(entry.fault.as_ref().unwrap().to_string(), current);
            assert_eq!(entry.symptom, "crash");
        }
    }

    #[test]
    fn failures_get_current_names() {
        let example =
            json!({"verdict": "violated", "expected": "holds", "reason": "", "evidence": []});
        let suspect =
            json!({"kind": "client-crash", "start": {"index": 0, "time": 0}, "is_near": true});
        let stored = json!({
            "check": "client-crash", "method": "service", "explanation": "", "time": 0,
            "fault": "stall+crash", "audit_faults": ["crash"],
            "incident": {"example": example, "suspects": [suspect], "earlier_kinds": ["lag"]},
        });

        let failure: Failure = serde_json::from_value(stored).unwrap();

        let saved = json!(failure);
        assert_eq!(saved["check"], "client-crash");
        assert_eq!(saved["fault"], "disk-slow+kill");
        assert_eq!(saved["audit_faults"], json!(["kill"]));
        assert_eq!(saved["incident"]["suspects"][0]["kind"], "client-kill");
        assert_eq!(saved["incident"]["earlier_kinds"], json!(["packets"]));
    }

    #[test]
    fn evidence_gets_current_names() {
        let stored = json!({
            "steps": [{"action": "restart", "began": 0, "fault": "crash"}],
            "audit_faults": [[7, "lag"]],
        });

        let evidence: Evidence = serde_json::from_value(stored).unwrap();

        assert_eq!(evidence.faults_at(0), [FaultName::Kill]);
        assert_eq!(evidence.audit_faults, [(7, FaultName::Packets)]);
    }

    #[test]
    fn run_summaries_get_current_names() {
        let stored = json!({"otherwise": "as-expected", "reason": "", "faults": ["crash"]});

        let summary: RunSummary = serde_json::from_value(stored).unwrap();

        assert_eq!(Vec::from_iter(summary.faults), [FaultName::Kill]);
    }
}
