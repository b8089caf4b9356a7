//! `GET /v1/events`, which streams events for auditing, and the health and readiness endpoints.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::{Body, Bytes};
use axum::extract::{Query, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_util::future;
use futures_util::stream::{self, StreamExt};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;

use super::ids::session_text;
use super::{ApiError, App, Caller};
use crate::group::Happened;
use crate::machine::Name;
use crate::raft::status;

/// `GET /healthz`: reports that the process is serving requests.
pub(super) async fn health(State(app): State<Arc<App>>) -> axum::Json<Value> {
    axum::Json(json!({ "status": "ok", "node": app.config.id, "groups": app.groups.len() }))
}

/// `GET /readyz`: returns 200 if this node has recently heard from a leader of every group and
/// knows the bucket map. Otherwise it returns 503.
pub(super) async fn ready(State(app): State<Arc<App>>) -> Response {
    let all = status(&app.replicas);
    let mapped = app.map().is_ok();
    let waiting: Vec<u32> = all
        .iter()
        .filter(|group| group.leader.is_none())
        .map(|group| group.group)
        .collect();
    let ready = waiting.is_empty() && mapped;
    let code = if ready {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let body = json!({ "ready": ready, "groups_without_leader": waiting, "map": mapped });
    (code, axum::Json(body)).into_response()
}

#[derive(Deserialize)]
pub(super) struct Ask {
    #[serde(default)]
    prefix: String,
}

/// `GET /v1/events?prefix=`: streams new events from the groups that this node leads, one JSON
/// object per line. The stream ends if its access token is revoked or the token's namespaces
/// change.
pub(super) async fn events(
    State(app): State<Arc<App>>,
    caller: Caller,
    headers: HeaderMap,
    Query(ask): Query<Ask>,
) -> Result<Response, ApiError> {
    let changed = changed(Arc::clone(&app), caller.clone(), headers);
    let groups = app.groups.iter().map(|group| {
        let (id, receiver) = (group.id, group.shared.watch.subscribe());
        lines(id, receiver).boxed()
    });
    let seen = move |(of, line): (Of, String)| {
        let shown = match of {
            Of::Event(Some(lock)) => lock.starts_with(&ask.prefix) && caller.sees(&lock),
            Of::Event(None) => ask.prefix.is_empty() && caller.may_tend().is_ok(),
            Of::Missed => true,
        };
        std::future::ready(shown.then_some(Ok::<_, Infallible>(Bytes::from(line))))
    };
    let stopping = app.stopping.clone().cancelled_owned();
    let over = future::select(Box::pin(stopping), Box::pin(changed));
    let lines = stream::select_all(groups).filter_map(seen);
    let body = Body::from_stream(lines.take_until(over));
    Ok(([(header::CONTENT_TYPE, "application/x-ndjson")], body).into_response())
}

/// Resolves when a configuration reload changes the caller that these headers identify.
async fn changed(app: Arc<App>, before: Caller, headers: HeaderMap) {
    let mut reloaded = app.reloaded();
    let shown = headers.get(header::AUTHORIZATION);
    let shown = shown.and_then(|value| value.to_str().ok());
    loop {
        let now = app.policy().access.caller(shown);
        if now.ok().as_ref() != Some(&before) || reloaded.changed().await.is_err() {
            return;
        }
    }
}

/// What a line is about.
enum Of {
    /// An event, with its lock if it has one. A session that an administrator ended may have held
    /// no lock.
    Event(Option<Name>),
    /// A notice that the watcher missed events.
    Missed,
}

/// Streams one group's events as lines, each with its lock. If the watcher falls behind, a line
/// reports how many events it missed.
fn lines(
    group: u32,
    receiver: Receiver<Arc<Happened>>,
) -> impl stream::Stream<Item = (Of, String)> {
    stream::unfold(receiver, move |mut receiver| async move {
        let item = match receiver.recv().await {
            Ok(event) => (Of::Event(event.lock.clone()), line(group, &event)),
            Err(RecvError::Lagged(missed)) => (
                Of::Missed,
                format!("{}\n", json!({ "group": group, "missed": missed })),
            ),
            Err(RecvError::Closed) => return None,
        };
        Some((item, receiver))
    })
}

fn line(group: u32, event: &Happened) -> String {
    let mut value = json!({
        "event": event.what,
        "at_ms": event.at_ms,
        "group": group,
        "session": session_text(event.session),
        "client": event.who.client,
    });
    if let Some(lock) = &event.lock {
        value["lock"] = json!(lock);
    }
    if let Some(owner) = &event.who.owner {
        value["owner"] = json!(owner);
    }
    if let Some((kind, by)) = &event.broken {
        value["kind"] = json!(kind);
        value["by"] = json!(by);
    }
    if let Some(token) = event.token {
        value["token"] = json!(token);
    }
    if let Some(refusal) = event.refusal {
        value["code"] = json!(ApiError::refused(refusal).code);
    }
    format!("{value}\n")
}
