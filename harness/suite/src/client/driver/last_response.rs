//! Cancels the acquire of A, the client under test, just as the response that grants it the lock
//! reaches it. B is the rival that releases the lock.
//!
//! After B's release, the proxy delivers A's responses one at a time. The first round counts how
//! many a grant takes, and the later rounds let the last of them race with the cancellation.

use std::time::Duration;

use fencepost_proxy::StopAt;

use super::case::ClientCase;
use super::{acquires, operation};
use crate::lock::Actor::{A, B};
use crate::lock::{Operation, Terms};
use crate::workers::now;
use crate::workers::proof::Stop;
use crate::workers::recorder::{Call, Request};

/// The most responses of one handoff that are delivered one at a time.
const MOST_RESPONSES: usize = 8;

/// The time that A gets to begin its wait, besides twice its latency.
const SETTLING: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(super) struct LastResponse {
    /// The fewest deliveries after which a round has ended in a grant. A waiter that polls needs
    /// more if one of its refusals was held too.
    deliveries: Option<usize>,
}

impl LastResponse {
    /// Cancels A's wait `offset` seconds after its last response is delivered. Returns that acquire
    /// and B's release.
    pub(super) async fn cancel_at(
        &mut self,
        case: &mut ClientCase,
        offset: f64,
    ) -> Result<(Call, Call), Stop> {
        let (key, lease) = (case.name.clone(), case.lock.lease);
        let acquire = acquires::acquiring(case, A, &key, Terms::USUAL, lease).await?;
        case.sleep_until(now() + SETTLING + 2 * case.lock.latency)
            .await?;

        let release = case.recorder.send(B, &key, Request::Release);
        case.proxy().capture().scope = operation::scope(case, Operation::Acquire);
        case.proxy().hold_responses();
        let stepped = self.step(case, acquire, offset).await;

        case.proxy().set_trap(None);
        case.proxy().resume();
        stepped?;
        Ok((acquire, release?))
    }

    /// Delivers the responses to `acquire`, until the last one has raced or the call has returned.
    async fn step(
        &mut self,
        case: &mut ClientCase,
        acquire: Call,
        offset: f64,
    ) -> Result<(), Stop> {
        let mut delivered = Vec::new();
        for deliveries in 0..MOST_RESPONSES {
            let has_news = |case: &ClientCase| {
                let has_returned = case.recorder.calls.answer(acquire).is_some();
                has_returned || held_responses(case, acquire).any(|held| !delivered.contains(&held))
            };
            if !case.observe(now() + case.lock.silence(), has_news).await? {
                break;
            }

            if case.recorder.calls.answer(acquire).is_some() {
                if case.recorder.calls.is_granted(acquire) && deliveries > 0 {
                    self.deliveries = Some(deliveries);
                }
                break;
            }
            if self.deliveries == Some(deliveries + 1) {
                deliver_and_cancel(case, acquire, offset).await;
                break;
            }

            delivered.extend(held_responses(case, acquire));
            case.proxy().trap_next(StopAt::Response);
            case.proxy().resume();
        }
        Ok(())
    }
}

/// The positions in the capture of the responses and notifications that `call` has yet to get.
fn held_responses(case: &ClientCase, call: Call) -> impl Iterator<Item = usize> + use<> {
    let capture = case.proxy().capture();
    let is_held = |position: &usize| {
        let exchange = &capture.exchanges[*position];
        exchange.responded.is_some() && exchange.delivered.is_none()
    };
    let of_call = case.recorder.calls[call].first_exchange..capture.exchanges.len();
    Vec::from_iter(of_call.filter(is_held)).into_iter()
}

/// Acts from a thread, because tokio's timers are too coarse and its tasks start too late.
async fn deliver_and_cancel(case: &mut ClientCase, acquire: Call, offset: f64) {
    let (process, id) = (
        case.process_of_a().clone(),
        case.recorder.cancelling(acquire),
    );
    process.proxy().set_trap(None);

    let race = move || {
        let gap = Duration::from_secs_f64(offset.abs());
        if offset < 0.0 {
            process.cancel(id);
            std::thread::sleep(gap);
            process.proxy().resume();
        } else {
            process.proxy().resume();
            std::thread::sleep(gap);
            process.cancel(id);
        }
    };
    let _ = tokio::task::spawn_blocking(race).await;
}
