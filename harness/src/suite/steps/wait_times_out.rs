//! Finds a wait that ignores its timeout, or leaves something behind.

use super::api::*;

pub(super) struct WaitTimesOut;

#[async_trait]
impl Step for WaitTimesOut {
    fn about(&self) -> About {
        About {
            name: "wait-times-out",
            description: "A's wait times out while B keeps the lock",
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        stage.free_lock().await;
        stage.take(B).await?;
        let (wait, baseline) = (
            stage.leases(0.3),
            *stage.lock.measured.baseline.wait().await,
        );
        stage.acquire(A, wait);
        // This outlasts what the check `usable` allows.
        let usual = Duration::from_millis(baseline.handoff_ms + baseline.refusal_ms.unwrap_or(0));
        stage.returned(A, wait + 2 * usual + 2 * SLACK).await;
        stage.let_go(B, &stage.name.clone()).await;
        stage.returned(A, stage.lock.timeout()).await;
        Ok(())
    }
}
