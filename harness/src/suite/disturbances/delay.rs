//! Finds an owner check that is not atomic, and a lease that is counted from the response.

use super::api::*;
use crate::suite::lock::Lock;

pub(super) struct Delay(pub StopAt);

#[async_trait]
impl Disturbance for Delay {
    fn about(&self) -> About {
        let (name, description) = match self.0 {
            StopAt::Request => ("delay-past-lease", "is delayed past the lease"),
            StopAt::Response => (
                "delay-response",
                "is applied, and its response is delayed past the lease",
            ),
        };
        About {
            name,
            description,
            stop_at: self.0,
            needs: &[Need::Lease],
            // A late renewal can cut a rival's lease down to A's.
            long_lease_in: (self.0 == StopAt::Request).then_some(Operation::Renew),
            ends_pair: self.0 == StopAt::Request,
            is_fruitful: true,
            advice: match self.0 {
                StopAt::Request => &[
                    advice::OWN_DEADLINE,
                    advice::COUNT_FROM_REQUEST,
                    advice::ATOMIC_ACQUIRE,
                    advice::ATOMIC_RENEWAL,
                ],
                // A double grant can come from a stale read as well as from a miscounted lease.
                StopAt::Response => &[advice::OWN_DEADLINE, advice::COUNT_FROM_REQUEST],
            },
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_new || (at.operation == Operation::Reacquire && self.0 == StopAt::Request)
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        held.rival_acts().await;
        let (stage, operation) = (&mut *held.stage, held.running.operation);
        let was_free = stage.until(stage.leases(0.5), Stage::rival_holds).await;
        let mut has_ended =
            (stage.until(stage.lock.expiry().mul_f64(1.2), Stage::rival_holds)).await;
        let mut lease = stage.leases(1.3);
        // A rival that had to wait proves that A's lease has ended. Without that, the delay must
        // cover the lease that the service really grants, which can be longer than it promises.
        if !has_ended || (was_free && operation.acquires()) {
            let longest = longest_lease(&stage.lock).await;
            let left = longest.saturating_sub(held.since.elapsed());
            has_ended = stage.until(left, Stage::rival_holds).await;
            lease = if was_free { longest } else { lease };
        }
        // An acquire starts its lease, or its session's, only now.
        if operation.acquires() {
            stage
                .sleep(lease.saturating_sub(held.since.elapsed()))
                .await;
        } else if self.about().long_lease_in == Some(operation) {
            held.watch = stage.leases(1.3);
        }
        held.deliver(fault);
        // A call that has timed out never acts on the late message. A busy machine, or the wait for
        // the measurement, can stretch the delay that far.
        let (stage, timeout) = (&*held.stage, held.stage.lock.timeout());
        if held.since.elapsed() >= timeout && longest_lease(&stage.lock).await < timeout * 4 / 5 {
            return Err(Stop::NotReached("the delay outlasted A's timeout".into()));
        }
        let not_ended = || Stop::NotReached("no rival got the lock while A was delayed".into());
        (has_ended || operation.acquires())
            .then_some(())
            .ok_or_else(not_ended)
    }
}

/// A time that no lease outlasts. It is known only once a crashed holder's lease has been measured.
async fn longest_lease(lock: &Lock) -> Duration {
    let measured = lock.measured.expiry.wait().await.unwrap_or_default();
    measured.mul_f64(1.15).max(lock.lease.mul_f64(1.3))
}
