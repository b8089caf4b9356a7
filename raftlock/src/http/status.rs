//! `GET /v1/status` and `GET /v1/map`: this node's view of the cluster.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use serde_json::{Value, json};

use super::{ApiError, App, Caller};
use crate::buckets::BUCKETS;
use crate::format;
use crate::raft::status as replica_status;

/// `GET /v1/status`: the members, and this node's groups, their leaders and sizes.
pub(super) async fn status(State(app): State<Arc<App>>, _: Caller) -> Json<Value> {
    let mut replicas = replica_status(&app.replicas);
    let keeper = replicas.split_off(app.groups.len()).pop();
    let groups: Vec<Value> = replicas
        .into_iter()
        .zip(&app.groups)
        .map(|(replica, group)| {
            let counts = group.shared.machine().counts();
            json!({
                "group": replica.group,
                "state": replica.state,
                "term": replica.term,
                "leader": replica.leader,
                "leader_url": app.address(replica.leader),
                "last_log": replica.last_log,
                "applied": replica.applied,
                "snapshot": replica.snapshot,
                "buckets": app.map().map_or(0, |map| map.kept_by(group.id)),
                "sessions": counts.sessions,
                "held": counts.held,
                "waiting": counts.waiting,
            })
        })
        .collect();
    let moving = app.map_group.shared.machine().buckets_to_move();
    let members = app.tender.members();
    Json(json!({
        "node": app.config.id,
        "replicas": members.voters().len(),
        "membership": super::members::shown(&app, &members),
        "version": env!("CARGO_PKG_VERSION"),
        "format": { "in_force": app.book.formats.in_force(), "newest": format::newest() },
        "groups": groups,
        "log": {
            "segments": app.book.flushes().log.segments(),
            "bytes": app.book.flushes().log.bytes(),
        },
        "map": keeper.map(|replica| json!({
            "version": app.map().map_or(0, |map| map.version),
            "moving": moving,
            "state": replica.state,
            "term": replica.term,
            "leader": replica.leader,
        })),
    }))
}

/// `GET /v1/map`: the group of each bucket. Clients cache it by version.
pub(super) async fn map(State(app): State<Arc<App>>, _: Caller) -> Result<Json<Value>, ApiError> {
    let map = app.map()?;
    // Until the membership first changes, clients keep using the endpoints that they were given.
    let agreed = app.book.roster.agreed();
    let members = agreed
        .iter()
        .flat_map(|agreed| agreed.members.list.values());
    let members = members.filter(|member| !member.leaving);
    let nodes: Vec<&String> = members
        .map(|member| &member.url)
        .filter(|url| !url.is_empty())
        .collect();
    Ok(Json(
        json!({ "version": map.version, "buckets": BUCKETS, "groups": map.groups, "nodes": nodes }),
    ))
}
