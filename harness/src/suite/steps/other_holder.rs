//! Finds a holder whose arrival or release affects the other holders.

use super::api::*;

pub(super) struct OtherHolder(pub Mode);

#[async_trait]
impl Step for OtherHolder {
    fn about(&self) -> About {
        let (name, description) = if self.0 == Mode::Shared {
            ("second-reader", "Another reader joins A, and leaves")
        } else {
            (
                "second-permit",
                "Another client takes the other permit of A's semaphore, and releases it",
            )
        };
        About {
            name,
            description,
            mode: self.0,
            is_single: true,
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        let name = stage.name.clone();
        stage.let_go(C2, &name).await;
        stage.acquire_in(B, self.0, name.clone(), stage.lock.lease);
        stage
            .returned(B, stage.lock.lease + stage.lock.timeout())
            .await;
        if !stage.holds(B) {
            return Err(Stop::NotReached("B could not join A".into()));
        }
        stage.observe(stage.leases(0.2)).await;
        stage.contend(&[]);
        stage.let_go(B, &name).await;
        if self.0 == Mode::Semaphore {
            stage.take(C2).await?;
        }
        Ok(())
    }
}
