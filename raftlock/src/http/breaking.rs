//! `POST /v1/admin/break`: an administrator revokes a lock or ends a client's session.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, header};
use serde::Deserialize;
use serde_json::{Value, json};

use super::access::badge;
use super::ids::parse_session;
use super::names::{check_label, check_name};
use super::sessions::parse;
use super::{ApiError, App, Caller};
use crate::group::{Answer, Cmd};
use crate::machine::{Break, Name, Op, Reply};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    lock: Option<String>,
    /// If set, only the grant with this token is revoked.
    token: Option<u64>,
    session: Option<String>,
    /// The administrator's own name for themselves.
    #[serde(default)]
    by: String,
}

/// Revokes a lock or ends a session. The holders' streams are notified, and the event records the
/// administrator's name and token fingerprint.
pub(super) async fn break_it(
    State(app): State<Arc<App>>,
    caller: Caller,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    caller.may_tend()?;
    let ask: Body = parse(&body)?;
    check_label("by", &ask.by)?;
    let shown = headers.get(header::AUTHORIZATION);
    let by = badge(&ask.by, shown.and_then(|value| value.to_str().ok()));
    let (what, group, op) = match (ask.lock, ask.session) {
        (Some(name), None) => {
            check_name(&name)?;
            let op = Op::BreakLock(Break {
                name: Name::from(name.as_str()),
                token: ask.token,
                by: Arc::from(by.as_str()),
            });
            let group = app.group_of_name(&name)?;
            (format!("lock {name:?}"), group, op)
        }
        (None, Some(id)) if ask.token.is_none() => {
            let session = parse_session(&id)?;
            let by = Arc::from(by.as_str());
            let group = app.group_of_session(session)?;
            let what = format!("session {id}");
            (what, group, Op::BreakSession { session, by })
        }
        _ => {
            let message = "specify what to break: {\"lock\":\"name\"}, optionally with the \"token\" of one \
                 grant, or {\"session\":\"…\"}";
            return Err(ApiError::bad_request(message));
        }
    };
    match group.call(|to| Cmd::Propose { op, to }).await {
        Answer::Reply(Reply::Broken { grants } | Reply::Ended { released: grants }) => {
            tracing::warn!(%what, grants, by, "broken by an administrator");
            Ok(Json(json!({ "broken": grants })))
        }
        other => Err(ApiError::of(&other, &app)),
    }
}
