//! Finds a call without a timeout.

use super::api::*;

pub(super) struct NoResponse;

#[async_trait]
impl Disturbance for NoResponse {
    fn about(&self) -> About {
        About {
            name: "no-response",
            description: "gets no response, and the connection stays open",
            advice: &[advice::OWN_DEADLINE],
            ..About::default()
        }
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        held.rival_acts().await;
        let (stage, running) = (&mut *held.stage, &*held.running);
        stage.outlast_holder().await;
        let left = (running.limit + stage.lock.timeout()).saturating_sub(held.since.elapsed());
        let returned = stage.until(left, |stage| running.has_ended(stage)).await;
        if !returned && running.operation != Operation::Renew {
            stage.notes.push(format!(
                "{}() did not return within its timeout while the server did not respond.",
                running.operation.method()
            ));
        }
        held.discard(fault);
        Ok(())
    }
}
