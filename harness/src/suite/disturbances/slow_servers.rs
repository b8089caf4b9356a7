//! Finds a quorum client that does not count the time that all its requests took together.

use super::api::*;

pub(super) struct SlowServers;

#[async_trait]
impl Disturbance for SlowServers {
    fn about(&self) -> About {
        About {
            name: "slow-servers",
            description: "gets a slow response from each server, and an outage follows",
            needs: &[Need::Lease, Need::Quorum],
            advice: &[
                advice::OWN_DEADLINE,
                advice::COUNT_FROM_REQUEST,
                advice::REPORT_SHORTER_LEASE,
            ],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_first && matches!(at.operation, Operation::Acquire | Operation::Renew)
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        let (stage, running) = (&mut *held.stage, &*held.running);
        // A client's timeout for one server is usually its lease divided by their number, or less.
        let total = stage.leases(0.75);
        stage
            .victim
            .proxy
            .slow_down(total / stage.lock.endpoints as u32);
        stage
            .until(total + SLACK, |stage| running.has_ended(stage))
            .await;
        stage.victim.proxy.hold_requests();
        stage.outlast_holder().await;
        held.discard(fault);
        Ok(())
    }
}
