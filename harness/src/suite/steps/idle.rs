//! Finds state that expires while a lock is not used, such as the counter of its tokens.

use super::api::*;

const LEASES: f64 = 12.0;

pub(super) struct Idle;

#[async_trait]
impl Step for Idle {
    fn about(&self) -> About {
        About {
            name: "idle",
            description: "The lock lies unused for many leases",
            is_thorough: true,
            is_single: true,
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        stage.free_lock().await;
        stage.sleep(stage.leases(LEASES)).await;
        stage.take(A).await
    }
}
