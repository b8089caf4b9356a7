//! Finds a holder that ignores failed renewals.

use super::api::*;

pub(super) struct Outage;

#[async_trait]
impl Disturbance for Outage {
    fn about(&self) -> About {
        About {
            name: "outage",
            description: "fails, and so does every later request for a whole lease",
            advice: &[advice::OWN_DEADLINE, advice::ERROR_IS_NO_GRANT],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_new && at.is_first
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        held.stage.outage().await
    }
}
