//! Determines which guarantees (promises) the lock under test makes, such as leases or fencing
//! tokens. A worker's declarations override those of the service, and a scenario's override both.

use fencepost_workloads::protocol::Promises;

use crate::system::Facts;

/// Merges the lock's promises. Each of `layers` overrides the service and the earlier layers.
pub fn merged(service: &Facts, layers: &[&Promises]) -> Facts {
    let mut facts = (layers.iter()).fold(service.clone(), |facts, layer| layer.over(facts));
    // A lease that is added to a service without leases, such as a row with an expiry time,
    // outlives its connection.
    if facts.lease && !service.lease {
        facts.ends_with_connection &= layers.iter().any(|l| l.ends_with_connection.is_some());
    }
    facts
}
