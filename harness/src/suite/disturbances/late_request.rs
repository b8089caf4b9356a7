//! Finds a release that can free a later hold of the same client.

use super::api::*;

pub(super) struct LateRequest;

#[async_trait]
impl Disturbance for LateRequest {
    fn about(&self) -> About {
        About {
            name: "late-request",
            description: "arrives after A has given up on it and has acquired the lock again",
            needs: &[Need::Lease],
            advice: &[advice::TOKEN_PER_HOLD],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.operation == Operation::Release
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        let stage = &mut *held.stage;
        stage.victim.proxy.hold_only(held.exchange);
        stage.victim.proxy.cut_client();
        stage.returned(A, stage.lock.timeout()).await;
        let name = stage.name.clone();
        stage.let_go(A, &name).await;
        let is_held = stage.obtain(A, &name).await;
        held.deliver(fault);
        held.stage
            .answered(held.exchange, held.stage.leases(0.1))
            .await;
        let blocked = || {
            Stop::NotApplicable("A cannot acquire the lock while its release is under way".into())
        };
        is_held.then_some(()).ok_or_else(blocked)
    }
}
