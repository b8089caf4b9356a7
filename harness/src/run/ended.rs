//! How a process ended: its status and its last words.

/// A server's end, in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ended {
    /// `node:1`
    pub node: String,
    pub name: String,
    /// `exit status: 1`, `signal: 9 (SIGKILL)`
    pub how: String,
    /// The last lines of its log.
    pub log: Vec<String>,
}
