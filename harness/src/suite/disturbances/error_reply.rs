//! Finds an error reply that is taken for a success, or that corrupts the client's state.

use super::api::*;

pub(super) struct ErrorReply {
    pub is_lasting: bool,
}

#[async_trait]
impl Disturbance for ErrorReply {
    fn about(&self) -> About {
        let (name, description) = if self.is_lasting {
            (
                "error-replies",
                "gets an error reply, and so does every request for a whole lease",
            )
        } else {
            ("error-reply", "gets an error reply, and is not applied")
        };
        About {
            name,
            description,
            starts_pair: !self.is_lasting,
            advice: &[
                advice::OWN_DEADLINE,
                advice::ERROR_IS_NO_GRANT,
                advice::RETRY_CLEAN_UP,
            ],
            ..About::default()
        }
    }

    fn applies(&self, at: &Position) -> bool {
        at.is_new && at.has_error_reply && (at.is_first || !self.is_lasting)
    }

    async fn apply(&self, held: &mut Held<'_>) -> Result<(), Stop> {
        let fault = held.begin()?;
        held.rival_acts_within_lease().await;
        let (stage, exchange) = (&mut *held.stage, held.exchange);
        stage.victim.proxy.refuse(if self.is_lasting {
            Refused::All
        } else {
            Refused::One(exchange)
        });
        stage.answered(exchange, SLACK).await;
        let is_refused = stage.victim.proxy.capture().exchanges[exchange].is_refused;
        if self.is_lasting {
            stage.outlast_holder().await;
        }
        held.deliver(fault);
        let missed =
            || Stop::NotReached("the request arrived in pieces, so it was not refused".into());
        is_refused.then_some(()).ok_or_else(missed)
    }
}
