//! The errors of the write-ahead log.

/// The advice shown for a data directory that can no longer be used.
pub const RESTORE: &str = "replace this replica (`raftlock member replace --help`) or restore all replicas from a backup (`raftlock restore --help`)";

/// Why the log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    /// A file operation failed.
    #[error("cannot {what} {name}: {source}; the replica must stop")]
    Io {
        /// The operation.
        what: &'static str,
        /// The file.
        name: String,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The data on disk is corrupt.
    #[error("corrupt log: {name} at offset {offset}: {what}; {}", RESTORE)]
    Corrupt {
        /// The segment.
        name: String,
        /// The byte offset in the segment.
        offset: u64,
        /// What is wrong there.
        what: &'static str,
    },
    /// An earlier write failed; nothing more is accepted.
    #[error(
        "the log failed earlier and accepts no more writes; restart the replica after repairing \
         its disk"
    )]
    Poisoned,
}

impl WalError {
    pub(crate) fn io(what: &'static str, name: &str, source: std::io::Error) -> Self {
        WalError::Io {
            what,
            name: name.to_owned(),
            source,
        }
    }
}
