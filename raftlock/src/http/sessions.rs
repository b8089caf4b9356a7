//! The endpoints that open, keep alive, show and close sessions.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::ids::{parse_session, session_text};
use super::names::{check_label, check_name, check_namespace};
use super::{ApiError, App, Caller};
use crate::group::{Answer, Cmd, Group};
use crate::machine::{DEFAULT_NAMESPACE, Name, Op, Reply, SessionId, namespace_of};

#[derive(Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Open {
    ttl_ms: Option<u64>,
    client: String,
    /// A lock that the session will be used for, which selects the namespace and the group.
    lock: Option<String>,
    namespace: Option<String>,
    group: Option<u32>,
}

/// Parses a body; an empty one is `{}`.
pub(super) fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    let body = if body.is_empty() { b"{}" } else { body };
    // serde would also accept an array, and take its elements as the fields in order.
    if !body.trim_ascii_start().starts_with(b"{") {
        return Err(ApiError::bad_request("body: it must be a JSON object"));
    }
    serde_json::from_slice(body).map_err(|error| ApiError::bad_request(format!("body: {error}")))
}

/// The body of a request that takes no fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Nothing {}

/// Rejects a body that has any fields.
pub(super) fn says_nothing(body: &[u8]) -> Result<(), ApiError> {
    parse::<Nothing>(body).map(drop)
}

/// `POST /v1/sessions`
pub(super) async fn open(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    let ask: Open = parse(&body)?;
    let wanted = Wanted {
        ttl_ms: ask.ttl_ms,
        client: &ask.client,
        lock: ask.lock.as_deref(),
        namespace: ask.namespace.as_deref(),
        group: ask.group,
    };
    let namespace = wanted.namespace().to_owned();
    let opened = async {
        let (group, _, op) = open_op(&app, &caller, &wanted)?;
        match group.call(|to| Cmd::Propose { op, to }).await {
            Answer::Reply(Reply::Opened { session }) => Ok(Json(opened_json(&app, group, session))),
            other => Err(ApiError::of(&other, &app)),
        }
    };
    opened
        .await
        .map_err(|error| app.refused(Some(&namespace), error))
}

/// The most locks that a response lists. A session may hold any number.
const LOCKS_SHOWN: usize = 100;

/// The parameters of a new session.
pub(super) struct Wanted<'a> {
    pub ttl_ms: Option<u64>,
    pub client: &'a str,
    pub lock: Option<&'a str>,
    pub namespace: Option<&'a str>,
    pub group: Option<u32>,
}

impl Wanted<'_> {
    /// The session's namespace, assuming that `lock` and `namespace` agree.
    pub(super) fn namespace(&self) -> &str {
        let of_lock = self.lock.map(namespace_of);
        self.namespace.or(of_lock).unwrap_or(DEFAULT_NAMESPACE)
    }
}

/// Validates a request to open a session. Returns its group, a new session id and the operation.
pub(super) fn open_op<'a>(
    app: &'a App,
    caller: &Caller,
    wanted: &Wanted<'_>,
) -> Result<(&'a Group, SessionId, Op), ApiError> {
    let client = wanted.client;
    let namespace = match (wanted.lock, wanted.namespace) {
        (Some(lock), None) => namespace_of(lock),
        (None, Some(named)) => {
            check_namespace(named)?;
            named
        }
        (None, None) => DEFAULT_NAMESPACE,
        (Some(lock), Some(named)) if namespace_of(lock) == named => named,
        (Some(_), Some(_)) => {
            return Err(ApiError::bad_request(
                "the lock belongs to another namespace",
            ));
        }
    };
    caller.may_use(namespace)?;
    let policy = app.policy();
    let limits = policy.spaces.limits(namespace)?;
    policy.spaces.count(namespace)?;
    let group = match wanted.lock {
        Some(lock) => {
            check_name(lock)?;
            let group = app.group_of_name(lock)?;
            if wanted.group.is_some_and(|wanted| wanted != group.id) {
                let id = group.id;
                return Err(ApiError::bad_request(format!(
                    "the lock belongs to group {id}, not to the requested group"
                )));
            }
            group
        }
        None => app.group(wanted.group.unwrap_or(0))?,
    };
    check_label("client", client)?;
    let session: SessionId = (u64::from(group.id) << 56) | (crate::chance::random() >> 8);
    let op = Op::Open {
        session,
        ttl_ms: limits.grant_ttl(wanted.ttl_ms),
        label: Arc::from(client),
        namespace: Name::from(namespace),
        max_sessions: limits.max_sessions,
    };
    Ok((group, session, op))
}

/// The response for a newly opened session.
pub(super) fn opened_json(app: &App, group: &Group, session: SessionId) -> Value {
    let machine = group.shared.machine();
    json!({
        "session": session_text(session),
        "ttl_ms": machine.session(session).map_or(0, |session| session.ttl_ms),
        "epoch": machine.epoch(),
        "group": group.id,
        "groups": app.groups.len(),
        "map": app.map().map_or(0, |map| map.version),
    })
}

/// `POST /v1/sessions/{id}:keepalive`
pub(super) async fn act(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(rest): Path<String>,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    says_nothing(&body)?;
    let Some((id, "keepalive")) = rest.rsplit_once(':') else {
        return Err(ApiError::bad_request(
            "the path must be /v1/sessions/{id}:keepalive",
        ));
    };
    let session = parse_session(id)?;
    match app
        .enter_session(&caller, session)?
        .call(|to| Cmd::Keepalive { session, to })
        .await
    {
        Answer::Alive { ttl_ms, epoch } => Ok(Json(json!({ "ttl_ms": ttl_ms, "epoch": epoch }))),
        other => {
            app.renewal_failed(&other);
            Err(app.refused_session(session, ApiError::of(&other, &app)))
        }
    }
}

/// `GET /v1/sessions/{id}`: a linearizable read.
pub(super) async fn show(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Json<Value>, ApiError> {
    let session = parse_session(&id)?;
    let group = app.enter_session(&caller, session)?;
    app.confirm(group).await?;
    let machine = group.shared.machine();
    let known = machine.session(session).ok_or_else(ApiError::no_session)?;
    // Check again, because the session may have been opened since the check above.
    caller.may_use(&known.namespace)?;
    let held = known.held.iter().take(LOCKS_SHOWN);
    let held: Vec<Value> = held
        .map(|(token, lock)| json!({ "lock": lock, "token": token }))
        .collect();
    let waits = known.waits.values().take(LOCKS_SHOWN);
    let waits: Vec<&str> = waits.map(|(lock, _)| &**lock).collect();
    Ok(Json(json!({
        "session": id,
        "client": known.label,
        "namespace": known.namespace,
        "group": group.id,
        "ttl_ms": known.ttl_ms,
        "held": held,
        "held_count": known.held.len(),
        "waits": waits,
        "wait_count": known.waits.len(),
    })))
}

/// `DELETE /v1/sessions/{id}`
pub(super) async fn close(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(id): Path<String>,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    says_nothing(&body)?;
    let session = parse_session(&id)?;
    let op = Op::Close { session };
    match app
        .enter_session(&caller, session)?
        .call(|to| Cmd::Propose { op, to })
        .await
    {
        Answer::Reply(Reply::Ended { released }) => {
            Ok(Json(json!({ "closed": true, "released": released })))
        }
        other => Err(app.refused_session(session, ApiError::of(&other, &app))),
    }
}
