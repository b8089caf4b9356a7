//! Updates the state of the locks (`Fold`) for each event of a history.

mod notices;
mod operations;
mod self_renewing;
mod settling;
mod shared_session;

use fencepost_history::body::{Body, worker_named};
use fencepost_history::{Event, Process};

use super::{Fold, Seen};

impl Fold {
    /// Processes the next event. An event that no sequential client could have caused is skipped,
    /// and reported in [`Seen::odd`].
    pub fn step(&mut self, e: &Event) -> Seen {
        self.step_decoded(e, Body::decode(e))
    }

    /// Like [`Fold::step`], for an event whose body has been decoded. The `value` of a client's
    /// event is not read.
    pub(crate) fn step_decoded(&mut self, e: &Event, body: Body) -> Seen {
        let mut seen = Seen::nothing(e);
        match (&e.process, body) {
            (Process::Client(p), Body::Call(call)) => {
                seen.odd = self.invoke(*p, e, call, &mut seen).err();
            }
            (Process::Client(p), answer) => match self.pairs.complete(*p, &e.f, e.kind) {
                Ok(open) => self.complete(open.kept, e, answer, &mut seen),
                Err(why) => seen.odd = Some(why),
            },
            (Process::Named(name), said) => {
                self.named(worker_named(name), e, &said, &mut seen);
                seen.said = said;
            }
        }

        self.permits.update(&mut self.grants, seen.now);
        self.settle(e, &seen);
        seen
    }
}
