//! The admin endpoints that transfer leadership, take snapshots and backups, and list locks.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Query, State};
use serde::Deserialize;
use serde_json::{Value, json};

use super::sessions::says_nothing;
use super::shown::ShownLock;
use super::{ApiError, App, Caller};
use crate::backup::Backup;
use crate::raft::transfer_all;

/// The most locks in one listing.
const LIST_LIMIT: usize = 1000;

/// `POST /v1/admin/transfer-leader`: hands this node's leaderships to others.
pub(super) async fn transfer_leader(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    caller.may_tend()?;
    says_nothing(&body)?;
    transfer_all(&app.replicas).await;
    // Skip the last group, which stores the bucket map. Callers know only about lock groups.
    let locks = app.replicas.iter().take(app.groups.len());
    let still = locks.filter(|raft| raft.is_leader()).count();
    Ok(Json(json!({ "still_leading": still })))
}

/// `POST /v1/admin/snapshot`: writes snapshots of all groups and trims the log, in the background.
pub(super) async fn snapshot(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    caller.may_tend()?;
    says_nothing(&body)?;
    for raft in app.replicas.iter() {
        raft.take_snapshot()
            .map_err(|error| ApiError::stopped(&error))?;
    }
    app.book.flushes().log.trim();
    Ok(Json(json!({ "groups": app.groups.len() })))
}

/// `GET /v1/admin/backup`: a backup of all groups, as this node has applied them.
pub(super) async fn backup(
    State(app): State<Arc<App>>,
    caller: Caller,
) -> Result<Vec<u8>, ApiError> {
    caller.may_tend()?;
    let machines = app.machines();
    let written = tokio::task::spawn_blocking(move || Backup::of(&machines)?.to_bytes());
    let written = written.await.map_err(std::io::Error::other).flatten();
    written.map_err(|error| ApiError::stopped(&error))
}

#[derive(Deserialize)]
pub(super) struct List {
    #[serde(default)]
    prefix: String,
}

/// `GET /v1/locks?prefix=`: locks of the groups that this node leads, as it sees them; not
/// linearizable.
pub(super) async fn list(
    State(app): State<Arc<App>>,
    caller: Caller,
    Query(ask): Query<List>,
) -> Json<Value> {
    let mut found = Vec::new();
    for (raft, group) in app.replicas.iter().zip(&app.groups) {
        if !raft.is_leader() {
            continue;
        }
        let machine = group.shared.machine().clone();
        let fitting = machine
            .locks()
            .filter(|(name, _)| name.starts_with(&ask.prefix) && caller.sees(name));
        let names: Vec<String> = fitting
            .take(LIST_LIMIT)
            .map(|(name, _)| name.to_string())
            .collect();
        found.extend(
            names
                .into_iter()
                .filter_map(|name| ShownLock::of(group, name)),
        );
    }
    found.sort_by(|one, other| one.name.cmp(&other.name));
    found.truncate(LIST_LIMIT);
    Json(json!({ "locks": found, "limit": LIST_LIMIT }))
}
