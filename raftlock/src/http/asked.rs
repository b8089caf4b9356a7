//! Provides two conversions for the HTTP handlers. One identifies the caller from a request's
//! bearer token. The other turns an unsuccessful response from a Raft group, such as "not the
//! leader" or "no such session", into an API error.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};

use super::access::Caller;
use super::app::App;
use super::error::{ApiError, Retry};
use super::ids::group_of;
use crate::group::Answer;
use crate::machine::{Refusal, Reply, SessionId};

impl FromRequestParts<Arc<App>> for Caller {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, ApiError> {
        let header = parts.headers.get(header::AUTHORIZATION);
        let policy = app.policy();
        policy
            .access
            .caller(header.and_then(|value| value.to_str().ok()))
    }
}

impl ApiError {
    /// Like [`ApiError::of`], for a session's request on a lock in `group`. Only the group's log
    /// can decide that the session is in the wrong group, because this node's map may be stale and
    /// a grant may have moved with its bucket.
    pub(super) fn of_lock(answer: &Answer, app: &App, group: u32, session: SessionId) -> Self {
        match answer {
            Answer::Reply(Reply::Refused(Refusal::SessionUnknown | Refusal::Guest))
                if group_of(session) != group =>
            {
                let mut error = Self::refused(Refusal::Guest);
                error.map = app.map().ok().map(|map| map.version);
                error
            }
            other => Self::of(other, app),
        }
    }

    /// Converts an unsuccessful response into an error.
    pub(crate) fn of(answer: &Answer, app: &App) -> Self {
        match answer {
            Answer::Reply(Reply::Refused(refusal)) => Self::refused(*refusal),
            Answer::NoSession | Answer::WaitEnded { expired: true } => Self::no_session(),
            Answer::WaitEnded { expired: false } => Self::wait_timeout(),
            Answer::NotLeader { leader } => Self::not_leader(app.address(*leader)),
            Answer::Overloaded => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "overloaded",
                "too many requests are waiting on this node",
            )
            .later(100),
            Answer::Stopped => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "stopping",
                "this node is stopping",
            )
            .advise(Retry::OtherNode),
            Answer::Unknown(why) => Self::unknown(why),
            other => Self::unknown(&format!("unexpected answer {other:?}")),
        }
    }
}
