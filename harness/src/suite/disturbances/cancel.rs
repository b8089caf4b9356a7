//! Finds a cancelled acquire that keeps the lock.

use super::api::*;

pub(super) struct Cancel;

#[async_trait]
impl Disturbance for Cancel {
    fn about(&self) -> About {
        About {
            name: "cancel",
            description: "is applied, and the acquire is cancelled before the response",
            stop_at: StopAt::Response,
            needs: &[Need::Cancellation],
            advice: &[advice::UNDO_CANCELLED],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_new && at.operation.acquires()
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        held.stage.cancel();
        held.stage.victim_caught_up().await;
        held.rival_acts().await;
        held.deliver(fault);
        Ok(())
    }
}
