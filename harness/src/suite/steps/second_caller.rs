//! Finds state that the callers in one process share.

use super::api::*;

pub(super) struct SecondCaller {
    pub waits: bool,
}

#[async_trait]
impl Step for SecondCaller {
    fn about(&self) -> About {
        let (name, description) = if self.waits {
            (
                "second-caller-waits",
                "Another caller in A's process waits, and gets the lock when A releases it",
            )
        } else {
            (
                "second-caller-refused",
                "Another caller in A's process tries the lock that A holds",
            )
        };
        About {
            name,
            description,
            needs: &[Need::TwoClients],
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        if !self.waits {
            stage.try_once(A2, stage.lock.lease).await;
            return Ok(());
        }
        stage.acquire(A2, stage.leases(3.0));
        stage.sleep(QUEUEING).await;
        stage.let_go(A, &stage.name.clone()).await;
        stage.returned(A2, stage.leases(3.0) + SLACK).await;
        Ok(())
    }
}
