//! Delays the response to a request that sets up a connection, until the client has stopped waiting
//! for it. This exposes a client that keeps using the connection, and mistakes the late response
//! for the response to its next request.

use std::time::Duration;

use super::api::*;

/// The longest delay of the response. It outlasts the default read timeouts of common drivers.
const LONGEST_DELAY: Duration = Duration::from_secs(6);

pub(super) struct SlowHandshake;

impl Disturbance for SlowHandshake {
    fn about(&self) -> About {
        About {
            name: "slow-handshake",
            description: "gets its response only after A has stopped waiting for it",
            stop_at: StopAt::Response,
            is_fruitful: true,
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.operation == Operation::Connect
    }

    /// The proxy holds back only the responses on this connection. It delivers them once A, the
    /// client under test, has stopped waiting (`GiveUp`), or the delay is over.
    fn actions(&self, _: Operation, lock: &Lock) -> Vec<Action> {
        // The delay is at most four leases, because the rival B holds the lock meanwhile. B's lease
        // must last, even if it is not renewed.
        let delay = LONGEST_DELAY.min(lock.leases(4.0));
        vec![Admit(Passage::AllButResponse), GiveUp(delay), Deliver]
    }
}
