//! Finds a holder that does not recover from an expiry which no rival's hold reveals.

use super::api::*;

pub(super) struct Paused;

#[async_trait]
impl Step for Paused {
    fn about(&self) -> About {
        About {
            name: "paused-past-lease",
            description: "A is paused past its lease, while B acquires and releases the lock",
            needs: &[Need::Lease],
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        let pause = stage.pause().await?;
        let taken = stage.taken_over().await;
        stage.contend(&[]);
        stage.let_go(B, &stage.name.clone()).await;
        stage.resume(pause);
        // A's timers fire, and it notices its loss.
        stage.sleep(stage.leases(0.4)).await;
        taken
    }
}
