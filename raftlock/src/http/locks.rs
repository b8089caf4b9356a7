//! The endpoints that acquire, release, check and show locks.

use std::borrow::Cow;
use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{Path, State};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::ids::parse_session;
use super::names::check_label;
use super::sessions::parse;
use super::shown::ShownLock;
use super::{ApiError, App, Caller};
use crate::group::{Answer, Cmd, Group, ReplyTo};
use crate::machine::{
    Acquire, DRAWN, Mode, Name, Op, Release, Reply, Undone, Withdrawal, namespace_of,
};

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AcquireBody<'a> {
    pub session: Cow<'a, str>,
    #[serde(default)]
    pub mode: Option<Cow<'a, str>>,
    #[serde(default)]
    pub permits: Option<u32>,
    #[serde(default)]
    pub wait_ms: u64,
    #[serde(default)]
    pub owner: Option<Cow<'a, str>>,
    #[serde(default)]
    pub request_id: Option<u64>,
    #[serde(default)]
    pub epoch: Option<u64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct ReleaseBody {
    session: String,
    token: u64,
    #[serde(default)]
    request_id: Option<u64>,
    #[serde(default)]
    epoch: Option<u64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct WithdrawBody {
    session: String,
    request_id: u64,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CheckBody {
    token: u64,
}

/// The response to an operation on a lock.
#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum Done {
    Granted { count: u32, token: u64 },
    Released { released: bool, remaining: u32 },
    Checked { current: bool },
    Withdrawn(Value),
}

/// `POST /v1/locks/{name}:acquire`, `:release`, `:withdraw`, `:check`
pub(super) async fn act(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(rest): Path<String>,
    body: Bytes,
) -> Result<Json<Done>, ApiError> {
    let (name, verb) = rest.rsplit_once(':').ok_or_else(|| {
        ApiError::bad_request(
            "the path must be /v1/locks/{name}:acquire, :release, :withdraw or :check",
        )
    })?;
    let done = act_on(&app, &caller, name, verb, &body).await;
    done.map_err(|error| app.refused(Some(namespace_of(name)), error))
}

async fn act_on(
    app: &App,
    caller: &Caller,
    name: &str,
    verb: &str,
    body: &[u8],
) -> Result<Json<Done>, ApiError> {
    match verb {
        "acquire" => acquire(app, app.enter(caller, name)?, name, parse(body)?).await,
        "release" => {
            let group = app.enter_uncounted(caller, name)?;
            release(app, group, name, parse(body)?).await
        }
        "withdraw" => {
            let group = app.enter_uncounted(caller, name)?;
            withdraw(app, group, name, parse(body)?).await
        }
        "check" => check(app, app.enter(caller, name)?, name, parse(body)?).await,
        other => Err(ApiError::bad_request(format!(
            "unknown operation {other:?}; use acquire, release, withdraw or check"
        ))),
    }
}

fn mode_of(mode: Option<&str>, permits: Option<u32>) -> Result<Mode, ApiError> {
    match (mode.unwrap_or("exclusive"), permits) {
        ("exclusive", None | Some(1)) => Ok(Mode::Exclusive),
        ("shared", None) => Ok(Mode::Shared),
        ("semaphore", Some(permits)) if permits > 0 => Ok(Mode::Semaphore(permits)),
        ("semaphore", _) => Err(ApiError::bad_request(
            "mode semaphore needs permits of at least 1",
        )),
        ("exclusive" | "shared", _) => Err(ApiError::bad_request(
            "permits can only be set with mode semaphore",
        )),
        (other, _) => Err(ApiError::bad_request(format!(
            "unknown mode {other:?}; use exclusive, shared or semaphore"
        ))),
    }
}

pub(super) fn request_id(given: Option<u64>) -> Result<u64, ApiError> {
    match given {
        Some(id) if id >= DRAWN => Err(ApiError::bad_request("request_id must be below 2^63")),
        Some(id) => Ok(id),
        None => Ok(DRAWN | crate::chance::random()),
    }
}

pub(super) fn acquire_op(
    app: &App,
    name: &str,
    body: AcquireBody<'_>,
) -> Result<Acquire, ApiError> {
    let session = parse_session(&body.session)?;
    if let Some(owner) = &body.owner {
        check_label("owner", owner)?;
    }
    let longest = app.config.max_wait.as_millis() as u64;
    if body.wait_ms > longest {
        return Err(ApiError::bad_request(format!(
            "wait_ms must be at most {longest}"
        )));
    }
    let limits = app.policy().spaces.limits(namespace_of(name))?;
    Ok(Acquire {
        session,
        request: request_id(body.request_id)?,
        epoch: body.epoch,
        name: Name::from(name),
        mode: mode_of(body.mode.as_deref(), body.permits)?,
        wait_ms: body.wait_ms as u32,
        owner: body.owner.map(Arc::from),
        max_waiters: limits.max_waiters,
        delay_ms: limits.lock_delay.as_millis() as u32,
    })
}

async fn acquire(
    app: &App,
    group: &Group,
    name: &str,
    body: AcquireBody<'_>,
) -> Result<Json<Done>, ApiError> {
    let op = acquire_op(app, name, body)?;
    let session = op.session;
    let (tx, mut rx) = mpsc::unbounded_channel();
    group.send(Cmd::Propose {
        op: Op::Acquire(op),
        to: ReplyTo::Many(tx, 0),
    });
    loop {
        match rx.recv().await.map(|(_, answer)| answer) {
            Some(Answer::Reply(Reply::Queued { .. })) => {}
            Some(Answer::Reply(Reply::Granted { token, count })) => {
                return Ok(Json(Done::Granted { token, count }));
            }
            Some(Answer::Woken { token }) => {
                return Ok(Json(Done::Granted { token, count: 1 }));
            }
            Some(other) => {
                return Err(
                    ApiError::of_lock(&other, app, group.id, session).with_holder(group, name)
                );
            }
            None => return Err(ApiError::of(&Answer::Unknown("the node is stopping"), app)),
        }
    }
}

async fn release(
    app: &App,
    group: &Group,
    name: &str,
    body: ReleaseBody,
) -> Result<Json<Done>, ApiError> {
    let session = parse_session(&body.session)?;
    let op = Op::Release(Release {
        session,
        request: request_id(body.request_id)?,
        epoch: body.epoch,
        name: Name::from(name),
        token: body.token,
    });
    match group.call(|to| Cmd::Propose { op, to }).await {
        Answer::Reply(Reply::Released { remaining }) => Ok(Json(Done::Released {
            released: true,
            remaining,
        })),
        other => Err(ApiError::of_lock(&other, app, group.id, session)),
    }
}

async fn withdraw(
    app: &App,
    group: &Group,
    name: &str,
    body: WithdrawBody,
) -> Result<Json<Done>, ApiError> {
    let op = withdrawal(name, parse_session(&body.session)?, body.request_id)?;
    let session = op.session;
    let op = Op::Withdraw(op);
    match group.call(|to| Cmd::Propose { op, to }).await {
        Answer::Reply(Reply::Withdrawn(undone)) => Ok(Json(Done::Withdrawn(undone_json(undone)))),
        other => Err(ApiError::of_lock(&other, app, group.id, session)),
    }
}

pub(super) fn withdrawal(name: &str, session: u64, request: u64) -> Result<Withdrawal, ApiError> {
    Ok(Withdrawal {
        session,
        request: request_id(Some(request))?,
        name: Name::from(name),
    })
}

/// The JSON response to a withdrawal.
pub(super) fn undone_json(undone: Undone) -> Value {
    match undone {
        Undone::Wait => json!({ "withdrawn": true, "was": "waiting" }),
        Undone::Grant(token) => json!({ "withdrawn": true, "was": "held", "token": token }),
        Undone::Nothing => json!({ "withdrawn": true, "was": "unknown" }),
    }
}

/// Whether this token is a current grant. Call this only after confirming the leadership.
pub(super) fn is_current(group: &Group, name: &str, token: u64) -> Result<bool, ApiError> {
    let machine = group.shared.machine();
    let current = machine
        .serves(name)
        .then(|| machine.token_is_current(name, token));
    current.ok_or_else(ApiError::moving)
}

async fn check(
    app: &App,
    group: &Group,
    name: &str,
    body: CheckBody,
) -> Result<Json<Done>, ApiError> {
    app.confirm(group).await?;
    Ok(Json(Done::Checked {
        current: is_current(group, name, body.token)?,
    }))
}

/// `GET /v1/locks/{name}`: a linearizable read.
pub(super) async fn show(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Json<ShownLock<'static>>, ApiError> {
    let shown = async {
        let group = app.enter(&caller, &name)?;
        app.confirm(group).await?;
        ShownLock::of(group, name.clone())
            .map(Json)
            .ok_or_else(ApiError::moving)
    };
    shown
        .await
        .map_err(|error| app.refused(Some(namespace_of(&name)), error))
}
