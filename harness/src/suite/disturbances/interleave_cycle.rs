//! Makes what an earlier request has read stale, although the lock is free again.

use super::api::*;

pub(super) struct InterleaveCycle;

#[async_trait]
impl Disturbance for InterleaveCycle {
    fn about(&self) -> About {
        About {
            name: "interleave-cycle",
            description: "is held while a rival acquires and releases the lock",
            advice: &[advice::ATOMIC_ACQUIRE],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_new && !at.is_first && at.operation.acquires()
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        held.rival_acts().await;
        held.stage.contend(&[]);
        for rival in [B, C] {
            held.stage.release_if_held(rival).await;
        }
        held.leaves_free = true;
        held.deliver(fault);
        Ok(())
    }
}
