//! The error responses of the HTTP API. Each has a stable code, and says whether and how to retry.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::shown::ShownHolder;
use crate::group::Group;
use crate::machine::Refusal;

/// The maximum characters in a message, which may quote the request.
const QUOTE_LIMIT: usize = 300;

/// What a client may do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Retry {
    /// Do not retry, because the request is invalid or was permanently rejected.
    No,
    /// Retry after a delay.
    Later,
    /// Retry at the node named in `leader`.
    OtherNode,
    /// Open a new session first; all locks of the old one are gone.
    NewSession,
    /// Retry with the same request id. The outcome is unknown, and the id makes the retry safe.
    SameRequest,
}

/// One error, as JSON under `error`.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct ApiError {
    #[serde(skip)]
    status: StatusCode,
    /// Whether the error has been counted in the metrics.
    #[serde(skip)]
    pub(super) counted: bool,
    /// A stable code for programs.
    pub code: &'static str,
    /// A human-readable description.
    pub message: Box<str>,
    /// `none` if the request provably had no effect, or `unknown` if it may have had one or still
    /// may.
    pub effect: &'static str,
    /// Whether and how to retry.
    pub retry: Retry,
    /// Suggested pause before a retry.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry_after_ms: Option<u32>,
    /// Base URL of the node that leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<Box<str>>,
    /// The current epoch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub epoch: Option<u64>,
    /// The version of the bucket map, if the map caused the rejection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub map: Option<u64>,
    /// Who holds the lock, if that is why the acquire failed.
    #[serde(flatten)]
    pub taken: Option<Box<Taken>>,
}

/// The state of a lock when an acquire of it failed, for diagnosis.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Taken {
    /// Its first holder.
    #[serde(skip_serializing_if = "Option::is_none")]
    holder: Option<ShownHolder>,
    /// The number of waiters that would be served before a new one.
    ahead: usize,
}

fn cut(mut message: String) -> Box<str> {
    if let Some((cut, _)) = message.char_indices().nth(QUOTE_LIMIT) {
        message.truncate(cut);
        message.push('…');
    }
    message.into_boxed_str()
}

impl ApiError {
    /// Creates an error that had no effect and should not be retried. A long message is truncated.
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        ApiError {
            status,
            counted: false,
            code,
            message: cut(message.into()),
            effect: "none",
            retry: Retry::No,
            retry_after_ms: None,
            leader: None,
            epoch: None,
            map: None,
            taken: None,
        }
    }

    /// Adds the lock's holder and its number of waiters, if the acquire failed because the lock was
    /// taken.
    pub(super) fn with_holder(mut self, group: &Group, name: &str) -> Self {
        if !matches!(
            self.code,
            "busy" | "delayed" | "queue_full" | "wait_timeout"
        ) {
            return self;
        }
        let machine = group.shared.machine();
        // It may be free by now.
        let Some(lock) = machine.lock(name) else {
            return self;
        };
        let ahead = lock.queue.len();
        let first = lock.holders.first();
        let holder = first.map(|first| ShownHolder::of(&machine, first));
        if let Some(shown) = &holder {
            let owner = shown.owner.as_ref();
            let owner = owner.map_or_else(String::new, |owner| format!(" (owner {owner:?})"));
            let (client, for_ms) = (&shown.client, shown.held_for_ms);
            let others = match lock.holders.len() - 1 {
                0 => String::new(),
                more => format!(" and {more} more"),
            };
            let said = format!(
                "{}: held by {client:?}{owner}{others} for {for_ms} ms; {ahead} waiting",
                self.message
            );
            self.message = cut(said);
        }
        self.taken = Some(Box::new(Taken { holder, ahead }));
        self
    }

    pub(super) fn later(mut self, ms: u64) -> Self {
        self.retry = Retry::Later;
        self.retry_after_ms = Some(u32::try_from(ms).unwrap_or(u32::MAX));
        self
    }

    pub(super) fn advise(mut self, retry: Retry) -> Self {
        self.retry = retry;
        self
    }

    /// The request is malformed.
    pub(crate) fn bad_request(message: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, "bad_request", message)
    }

    /// The cluster is new, and nobody has made its bucket map yet.
    pub(crate) fn no_map() -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "no_map",
            "this node has not loaded the bucket map yet",
        )
        .later(50)
    }

    /// The session belongs to a different group than the lock.
    fn wrong_group() -> Self {
        let message =
            "the lock and the session belong to different groups; open a session for this lock";
        Self::new(StatusCode::CONFLICT, "wrong_group", message).advise(Retry::NewSession)
    }

    /// The lock's bucket is moving between two groups.
    pub(super) fn moving() -> Self {
        let message = "the lock is moving to another group; retry the request";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "moving", message).later(20)
    }

    /// The cluster, or one of its replicas, is not upgraded yet.
    pub(super) fn old_format(message: String) -> Self {
        Self::new(StatusCode::CONFLICT, "old_format", message)
    }

    /// This replica has stopped.
    pub(crate) fn stopped(why: &dyn std::fmt::Display) -> Self {
        Self::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "stopping",
            format!("this replica has stopped: {why}"),
        )
        .advise(Retry::OtherNode)
    }

    /// A request was not received completely in time.
    pub(super) fn late() -> Self {
        let message = "the complete request did not arrive in time; it had no effect";
        Self::new(StatusCode::REQUEST_TIMEOUT, "request_timeout", message).later(0)
    }

    /// The HTTP status of the response.
    pub(super) fn status(&self) -> StatusCode {
        self.status
    }

    /// The session is unknown.
    pub(crate) fn no_session() -> Self {
        Self::new(
            StatusCode::NOT_FOUND,
            "session_unknown",
            "the session was closed, has expired or never existed",
        )
        .advise(Retry::NewSession)
    }

    /// The wait's deadline passed.
    pub(crate) fn wait_timeout() -> Self {
        Self::new(
            StatusCode::CONFLICT,
            "wait_timeout",
            "the lock was not free within wait_ms",
        )
        .later(0)
    }

    pub(super) fn unknown(why: &str) -> Self {
        let mut error = Self::new(StatusCode::SERVICE_UNAVAILABLE, "unknown_outcome", why)
            .advise(Retry::SameRequest);
        error.effect = "unknown";
        error
    }

    pub(super) fn not_leader(leader: Option<String>) -> Self {
        match leader {
            Some(_) => ApiError {
                leader: leader.map(String::into_boxed_str),
                ..Self::new(
                    StatusCode::TEMPORARY_REDIRECT,
                    "not_leader",
                    "another node leads this group",
                )
                .advise(Retry::OtherNode)
            },
            None => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "no_leader",
                "no leader is known now",
            )
            .later(50),
        }
    }

    pub(super) fn refused(refusal: Refusal) -> Self {
        let conflict = |code, message: &str| Self::new(StatusCode::CONFLICT, code, message);
        match refusal {
            Refusal::SessionUnknown => Self::no_session(),
            Refusal::Moving => Self::moving(),
            Refusal::Guest => Self::wrong_group(),
            Refusal::SessionTaken => conflict(
                "session_taken",
                "the generated session id is already in use; retry the request",
            )
            .later(0),
            Refusal::StaleEpoch { current } => ApiError {
                epoch: Some(current),
                ..conflict(
                    "stale_epoch",
                    "the leader changed; send a keepalive and use its epoch",
                )
                .later(0)
            },
            Refusal::TooManySessions => Self::new(
                StatusCode::TOO_MANY_REQUESTS,
                "too_many_sessions",
                "the namespace has reached its session limit in this group",
            )
            .later(1000),
            Refusal::Busy => conflict("busy", "the lock is held or awaited by others").later(100),
            Refusal::QueueFull => Self::new(
                StatusCode::TOO_MANY_REQUESTS,
                "queue_full",
                "too many clients are waiting for this lock",
            )
            .later(1000),
            Refusal::Delayed => conflict(
                "delayed",
                "the lock is unavailable during the lock-delay that follows its holder's \
                     failure",
            )
            .later(500),
            Refusal::NotHeld => conflict(
                "not_held",
                "this session does not hold the lock under that token",
            ),
            Refusal::OtherNamespace => conflict(
                "other_namespace",
                "the lock and the session belong to different namespaces; open a session for this \
                 lock",
            ),
            Refusal::RequestReused => conflict(
                "request_reused",
                "this session used the request id for another operation",
            ),
            Refusal::Withdrawn => conflict("withdrawn", "this session withdrew the acquire"),
            Refusal::Broken => conflict(
                "broken",
                "an administrator revoked the grant of this acquire; retry with a new request_id",
            ),
            // Clients should not see this, because a node only proposes changes to its own map.
            Refusal::StaleMap { current } => ApiError {
                map: Some(current),
                ..conflict(
                    "stale_map",
                    "the version of the bucket map does not match the request",
                )
            },
            Refusal::ModeMismatch => conflict(
                "mode_mismatch",
                "a semaphore of another size is in use under this name",
            ),
        }
    }

    /// The error as the JSON body of a response.
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::json!({ "error": self })
    }
}

/// The code of a refusal that is not in the metrics yet.
#[derive(Clone, Copy)]
pub(super) struct Uncounted(pub &'static str);

/// The base URL of the node to which a client is redirected.
#[derive(Clone)]
pub(super) struct Leader(pub Box<str>);

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.status, axum::Json(self.json())).into_response();
        if let Some(ms) = self.retry_after_ms
            && let Ok(value) = ms.div_ceil(1000).to_string().parse()
        {
            response.headers_mut().insert(header::RETRY_AFTER, value);
        }
        if !self.counted {
            response.extensions_mut().insert(Uncounted(self.code));
        }
        if let Some(leader) = self.leader {
            response.extensions_mut().insert(Leader(leader));
        }
        response
    }
}
