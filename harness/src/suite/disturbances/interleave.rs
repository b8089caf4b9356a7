//! Finds a check and a write that are not atomic, and lost wake-ups.

use super::api::*;

pub(super) struct Interleave;

#[async_trait]
impl Disturbance for Interleave {
    fn about(&self) -> About {
        About {
            name: "interleave",
            description: "is held while a rival acts",
            // A waiter may sleep until the holder's lease would have ended.
            long_lease_in: Some(Operation::Wait),
            ends_pair: true,
            is_fruitful: true,
            advice: &[advice::ATOMIC_ACQUIRE, advice::LOOK_AGAIN],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_new || at.operation == Operation::Wait
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        // A waiter must notice a release by itself, so the lock is left free for it.
        if !(held.leaves_free && held.stage.release_if_held(B).await) {
            held.rival_acts().await;
        }
        held.deliver(fault);
        Ok(())
    }
}
