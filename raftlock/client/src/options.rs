//! The settings of a `Client`: its session TTL, call timeout, display name and credentials.

use std::time::Duration;

use crate::secure::Security;

/// How a client behaves.
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// TTL asked for.
    pub ttl: Duration,
    /// Bound of each call beyond its wait.
    pub timeout: Duration,
    /// How this client is called in the server's lists.
    pub label: String,
    /// What it shows and whom it trusts.
    pub security: Security,
}

impl Default for ClientOptions {
    fn default() -> Self {
        ClientOptions {
            ttl: Duration::from_secs(15),
            timeout: Duration::from_secs(2),
            label: String::new(),
            security: Security::default(),
        }
    }
}
