//! Finds the line of the lock client's source code that sent a request, so that a failed case can
//! point to it. While the proxy holds the request back, this module asks the worker for its stack
//! traces, and takes the frames of the sending thread from them.

use std::time::Duration;

use fencepost_proxy::StopAt;
use fencepost_reports::suite::Frame;

use super::case::ClientCase;
use super::{calls, trap};
use crate::lock::Actor::A;
use crate::lock::{Operation, Terms};
use crate::workers::now;
use crate::workers::proof::Stop;
use crate::workers::recorder::Request;
use crate::workers::stacks::{align_helper, sender};

/// The longest time, in leases, for which a request is held while its worker reports stacks.
const PATIENCE: f64 = 0.2;

/// The call stack that sent the request which the proxy is holding, innermost frame first.
pub(super) async fn call_site(
    case: &mut ClientCase,
    operation: Operation,
) -> Result<Vec<Frame>, Stop> {
    if !case.process_of_a().ask_stacks() {
        return Ok(Vec::new());
    }

    // The response to the ping follows the stacks, and ends the wait at once.
    case.process_of_a().ping();
    let end = now() + case.lock.leases(PATIENCE);
    case.observe(end, |case| case.process_of_a().stacks().is_some())
        .await?;

    let stacks = case.process_of_a().stacks().unwrap_or_default();
    let mut frames = sender(stacks, operation.method());
    align_helper(&mut frames, &case.lock.helpers);
    Ok(without_helpers(case, frames))
}

/// Removes the innermost frames that are helpers (see [`find_helpers`]), but never the last frame.
pub(super) fn without_helpers(case: &ClientCase, mut frames: Vec<Frame>) -> Vec<Frame> {
    let helpers = frames
        .iter()
        .take_while(|frame| case.lock.helpers.contains(frame))
        .count();
    frames.drain(..helpers.min(frames.len().saturating_sub(1)));
    frames
}

/// Returns the innermost frames that an acquire and a release share. Such helpers send every
/// request, so they do not identify a call site. Stores the acquire's frames in `sent_from`.
pub(crate) async fn find_helpers(case: &mut ClientCase) -> Result<Vec<Frame>, Stop> {
    if case.lock.endpoints == 0 || !case.process_of_a().ask_stacks() {
        return Ok(Vec::new());
    }

    let key = case.name.clone();
    let mut sites = Vec::new();
    for operation in [Operation::Acquire, Operation::Release] {
        case.proxy().trap_next(StopAt::Request);
        let call = match operation {
            Operation::Acquire => {
                calls::start_acquire(case, A, &key, Terms::USUAL, Duration::ZERO)?
            }
            _ => case.recorder.send(A, &key, Request::Release)?,
        };

        let has_stopped = |case: &ClientCase| {
            trap::is_trapped(case) || case.recorder.calls.answer(call).is_some()
        };
        case.observe(now() + case.lock.lease, has_stopped).await?;
        if trap::is_trapped(case) {
            sites.push(call_site(case, operation).await?);
        }

        case.proxy().set_trap(None);
        case.proxy().resume();
        calls::response(case, call).await?;
        if !case.holds(A) {
            break;
        }
    }

    let [acquire, release] = &mut sites[..] else {
        return Ok(Vec::new());
    };
    align_helper(acquire, release);
    case.seen.sent_from.clone_from(acquire);

    let shared = acquire
        .iter()
        .zip(release)
        .take_while(|(in_acquire, in_release)| in_acquire == in_release);
    Ok(shared.map(|(frame, _)| frame.clone()).collect())
}
