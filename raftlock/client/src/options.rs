//! The settings of a `Client`: its session TTL, call timeout, display name and credentials.

use std::time::Duration;

use crate::secure::Security;

/// The settings of a client.
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// The session TTL to request.
    pub ttl: Duration,
    /// The timeout for each call, in addition to its wait for the lock.
    pub timeout: Duration,
    /// The client's name in the server's listings.
    pub label: String,
    /// The bearer token and TLS settings.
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
