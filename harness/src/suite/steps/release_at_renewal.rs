//! Finds a renewal that revives a released lock, or whose failure breaks the release.

use super::api::*;
use crate::proxy::Refused;

pub(super) struct ReleaseAtRenewal {
    pub fails: bool,
}

#[async_trait]
impl Step for ReleaseAtRenewal {
    fn about(&self) -> About {
        let (name, description) = if self.fails {
            (
                "release-after-failed-renewal",
                "A releases its lock just after a renewal has failed",
            )
        } else {
            (
                "release-during-renewal",
                "A releases its lock while a renewal is under way",
            )
        };
        About {
            name,
            description,
            needs: &[Need::Renewal, Need::Server],
            ..About::default()
        }
    }

    async fn run(&self, stage: &mut Stage) -> Result<(), Stop> {
        stage.victim.proxy.trap_next(StopAt::Request);
        let renewal = stage.trapped(stage.lock.lease, "a renewal").await?;
        let request = stage.victim.proxy.capture().exchanges[renewal]
            .request
            .clone();
        let fault;
        if !self.fails {
            fault = stage.proxy_fault("hold")?;
            stage.victim.proxy.hold_only(renewal);
            stage.release(A);
            stage.returned(A, stage.leases(0.1)).await;
        } else if request.is_some_and(|request| request.error_reply.is_some()) {
            fault = stage.proxy_fault("error-reply")?;
            stage.victim.proxy.refuse(Refused::One(renewal));
            stage.answered(renewal, SLACK).await;
        } else {
            fault = stage.proxy_fault("drop-request")?;
            stage.victim.proxy.reset(Vec::new());
        }
        stage.heal(fault, |stage| stage.victim.proxy.resume());
        // The client handles the response, but does not renew again yet.
        stage.sleep(stage.leases(0.05)).await;
        stage.returned(A, stage.lock.timeout()).await;
        stage.let_go(A, &stage.name.clone()).await;
        Ok(())
    }
}
