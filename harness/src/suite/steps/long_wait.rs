//! Finds a lease that is counted from the start of a wait.

use super::api::*;

pub(super) struct LongWait;

#[async_trait]
impl Step for LongWait {
    fn about(&self) -> About {
        About {
            name: "long-wait",
            description: "A gets the lock only after a wait of more than a lease",
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        stage.free_lock().await;
        stage.take(B).await?;
        stage.acquire(A, stage.leases(4.0));
        stage.returned(A, stage.leases(1.3)).await;
        stage.let_go(B, &stage.name.clone()).await;
        stage.returned(A, stage.leases(3.0) + SLACK).await;
        Ok(())
    }
}
