//! Finds swallowed errors, unsafe clean-up, and retries that are not idempotent.

use super::api::*;

pub(super) struct Reset(pub StopAt);

#[async_trait]
impl Disturbance for Reset {
    fn about(&self) -> About {
        let (name, description) = match self.0 {
            StopAt::Request => ("drop-request", "is dropped, and the connection is reset"),
            StopAt::Response => (
                "drop-response",
                "is applied, but the connection is reset before the response",
            ),
        };
        About {
            name,
            description,
            stop_at: self.0,
            starts_pair: true,
            ends_pair: true,
            is_fruitful: true,
            advice: match self.0 {
                StopAt::Request => &[
                    advice::OWN_DEADLINE,
                    advice::ERROR_IS_NO_GRANT,
                    advice::RETRY_CLEAN_UP,
                ],
                StopAt::Response => &[
                    advice::OWN_DEADLINE,
                    advice::ERROR_IS_NO_GRANT,
                    advice::FIND_OWN_WRITE,
                ],
            },
            ..About::default()
        }
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        held.rival_acts_within_lease().await;
        held.discard(fault);
        Ok(())
    }
}
