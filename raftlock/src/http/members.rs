//! `GET /v1/members` and `POST /v1/admin/members`: show and change the cluster's replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::sessions::parse;
use super::{ApiError, App, Caller};
use crate::buckets::StoredMap;
use crate::group::{Answer, Cmd};
use crate::host;
use crate::machine::{Op, Refusal, Reply};
use crate::members::Members;

/// A request to change the members.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Change {
    /// The peer addresses of the new replicas, by id.
    pub add: BTreeMap<u64, String>,
    /// The ids of the replicas to remove.
    pub remove: BTreeSet<u64>,
}

/// `GET /v1/members`: the members, as this node knows them.
pub(super) async fn show(State(app): State<Arc<App>>, _: Caller) -> Json<Value> {
    Json(shown(&app, &app.tender.members()))
}

pub(super) fn shown(app: &App, members: &Members) -> Value {
    let groups = app.replicas.len();
    let list = members.list.iter().map(|(id, member)| {
        let state = match app.tender.votes_in(*id) {
            _ if member.leaving => "leaving",
            votes if votes == groups => "voter",
            _ => "joining",
        };
        json!({ "node": id, "peer": member.peer, "url": member.url, "state": state })
    });
    json!({
        "members": list.collect::<Vec<_>>(),
        "settled": app.tender.is_settled(members),
        "next": members.highest + 1,
    })
}

/// `POST /v1/admin/members`: commits a membership change. The groups then apply it step by step,
/// which `GET /v1/members` shows.
pub(super) async fn ask_change(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    caller.may_tend()?;
    let members = change(&app, parse(&body)?).await?;
    Ok(Json(shown(&app, &members)))
}

fn refused(message: String) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, "members_refused", message)
}

/// Commits a membership change. This must run on the leader of the map's group.
pub(crate) async fn change(app: &App, ask: Change) -> Result<Members, ApiError> {
    app.confirm(&app.map_group).await?;
    if ask.add.is_empty() && ask.remove.is_empty() {
        let message = "specify the replicas to add, {\"add\":{\"4\":\"HOST:PORT\"}}, or to remove, \
             {\"remove\":[2]}";
        return Err(ApiError::bad_request(message));
    }
    if let Some((id, addr)) = ask.add.iter().find(|(_, addr)| !addr.contains(':')) {
        return Err(ApiError::bad_request(format!(
            "replica {id}: {addr:?} has no port"
        )));
    }
    let stored = app.map_group.shared.machine().stored_map().cloned();
    let stored = stored.ok_or_else(ApiError::no_map)?;
    let members = stored.members().map(|members| Members::clone(members));
    let members = members.unwrap_or_else(|| app.tender.members());
    if members.list.values().any(|member| member.peer.is_empty()) {
        let id = app.config.id;
        return Err(refused(format!(
            "this replica has no peer address; start it with --join --peers {id}=HOST:PORT first"
        )));
    }
    let mut add = BTreeMap::new();
    for (id, peer) in &ask.add {
        members.is_free(*id).map_err(refused)?;
        let member = app.tender.meet(*id, peer).await.map_err(refused)?;
        add.insert(*id, member);
    }
    let new = add.keys().copied().collect();
    let next = members.change(add, &ask.remove).map_err(refused)?;
    answers(app, &next.voters(), &new).await.map_err(refused)?;
    propose(app, &stored, &next).await?;
    tracing::warn!(?ask, "the members were changed by an administrator");
    Ok(next)
}

/// Checks that a majority of these voters responds. It retries briefly, because a new leader has
/// not heard from them yet.
async fn answers(app: &App, voters: &BTreeSet<u64>, new: &BTreeSet<u64>) -> Result<(), String> {
    let mut left = 20;
    loop {
        let answered = app.tender.view().bears(voters, new);
        if answered.is_ok() || left == 0 {
            return answered;
        }
        left -= 1;
        host::sleep(Duration::from_millis(50)).await;
    }
}

async fn propose(app: &App, before: &StoredMap, members: &Members) -> Result<(), ApiError> {
    let op = Op::SetMap {
        expected: before.map().version,
        map: before.with_members(Some(Arc::new(members.clone()))),
    };
    match app.map_group.call(|to| Cmd::Propose { op, to }).await {
        Answer::Reply(Reply::Done) => {
            app.tender.adopt();
            Ok(())
        }
        Answer::Reply(Reply::Refused(Refusal::StaleMap { .. })) => Err(refused(
            "another membership change was applied first; check the members and retry".to_owned(),
        )),
        other => Err(ApiError::of(&other, app)),
    }
}
