//! Fails one request of A while it has no rival. A later read then shows whether the result of A's
//! call was true.

use fencepost_history::{FaultKind, names};
use fencepost_proxy::{Refused, StopAt, is_framing};
use fencepost_reports::suite::ProofKind;

use super::actions::PATIENCE;
use super::state::{Planned, StoreDriver};
use crate::lock::Actor::A;
use crate::store::cases::{Mishap, Move, Point};
use crate::workers::proof::{Proved, Stop};
use crate::workers::{Process, now};

impl StoreDriver<'_> {
    pub(super) async fn fail(&mut self, point: Point, mishap: Mishap) -> Result<Proved, Stop> {
        let requests = &self.surveyed.requests;
        let request = point.id_in(requests);
        let request = request.expect("invariant: only a recorded request gets such a case");
        let stop_at = match mishap {
            Mishap::DropResponse => StopAt::Response,
            Mishap::DropRequest | Mishap::ErrorReply => StopAt::Request,
        };
        self.holder(A).planned.push_back(Planned {
            trap: Some((request.clone(), stop_at)),
            ..Planned::plain(point.access.call())
        });
        let exchange = self.advance_to(request).await?;
        if stop_at == StopAt::Response {
            self.await_response(exchange).await?;
        }

        let proxy = self.processes.of(A).proxy();
        let fault = Some(self.begin_fault(A, format!("{}{mishap}", names::PROXY), FaultKind::Cut));
        self.recorder.confirm_fault(fault, Ok(String::new()))?;
        proxy.set_trap(None);
        self.recorder.heal_fault(fault, || match mishap {
            Mishap::ErrorReply => proxy.refuse(Refused::One(exchange)),
            Mishap::DropRequest | Mishap::DropResponse => proxy.reset_only(exchange),
        });

        self.holder(A)
            .planned
            .push_back(Planned::plain(Move::Release));
        self.advance(A).await?;
        if mishap == Mishap::ErrorReply {
            if !proxy.capture().exchanges[exchange].is_refused {
                let why = "the request arrives in pieces, so the proxy cannot refuse it";
                return Err(Stop::OtherPath(why.into()));
            }

            // An application ends a transaction that an error has left open, but a worker may leave
            // that code out. Its row locks would block B.
            let mut sent = requests.values().flatten();
            if sent.any(|request| is_framing(&request.command)) {
                proxy.reset(Vec::new());
            }
        }

        let text = "the proxy has failed the request, and A's calls returned";
        Ok(Proved(ProofKind::Fault, text.into()))
    }

    async fn await_response(&mut self, exchange: usize) -> Result<(), Stop> {
        let (proxy, deadline) = (self.processes.of(A).proxy(), now() + PATIENCE);
        while proxy.capture().exchanges[exchange].responded.is_none() {
            if now() >= deadline {
                let why = "the server does not respond to this request by itself";
                return Err(Stop::OtherPath(why.into()));
            }
            self.tick().await?;
        }
        Ok(())
    }
}
