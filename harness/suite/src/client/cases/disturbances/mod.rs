//! The disturbances: faults that hit one request of the client under test, such as a delay or a
//! reset. See EXTENDING.md.

mod api;
mod cancel;
mod delay;
mod error_reply;
mod interleave;
mod interleave_cycle;
mod kill;
mod late_request;
mod no_response;
mod outage;
mod pause;
mod reset;
mod retry;
mod silent_connection;
mod slow_handshake;
mod slow_response;
mod slow_servers;

use fencepost_proxy::StopAt::{Request, Response};

pub(super) use self::api::{Disturbance, Position};
use crate::lock::Errors;

/// Every disturbance, ordered from the easiest to understand to the hardest.
pub(super) const ALL: &[&dyn Disturbance] = &[
    &interleave::Interleave,
    &interleave_cycle::InterleaveCycle,
    &cancel::Cancel,
    &kill::Kill(Request),
    &kill::Kill(Response),
    &delay::Delay(Request),
    &delay::Delay(Response),
    &pause::PausePastLease,
    &reset::Reset(Request),
    &reset::Reset(Response),
    &outage::Outage,
    &no_response::NoResponse,
    &silent_connection::SilentConnection(Request),
    &silent_connection::SilentConnection(Response),
    &error_reply::ErrorReply(Errors::Once),
    &error_reply::ErrorReply(Errors::OfAll),
    &error_reply::ErrorReply(Errors::OfKind),
    &error_reply::ErrorReply(Errors::OfWrites),
    &slow_response::SlowResponse,
    &slow_servers::SlowServers,
    &late_request::LateRequest,
    &retry::Retry(Request),
    &retry::Retry(Response),
    &slow_handshake::SlowHandshake,
];
