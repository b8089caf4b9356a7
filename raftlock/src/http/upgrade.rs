//! `POST /v1/admin/upgrade`: switches the cluster to the newest data format, as the last step of a
//! rolling upgrade. The request is refused unless every replica supports that format.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use serde_json::{Value, json};

use super::sessions::says_nothing;
use super::{ApiError, App, Caller};
use crate::flaw::{self, Flaw};
use crate::format;
use crate::machine::Op;

pub(super) async fn ask_upgrade(
    State(app): State<Arc<App>>,
    caller: Caller,
    body: Bytes,
) -> Result<Json<Value>, ApiError> {
    caller.may_tend()?;
    says_nothing(&body)?;
    Ok(Json(json!({ "format": upgrade(&app).await? })))
}

/// Activates the newest format that any replica supports, provided that all of them support it. It
/// must run on the leader of the map group.
pub(crate) async fn upgrade(app: &App) -> Result<u32, ApiError> {
    app.confirm(&app.map_group).await?;
    app.tender.adopt();
    let known_by = |id| match id == app.config.id {
        true => (id, Some(format::newest())),
        false => (id, app.book.formats.known_by(id)),
    };
    let known: Vec<_> = app
        .tender
        .members()
        .list
        .into_keys()
        .map(known_by)
        .collect();
    let newest = known
        .iter()
        .filter_map(|(_, known)| *known)
        .fold(format::newest(), u32::max);
    if let Some((id, _)) = known.iter().find(|(_, known)| *known != Some(newest))
        && !flaw::active(Flaw::UpgradeWithoutAll)
    {
        return Err(ApiError::old_format(format!(
            "replica {id} has not reported that it supports format {newest}; start the new \
             release there, or replace it"
        )));
    }
    if app.map_group.shared.machine().format() < newest {
        app.agree(Op::Format(newest)).await?;
        tracing::warn!(format = newest, "the format was raised by an administrator");
    }
    Ok(newest)
}
