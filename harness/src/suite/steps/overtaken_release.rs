//! Finds a release that cleans up after its response, when the state is already the next holder's.

use super::api::*;

pub(super) struct OvertakenRelease;

#[async_trait]
impl Step for OvertakenRelease {
    fn about(&self) -> About {
        About {
            name: "second-caller-overtakes",
            description: "Another caller in A's process acquires the lock while the response to A's release is held",
            needs: &[Need::TwoClients, Need::Server],
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        stage.victim.proxy.trap_next(StopAt::Response);
        stage.release(A);
        let release = stage
            .trapped(stage.leases(0.5), "a request for its release")
            .await?;
        let fault = stage.proxy_fault("hold")?;
        stage.answered(release, stage.leases(0.1)).await;
        stage.victim.proxy.hold_only_response(release);
        stage.acquire(A2, stage.lock.lease);
        stage.returned(A2, stage.leases(0.2)).await;
        stage.heal(fault, |stage| stage.victim.proxy.resume());
        for caller in [A, A2] {
            stage.returned(caller, stage.lock.timeout()).await;
        }
        Ok(())
    }
}
