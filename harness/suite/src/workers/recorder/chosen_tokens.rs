//! Stands in for the lock while a store is tested with tokens that Fencepost chooses. The grants
//! are recorded like those of a perfect lock without leases, but no worker hears of them.

use fencepost_workloads::protocol::{Answer, Fence, Granted, WorkerEvent};

use super::{Call, Recorder, Request};
use crate::lock::Actor;
use crate::workers::now;
use crate::workers::proof::Stop;

impl Recorder {
    /// Grants the lock `key` to `actor`, after any earlier holder has lost it.
    pub(crate) fn grant(
        &mut self,
        actor: Actor,
        key: &str,
        request: Request,
        token: u64,
    ) -> Result<Call, Stop> {
        for earlier in Vec::from_iter(self.grants.holders(key).cloned()) {
            let lost = WorkerEvent::Lost {
                key: earlier.hold.key,
                owner: earlier.hold.owner,
                fence: earlier.hold.fence,
                reason: "the test ends its lease".into(),
                after: 0,
            };
            self.on_grant_event(earlier.actor.worker(), &lost, now(), None, now());
        }

        let granted = Granted {
            owner: format!("holder-{token}").into(),
            fence: Some(Fence(token)),
            negative_fence: None,
            ttl_ms: None,
            after: None,
        };
        self.answer_itself(actor, key, request, Answer::Granted(granted))
    }

    /// Ends a grant that [`Recorder::grant`] has made.
    pub(crate) fn end_grant(&mut self, actor: Actor, key: &str) -> Result<Call, Stop> {
        self.answer_itself(
            actor,
            key,
            Request::Release,
            Answer::Released { held: None },
        )
    }

    fn answer_itself(
        &mut self,
        actor: Actor,
        key: &str,
        request: Request,
        answer: Answer,
    ) -> Result<Call, Stop> {
        self.absorb();
        let gone = || Stop::Missing(format!("{actor} is gone, or stuck in a call"));
        let client = self
            .client(actor)
            .filter(|_| self.is_idle(actor))
            .ok_or_else(gone)?;
        let (number, op) = (client.number, self.operation(actor, client, key, request)?);

        let call = self.invoke(actor, number, &op).ok_or_else(gone)?;
        self.complete(call, answer, None, now());
        Ok(call)
    }
}
