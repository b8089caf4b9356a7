//! Implements the actions in which the proxy holds back, delivers or drops the traffic of A, the
//! client under test. The proxy's own record is the evidence that a request or a response was held
//! back, delivered or dropped.
//!
//! That record is the *capture*, a list of *exchanges*, each a request with its response. A *trap*
//! tells the proxy at which request or response to stop. [`hold`] waits for that stop, and a later
//! action decides what happens to the held traffic, such as [`deliver`], [`discard`] or [`refuse`].
//!
//! `case.doubt(round, why)` has the case retried in that round, such as with a longer lease. If the
//! attempt is in that round already, it only adds a note.

use std::ops::Range;
use std::time::{Duration, Instant};

use fencepost_proxy::{Exchange, Proxy, Refused, StopAt};
use fencepost_reports::suite::ProofKind;

use super::case::{ClientCase, Held};
use super::noise::NOTABLE_DELAYS_PER_LEASE;
use super::{call_site, calls, faults, leases, releases, trap};
use crate::lock::Actor::{A, B};
use crate::lock::{Errors, Operation, Passage, Reach, SLACK, Trap};
use crate::workers::now;
use crate::workers::proof::{Proved, Round, Stop};

/// A delay of less than the lease divided by this is assumed to be within any library's timeout.
const BRIEF_DELAYS_PER_LEASE: u32 = 10;

/// A copy of the exchange with this index in the capture of client A's proxy.
fn captured(case: &ClientCase, position: usize) -> Exchange {
    case.proxy().capture().exchanges[position].clone()
}

/// The request at which the proxy has stopped. It is an error if there is none.
fn held_request(case: &ClientCase) -> Result<Held, Stop> {
    case.traffic
        .held
        .ok_or_else(|| Stop::Missing("no request is held".into()))
}

/// The deadline for the proxy to act, or for a server to respond if it need not wait for a
/// lock.
fn soon(case: &ClientCase) -> Instant {
    now() + case.lock.timeout() + SLACK
}

/// Waits until the proxy has stopped at `trap`, and then holds back all of client A's traffic.
pub(super) async fn hold(case: &mut ClientCase, trap: &Trap) -> Result<Proved, Stop> {
    let trapped = trapped(case, trap).await;
    case.proxy().set_trap(None);
    let exchange = trapped?;
    let stop_at = trap.stop_at;

    case.traffic.held = Some(Held {
        exchange,
        stop_at,
        since: now(),
        must_be_brief: true,
    });
    let renewals = case.recorder.grants.renewals;
    if let Some(running) = &mut case.running {
        running.earlier_renewals = renewals;
    }

    if let Some(name) = trap.fault {
        faults::begin_proxy_fault(case, name);
    }
    let evidence = match stop_at {
        StopAt::Request => require_held(case, exchange),
        StopAt::Response => await_response(case, exchange).await,
    };
    let evidence = case.recorder.confirm_fault(case.traffic.fault, evidence)?;

    case.proxy().hold();
    case.seen.sent_from = call_site::call_site(case, trap::running(case)?.operation).await?;
    Ok(evidence)
}

/// Waits until the proxy has stopped a request at `trap`, and returns its index in the capture.
async fn trapped(case: &mut ClientCase, trap: &Trap) -> Result<usize, Stop> {
    let call = trap::running(case)?.call;
    let has_ended = |case: &ClientCase| match call {
        Some(call) => trap::end_of(case, call, case.lock.lease).is_some(),
        None => !case.holds(A),
    };
    let end = match call {
        Some(call) => calls::deadline(case, call),
        // A renewal has no call. It must come within a lease, and half a lease is the margin.
        None => now() + case.lock.leases(1.5),
    };

    case.observe(end, |case| trap::is_trapped(case) || has_ended(case))
        .await?;
    if trap::running(case)?.operation == Operation::Release {
        // A release may go on in the background.
        case.observe(now() + case.lock.lease / 2, trap::is_trapped)
            .await?;
    }

    let request = Trap {
        stop_at: StopAt::Request,
        ..trap.clone()
    };
    // If the call ended, or the renewal kept the lock, the client did not need this request.
    let took_other_path = match call {
        Some(_) => has_ended(case),
        None => case.holds(A),
    };
    match case.proxy().capture().trapped {
        Some(position) => Ok(position),
        None if took_other_path => Err(Stop::OtherPath(format!(
            "A does not send {request} on this path"
        ))),
        None => Err(Stop::Missing(format!("A did not send {request}"))),
    }
}

/// Requires that the proxy has not forwarded the request, and returns the text of that evidence.
fn require_held(case: &ClientCase, exchange: usize) -> Result<String, Stop> {
    let exchange = captured(case, exchange);
    let request = exchange
        .request
        .map(|request| request.text)
        .unwrap_or_default();
    match exchange.forwarded {
        None => Ok(format!("the proxy has not forwarded {request}")),
        Some(_) => Err(Stop::Missing("the proxy failed to hold the request".into())),
    }
}

/// Waits for the server's response to a request. If the request waits for B's lock, B releases
/// it first.
async fn await_response(case: &mut ClientCase, exchange: usize) -> Result<String, Stop> {
    let has_responded = |case: &ClientCase| captured(case, exchange).responded.is_some();
    if case.holds(B) {
        let end = now() + case.lock.silence();
        if !case.observe(end, has_responded).await? {
            releases::release(case, B, &case.name.clone()).await?;
        }
    }

    // A slow response is recorded as a fault of its own, unless a fault is active already, because
    // A's other responses are held meanwhile.
    let end = now() + case.lock.silence();
    let is_slow = !case.observe(end, has_responded).await?;
    let is_own_fault = is_slow && case.traffic.fault.is_none();
    if is_own_fault {
        faults::begin_proxy_fault(case, "hold");
    }

    if !case.observe(now() + case.lock.lease, has_responded).await? {
        let why = "the server does not respond to this request";
        return Err(Stop::OtherPath(why.into()));
    }

    if is_own_fault {
        let fault = case.traffic.fault.take();
        case.recorder.confirm_fault(fault, Ok(String::new()))?;
        case.recorder.heal_fault(fault, || {});
    }

    match captured(case, exchange).delivered {
        None => Ok("the server has responded, and the proxy has the response".into()),
        Some(_) => Err(Stop::Missing(
            "the proxy failed to hold the response".into(),
        )),
    }
}

/// Lets the given part of client A's traffic pass, and holds back the rest.
pub(super) async fn admit(case: &mut ClientCase, passage: Passage) -> Result<Proved, Stop> {
    let held = held_request(case)?;
    case.traffic.held = Some(Held {
        must_be_brief: false,
        ..held
    });
    case.recorder.last_wake_event = now();

    let proxy = case.proxy();
    match passage {
        Passage::OtherConnections => proxy.hold_only(held.exchange),
        Passage::OtherConnectionsAfterReset => {
            proxy.hold_only(held.exchange);
            proxy.cut_client();
        }
        Passage::AllButResponse => proxy.hold_only_response(held.exchange),
        Passage::Responses => proxy.hold_requests(),
        Passage::Slowly(delay) => proxy.slow_down(delay),
    }

    let text = "the proxy has changed what it holds";
    Ok(Proved(ProofKind::State, text.into()))
}

/// Waits until client A stops waiting for the held response, which shows when its call returns
/// or it reuses the connection.
pub(super) async fn await_timeout(case: &mut ClientCase, time: Duration) -> Result<Proved, Stop> {
    let held = held_request(case)?;
    let connection = captured(case, held.exchange).connection;
    // The rest of a pipeline comes at once.
    let after = held.since + case.lock.silence();
    let has_given_up = |case: &ClientCase| {
        let capture = case.proxy().capture();
        let mut later = capture.exchanges[held.exchange..].iter();
        later.any(|exchange| {
            exchange.connection == connection && exchange.request.is_some() && exchange.seen > after
        }) || case.recorder.calls.open_of(A).is_none()
    };

    if case.observe(held.since + time, has_given_up).await? {
        Ok(Proved(ProofKind::Response, "A went on without it".into()))
    } else {
        Ok(Proved(ProofKind::Time, "A still waits for it".into()))
    }
}

/// Ends the proxy's fault by calling `undo`, and records the operation's requests from here on.
fn end_proxy_fault(case: &mut ClientCase, undo: impl FnOnce(&Proxy)) {
    trap::arm(case);
    let next_exchange = case.proxy().capture().exchanges.len();
    if let Some(running) = &mut case.running {
        running.first_exchange = next_exchange;
    }

    case.traffic.held = None;
    let fault = case.traffic.fault.take();
    let process = case.process_of_a().clone();
    case.recorder.heal_fault(fault, || undo(process.proxy()));
}

/// Ignores client A's requests so far. After a reset, only new ones show that it waits again.
fn forget_requests(case: &mut ClientCase) {
    if let Some(call) = case.recorder.calls.open_of(A) {
        let next_exchange = case.proxy().capture().exchanges.len();
        case.recorder.calls[call].first_exchange = next_exchange;
    }
}

/// Delivers the traffic that the proxy has held back, and waits until it has passed.
pub(super) async fn deliver(case: &mut ClientCase) -> Result<Proved, Stop> {
    let held = held_request(case)?;
    let timeout = case.lock.timeout();
    let delay = now() - held.since;
    let pending = held.exchange..case.proxy().capture().exchanges.len();
    end_proxy_fault(case, Proxy::resume);

    // A call that has timed out never acts on the late message, so such a delay tests nothing. The
    // attempt lacks its evidence if a delay past the lease could have fitted well within the
    // timeout.
    let is_too_late = held.must_be_brief && delay >= timeout;
    let can_be_brief = leases::longest_lease(case) < timeout * 4 / 5;
    let why = "the delay outlasted A's timeout";
    if is_too_late && can_be_brief {
        return Err(Stop::Missing(why.into()));
    }
    // Otherwise a release is retried on a quiet machine, because load inflates the measured lease.
    if is_too_late && trap::running(case)?.operation == Operation::Release {
        case.doubt(Round::Quiet, why)?;
    }

    // A library's own timeout is often a fraction of the lease. If that timeout has ended the
    // call, the library never sees a grant after the cancellation.
    let brief_until = held.since + case.lock.lease / BRIEF_DELAYS_PER_LEASE;
    let last_call = case.recorder.calls.last_of(A);
    let record = last_call.map(|call| &case.recorder.calls[call]);
    let cancelled = record.filter(|record| record.is_cancelled);
    let result = cancelled.and_then(|record| record.result.as_ref());
    if result.is_some_and(|(ended, _)| *ended > brief_until) {
        let why = "A's cancelled acquire may have timed out";
        case.doubt(Round::LongerLease, why)?;
    }

    let delay = delay.as_secs_f64();
    if held.stop_at == StopAt::Response {
        let has_passed = |case: &ClientCase| captured(case, held.exchange).delivered.is_some();
        let has_given_up = |case: &ClientCase| case.recorder.calls.open_of(A).is_none();
        let end = now() + case.lock.silence();
        case.observe(end, |case| has_passed(case) || has_given_up(case))
            .await?;
        let text = format!("the proxy let the response go after {delay:.2} s");
        return Ok(Proved(ProofKind::Heal, text));
    }

    let forwarded = |case: &ClientCase| captured(case, held.exchange).forwarded;
    case.wait(soon(case), "the request is forwarded", forwarded)
        .await?;
    let response = late_response(case, pending).await?;
    let text = format!("the server got the request after {delay:.2} s, and {response}");
    Ok(Proved(ProofKind::Heal, text))
}

/// Waits briefly for the server to handle the delayed requests, and describes what happened to
/// the first. That one must get a response, unless it is part of an acquire, which may block.
async fn late_response(case: &mut ClientCase, late: Range<usize>) -> Result<String, Stop> {
    // If a paused client resumes before its response has reached it, its overdue call times out,
    // and it never acts on that response.
    let are_done = |case: &ClientCase| {
        let is_awaited = case.recorder.calls.open_of(A).is_some();
        let capture = case.proxy().capture();
        let mut late = capture.exchanges[late.clone()].iter();
        late.all(|exchange| {
            let is_on_its_way = exchange.responded.is_some() && exchange.delivered.is_none();
            capture.is_done(exchange) && !(is_awaited && is_on_its_way)
        })
    };
    let may_wait = trap::running(case)?.operation.acquires();
    case.observe(now() + case.lock.silence(), are_done).await?;

    let is_done = |case: &ClientCase| {
        let capture = case.proxy().capture();
        capture.is_done(&capture.exchanges[late.start])
    };
    if !may_wait && !case.observe(soon(case), is_done).await? {
        let why = "the server does not respond to this request";
        return Err(Stop::OtherPath(why.into()));
    }

    Ok(match captured(case, late.start).response {
        Some(response) => format!("responded with {response}"),
        None if is_done(case) => "its connection was closed".into(),
        None => "has not responded yet".into(),
    })
}

/// Discards the traffic that the proxy has held back, and resets client A's connections.
pub(super) async fn discard(case: &mut ClientCase) -> Result<Proved, Stop> {
    let held = held_request(case)?;
    let accepted = case.proxy().capture().accepted;

    end_proxy_fault(case, |proxy| proxy.reset(Vec::new()));
    forget_requests(case);
    let first_server = 0;
    await_reset(case, accepted, first_server).await?;

    let exchange = captured(case, held.exchange);
    let text = match (exchange.forwarded, exchange.delivered) {
        (None, _) => "the connections are closed, and the request never reached the server",
        (_, None) => "the connections are closed, and the response never reached A",
        _ => "the connections are closed",
    };
    Ok(Proved(ProofKind::Heal, text.into()))
}

/// Waits until client A's first `accepted` connections are closed, ignoring those to endpoints
/// with an index below `first_server`.
async fn await_reset(
    case: &mut ClientCase,
    accepted: u64,
    first_server: usize,
) -> Result<(), Stop> {
    let servers = first_server..case.lock.endpoints;
    let are_closed = |case: &ClientCase| {
        let capture = case.proxy().capture();
        let mut earlier = capture.open.range(..accepted);
        (!earlier.any(|(_, server)| servers.contains(server))).then_some(())
    };
    case.wait(soon(case), "A's connections are closed", are_closed)
        .await
}

/// Requires that the proxy has not held a library's own renewal for long. A late error would
/// excuse a library that never tries again.
fn require_time_to_retry(case: &mut ClientCase) -> Result<(), Stop> {
    let is_renewal = trap::running(case)?.operation == Operation::Renew;
    let is_late = now() - held_request(case)?.since > case.lock.lease / NOTABLE_DELAYS_PER_LEASE;
    if is_renewal && case.lock.facts.self_renewing && is_late {
        let why = "the error reply left A too little time to renew again";
        return case.doubt(Round::Quiet, why);
    }
    Ok(())
}

/// Whether the proxy has held back client A's release for about a whole lease.
pub(super) fn holds_release_past_lease(case: &ClientCase) -> bool {
    let running = case.running.as_ref();
    let is_release = running.is_some_and(|running| running.operation == Operation::Release);
    let is_long = |held: Held| now() - held.since > case.lock.leases(0.9);
    case.lock.facts.lease && is_release && case.traffic.held.is_some_and(is_long)
}

/// Gives the held request an error reply, and those later ones that `errors` includes.
pub(super) async fn refuse(case: &mut ClientCase, errors: Errors) -> Result<Proved, Stop> {
    let exchange = held_request(case)?.exchange;
    let refused = match errors {
        Errors::Once => Refused::One(exchange),
        Errors::OfKind => Refused::Alike(exchange),
        Errors::OfWrites => Refused::Writes,
        Errors::OfAll => Refused::All,
    };
    if errors == Errors::Once {
        require_time_to_retry(case)?;
        end_proxy_fault(case, |proxy| proxy.refuse(refused));
    } else {
        case.traffic.held = None;
        case.proxy().refuse(refused);
    }

    let forwarded = |case: &ClientCase| captured(case, exchange).forwarded;
    case.wait(soon(case), "the request goes on", forwarded)
        .await?;
    let has_reply = |case: &ClientCase| captured(case, exchange).response.is_some();
    case.observe(soon(case), has_reply).await?;

    if !captured(case, exchange).is_refused {
        let why = "the request arrives in pieces, so the proxy cannot refuse it";
        return Err(Stop::OtherPath(why.into()));
    }

    let why = "A abandons the request before the error reply can arrive";
    let response = captured(case, exchange).response;
    let response = response.ok_or_else(|| Stop::OtherPath(why.into()))?;
    Ok(Proved(ProofKind::Heal, format!("A got {response}")))
}

/// Gives the held request an error reply, or a reset if its protocol has none. A held response is
/// lost in a reset.
pub(super) async fn fail(case: &mut ClientCase) -> Result<Proved, Stop> {
    let held = held_request(case)?;
    let request = captured(case, held.exchange).request;
    let has_reply = held.stop_at == StopAt::Request
        && request.is_some_and(|request| request.error_reply.is_some());

    let (fault, evidence) = match held.stop_at {
        StopAt::Request if has_reply => ("error-reply", require_held(case, held.exchange)),
        StopAt::Request => ("drop-request", require_held(case, held.exchange)),
        StopAt::Response => ("drop-response", await_response(case, held.exchange).await),
    };
    faults::begin_proxy_fault(case, fault);
    case.recorder.confirm_fault(case.traffic.fault, evidence)?;

    let Proved(_, text) = if has_reply {
        refuse(case, Errors::Once).await?
    } else {
        discard(case).await?
    };
    Ok(Proved(ProofKind::Fault, text))
}

/// Cancels client A's acquire, and waits until its worker has read the cancellation.
pub(super) async fn cancel(case: &mut ClientCase) -> Result<Proved, Stop> {
    let Some(call) = case.recorder.calls.open_of(A) else {
        let why = "A's acquire returns without waiting for the server's response";
        return Err(Stop::OtherPath(why.into()));
    };

    case.cancel(call);
    calls::synchronise(case, A, now()).await?;
    let text = "A's worker has read the cancellation";
    Ok(Proved(ProofKind::Response, text.into()))
}

/// Closes client A's connections to the servers that it must not reach, and refuses new ones.
pub(super) async fn disconnect(case: &mut ClientCase, reach: Reach) -> Result<Proved, Stop> {
    let servers = case.lock.endpoints;
    let reachable = match reach {
        Reach::Nothing => 0,
        Reach::Minority => (servers - 1) / 2,
        Reach::Majority => servers / 2 + 1,
    };
    faults::begin_proxy_fault(case, reach.name());
    case.traffic.held = None;

    let proxy = case.proxy();
    let accepted = proxy.capture().accepted;
    match reach {
        // This includes servers that are no endpoints, such as Sentinel's primary.
        Reach::Nothing => proxy.reset((0..proxy.addresses().len().max(servers)).collect()),
        _ => proxy.disconnect((reachable..servers).collect()),
    }

    let closed = await_reset(case, accepted, reachable).await;
    let text = format!(
        "A has no connection to {} of {servers} servers",
        servers - reachable
    );
    case.recorder
        .confirm_fault(case.traffic.fault, closed.map(|()| text))
}

/// Lets all of client A's traffic pass again.
pub(super) fn restore_traffic(case: &mut ClientCase) -> Proved {
    end_proxy_fault(case, Proxy::resume);
    forget_requests(case);

    let text = "the proxy holds and refuses nothing";
    Proved(ProofKind::Heal, text.into())
}
