//! Finds a re-entrant lock that miscounts its holds.

use super::api::*;

pub(super) struct Reenter;

#[async_trait]
impl Step for Reenter {
    fn about(&self) -> About {
        About {
            name: "reenter",
            description: "A acquires its lock again, and releases it once",
            needs: &[Need::Reentrant],
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        stage.take(A).await?;
        stage.release_and_wait(A).await;
        Ok(())
    }
}
