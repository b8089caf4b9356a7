//! `GET /v1/buckets` and `POST /v1/admin/buckets`: show and change how locks are divided among Raft
//! groups. Each lock name hashes to a bucket, and these endpoints count or move whole buckets.

use std::collections::BTreeSet;
use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use serde::Deserialize;
use serde_json::{Value, json};

use super::sessions::parse;
use super::{ApiError, App, Caller};
use crate::buckets::{BUCKETS, Bucket};
use crate::format::MOVES;
use crate::machine::{Op, Step};

/// A request to distribute buckets evenly across some groups.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Spread {
    /// The buckets to distribute. The default is all of them.
    pub buckets: Option<BTreeSet<Bucket>>,
    pub to: BTreeSet<u32>,
}

/// `GET /v1/buckets`: a linearizable read.
pub(super) async fn show(State(app): State<Arc<App>>, _: Caller) -> Result<Json<Value>, ApiError> {
    app.confirm(&app.map_group).await?;
    shown(&app)
}

fn shown(app: &App) -> Result<Json<Value>, ApiError> {
    let machine = app.map_group.shared.machine();
    let map = machine.map().ok_or_else(ApiError::no_map)?;
    let kept: Vec<usize> = app
        .groups
        .iter()
        .map(|group| map.kept_by(group.id))
        .collect();
    Ok(Json(
        json!({ "version": map.version, "kept": kept, "moving": machine.buckets_to_move() }),
    ))
}

/// `POST /v1/admin/buckets`: commits a new assignment of buckets. The groups then move them, which
/// `GET /v1/buckets` shows.
pub(super) async fn ask_spread(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    caller.may_tend()?;
    spread(&app, parse(&body)?).await?;
    shown(&app)
}

/// Commits the new assignment. This must run on the leader of the map's group.
pub(crate) async fn spread(app: &App, ask: Spread) -> Result<(), ApiError> {
    let last = ask
        .to
        .last()
        .ok_or_else(|| ApiError::bad_request("`to` must name at least one group"))?;
    app.group(*last)?;
    let all = 0..BUCKETS as Bucket;
    let buckets = ask.buckets.unwrap_or_else(|| all.clone().collect());
    if !buckets.last().is_some_and(|last| all.contains(last)) {
        return Err(ApiError::bad_request(format!(
            "specify one or more buckets from 0 to {}",
            BUCKETS - 1
        )));
    }
    app.confirm(&app.map_group).await?;
    let wanted = app.map()?.deal(&buckets, &ask.to);
    let format = app.map_group.shared.machine().format();
    if format < MOVES {
        return Err(ApiError::old_format(format!(
            "moving buckets requires format {MOVES}, but format {format} is active; run `raftlock \
             upgrade` first"
        )));
    }
    app.agree(Op::Move(Box::new(Step::Plan(wanted)))).await?;
    tracing::warn!(buckets = buckets.len(), to = ?ask.to, "buckets are moved by an administrator");
    Ok(())
}
