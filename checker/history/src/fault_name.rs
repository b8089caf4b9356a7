//! The one list of the names of faults. Scenarios, `--faults`, server cases, findings and files of
//! known findings each use a part of it.

use crate::words;

words! {
    /// The name of a fault, such as `kill`. A name that begins with `client-` stands for a fault on
    /// a worker.
    // The variants are in alphabetical order, which is the order in which findings list them.
    #[derive(PartialOrd, Ord)]
    FaultName {
        BucketMove = "bucket-move",
        ClientClock = "client-clock",
        ClientDisk = "client-disk",
        ClientKill = "client-kill",
        ClientPackets = "client-packets",
        ClientPartition = "client-partition",
        ClientPause = "client-pause",
        Clock = "clock",
        ConnectionClose = "connection-close",
        Disk = "disk",
        DiskCorrupt = "disk-corrupt",
        DiskError = "disk-error",
        DiskLostFsync = "disk-lost-fsync",
        DiskSlow = "disk-slow",
        Failover = "failover",
        FormatUpgrade = "format-upgrade",
        Kill = "kill",
        MemberAdd = "member-add",
        MemberReplace = "member-replace",
        NodeDowngrade = "node-downgrade",
        NodeUpgrade = "node-upgrade",
        Packets = "packets",
        Partition = "partition",
        Pause = "pause",
        PowerCut = "power-cut",
        Snapshot = "snapshot",
    }
}

impl FaultName {
    /// The name without its prefix `client-`, such as `kill` for `client-kill`.
    #[must_use]
    pub fn unprefixed(self) -> FaultName {
        match self {
            FaultName::ClientClock => FaultName::Clock,
            FaultName::ClientDisk => FaultName::Disk,
            FaultName::ClientKill => FaultName::Kill,
            FaultName::ClientPackets => FaultName::Packets,
            FaultName::ClientPartition => FaultName::Partition,
            FaultName::ClientPause => FaultName::Pause,
            other => other,
        }
    }

    pub fn is_on_client(self) -> bool {
        self.unprefixed() != self
    }

    /// The name of this fault on a worker, if it has one.
    pub fn on_client(self) -> Option<FaultName> {
        let mut names = FaultName::ALL.iter().copied();
        names.find(|name| name.is_on_client() && name.unprefixed() == self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_alphabetically() {
        assert!(FaultName::ALL.is_sorted_by_key(|fault| fault.name()));
    }

    #[test]
    fn client_names_have_the_prefix() {
        for &fault in FaultName::ALL {
            let rest = fault.name().strip_prefix("client-");

            assert_eq!(fault.is_on_client(), rest.is_some(), "{fault}");
            assert_eq!(fault.unprefixed().name(), rest.unwrap_or(fault.name()));
            if fault.is_on_client() {
                assert_eq!(fault.unprefixed().on_client(), Some(fault));
            }
        }
        assert_eq!(FaultName::Failover.on_client(), None);
    }
}
