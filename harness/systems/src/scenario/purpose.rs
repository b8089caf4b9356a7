//! Groups scenarios by what they test, for `fencepost list scenarios`.

use fencepost_history::Expected;
use fencepost_nemesis::{ProcId, Target};

use super::Scenario;

/// What a scenario is for, in the order in which the groups are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Purpose {
    Demonstration,
    NoFaults,
    Clients,
    Servers,
    Network,
    Clocks,
    Disks,
    ClusterChanges,
    Elections,
}

impl Purpose {
    pub fn heading(self) -> &'static str {
        match self {
            Purpose::Demonstration => "Demonstrations of known failures (a violation is expected)",
            Purpose::NoFaults => "Behaviour without faults",
            Purpose::Clients => "Paused and killed clients",
            Purpose::Servers => "Server pauses, crashes and failovers",
            Purpose::Network => "Network faults",
            Purpose::Clocks => "Clock faults",
            Purpose::Disks => "Disk faults",
            Purpose::ClusterChanges => "Upgrades and cluster changes",
            Purpose::Elections => "Leader election",
        }
    }
}

impl Scenario {
    /// Derives the scenario's purpose from its expectations and first fault, so it needs no label.
    pub fn purpose(&self) -> Purpose {
        if self.expect.values().any(|e| *e == Expected::Violated) {
            return Purpose::Demonstration;
        }
        if self.story.election {
            return Purpose::Elections;
        }
        let Some(plan) = self.faults.first() else {
            return Purpose::NoFaults;
        };
        let (fault, targets) = match plan.mix.first() {
            Some(choice) => (choice.fault.as_str(), &choice.target),
            None => (plan.fault.as_deref().unwrap_or_default(), &plan.target),
        };
        let is_client = |target: &Target| {
            use Target::{Holder, Trigger, Waiter, Workers};
            matches!(
                target,
                Holder | Trigger | Waiter | Workers | Target::Proc(ProcId::Worker(_))
            )
        };
        match fault {
            "pause" | "kill" if targets.0.iter().any(is_client) => Purpose::Clients,
            "pause" | "kill" | "snapshot" | "failover" => Purpose::Servers,
            "partition" | "packets" | "connection-close" => Purpose::Network,
            "clock" => Purpose::Clocks,
            _ if fault.starts_with("disk") => Purpose::Disks,
            _ => Purpose::ClusterChanges,
        }
    }
}
