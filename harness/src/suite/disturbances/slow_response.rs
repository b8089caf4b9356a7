//! Finds a lease that is counted from a response that came within the timeout.

use super::api::*;

pub(super) struct SlowResponse;

#[async_trait]
impl Disturbance for SlowResponse {
    fn about(&self) -> About {
        About {
            name: "slow-response",
            description: "gets a slow response, and an outage follows",
            stop_at: StopAt::Response,
            needs: &[Need::Lease],
            advice: &[
                advice::OWN_DEADLINE,
                advice::COUNT_FROM_REQUEST,
                advice::REPORT_SHORTER_LEASE,
            ],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_last && matches!(at.operation, Operation::Acquire | Operation::Renew)
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        held.stage.sleep(held.stage.leases(0.45)).await;
        held.stage.victim.proxy.hold_requests();
        held.stage.outlast_holder().await;
        held.discard(fault);
        Ok(())
    }
}
