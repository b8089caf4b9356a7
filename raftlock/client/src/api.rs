//! Single calls to the HTTP API. A call is retried only after a "not the leader" response, which
//! guarantees that it had no effect. It then goes to the leader that the response names.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::clock;
use crate::error::{CallError, Outcome, Retry, WireError};
use crate::routes::{BucketMap, Routes, group_of_session};
use crate::secure::Security;
use crate::streams::Streams;
use crate::trouble::{explain, tls_hint};
use crate::types::{AcquireOptions, Alive, Grant, LockInfo, Mode, SessionInfo, Undone};

pub(crate) const REDIRECTS: usize = 3;

#[derive(Deserialize)]
struct Withdrawn {
    was: Undone,
}

#[derive(Deserialize)]
struct ErrorBody {
    error: WireError,
}

/// A connection pool to the nodes of one cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Api {
    inner: Arc<Inner>,
    pub(crate) streams: Streams,
}

#[derive(Debug)]
struct Inner {
    http: reqwest::Client,
    routes: Mutex<Routes>,
    security: Security,
    timeout: Duration,
}

impl Api {
    /// Creates a pool for `endpoints`, each written `host:port` or `http://host:port`. `timeout`
    /// limits each call, in addition to its `wait_ms`.
    pub fn new(endpoints: &[String], timeout: Duration) -> Result<Self, CallError> {
        Self::secured(endpoints, timeout, Security::default())
    }

    /// Like [`Api::new`], with a bearer token, TLS, or both.
    pub fn secured(
        endpoints: &[String],
        timeout: Duration,
        security: Security,
    ) -> Result<Self, CallError> {
        if endpoints.is_empty() {
            return Err(CallError::local("config", "no endpoints given", Retry::No));
        }
        let nodes = endpoints
            .iter()
            .map(|each| security.base_url(each))
            .collect::<Result<_, _>>()?;
        let inner = Inner {
            http: security.http(None)?,
            routes: Mutex::new(Routes::new(nodes)),
            security,
            timeout,
        };
        Ok(Api {
            inner: Arc::new(inner),
            streams: Streams::default(),
        })
    }

    /// Makes the calls that use a stream share these streams with other pools.
    #[must_use]
    pub fn sharing(self, streams: Streams) -> Self {
        Api { streams, ..self }
    }

    /// The timeout for a call, in addition to its `wait_ms`.
    pub(crate) fn timeout(&self) -> Duration {
        self.inner.timeout
    }

    pub(crate) fn routes(&self) -> MutexGuard<'_, Routes> {
        self.inner.routes.lock()
    }

    /// The bearer token and TLS settings.
    pub fn security(&self) -> &Security {
        &self.inner.security
    }

    /// `GET /v1/map`: returns the bucket map, which is cached until a node reports a newer version.
    pub async fn map(&self) -> Outcome<BucketMap> {
        if let Some(map) = &self.routes().map {
            return Outcome::Ok(map.clone());
        }
        self.read_map().await
    }

    async fn read_map(&self) -> Outcome<BucketMap> {
        let read: Outcome<BucketMap> = self.call(Method::GET, "/v1/map", None, 0, None).await;
        if let Outcome::Ok(map) = &read {
            let security = &self.inner.security;
            let nodes = map.nodes.iter().map(|node| security.url_of(node)).collect();
            let mut routes = self.routes();
            routes.learn(nodes);
            routes.map = Some(map.clone());
        }
        read
    }

    /// Refreshes the list of nodes in the background if that is due. All sessions share one
    /// refresh.
    pub(crate) fn look_around(&self) {
        if self.routes().must_look() {
            let api = self.clone();
            tokio::spawn(async move {
                if api.read_map().await.ok().is_none() {
                    api.routes().look_again();
                }
            });
        }
    }

    /// The group of a lock, if the map is known.
    pub fn group_of(&self, name: &str) -> Option<u32> {
        self.routes().map.as_ref()?.group_of(name)
    }

    /// The group that serves a session's lock. A grant may have moved away from the session's own
    /// group.
    pub(crate) fn group_for(&self, name: &str, session: &str) -> Option<u32> {
        self.group_of(name).or_else(|| group_of_session(session))
    }

    /// `POST /v1/sessions`: opens a session. `lock` names a lock that it will be used for, which
    /// selects the group.
    pub async fn create_session(
        &self,
        ttl_ms: u64,
        label: &str,
        lock: Option<&str>,
    ) -> Outcome<SessionInfo> {
        let mut body = json!({ "ttl_ms": ttl_ms, "client": label });
        if let Some(lock) = lock {
            body["lock"] = json!(lock);
        }
        // With the map, the request goes straight to the group's leader. Without it, the current
        // node redirects it.
        let group = match lock {
            Some(lock) => self.map().await.ok().and_then(|map| map.group_of(lock)),
            None => Some(0),
        };
        let opened: Outcome<SessionInfo> = self
            .call(Method::POST, "/v1/sessions", Some(body), 0, group)
            .await;
        if let Outcome::Ok(info) = &opened {
            self.routes().told_of_map(info.map);
        }
        opened
    }

    /// `POST /v1/sessions/{id}:keepalive`. On `Ok` the session lives for `ttl_ms` from the moment
    /// this was called.
    pub async fn keepalive(&self, session: &str) -> Outcome<Alive> {
        self.call(
            Method::POST,
            &format!("/v1/sessions/{session}:keepalive"),
            None,
            0,
            group_of_session(session),
        )
        .await
    }

    /// `DELETE /v1/sessions/{id}`: ends the session, and returns the number of locks that this
    /// freed.
    pub async fn close(&self, session: &str) -> Outcome<u64> {
        let done: Outcome<Value> = self
            .call(
                Method::DELETE,
                &format!("/v1/sessions/{session}"),
                None,
                0,
                group_of_session(session),
            )
            .await;
        done.map(|value| value["released"].as_u64().unwrap_or(0))
    }

    /// `POST /v1/locks/{name}:acquire`.
    pub async fn acquire(
        &self,
        name: &str,
        session: &str,
        options: &AcquireOptions,
    ) -> Outcome<Grant> {
        let body = Some(acquire_body(session, options));
        let group = self.group_for(name, session);
        self.on_lock(Method::POST, name, ":acquire", body, options.wait_ms, group)
            .await
    }

    /// `POST /v1/locks/{name}:release`: releases a grant, and returns the remaining re-entrant
    /// count. A definite `not_held` means that this session does not hold the lock with this token.
    pub async fn release(
        &self,
        name: &str,
        session: &str,
        token: u64,
        request_id: Option<u64>,
    ) -> Outcome<u32> {
        let mut body = json!({ "session": session, "token": token });
        if let Some(id) = request_id {
            body["request_id"] = json!(id);
        }
        let group = self.group_for(name, session);
        let done: Outcome<Value> = self
            .on_lock(Method::POST, name, ":release", Some(body), 0, group)
            .await;
        done.map(|value| value["remaining"].as_u64().unwrap_or(0) as u32)
    }

    /// `POST /v1/locks/{name}:withdraw`: undoes the acquire with this request id, whether it is
    /// queued or granted. If that acquire arrives later or is resent, it fails with `withdrawn`.
    pub async fn withdraw(&self, name: &str, session: &str, request_id: u64) -> Outcome<Undone> {
        let body = json!({ "session": session, "request_id": request_id });
        let group = self.group_for(name, session);
        let done: Outcome<Withdrawn> = self
            .on_lock(Method::POST, name, ":withdraw", Some(body), 0, group)
            .await;
        done.map(|done| done.was)
    }

    /// `POST /v1/locks/{name}:check`: returns whether this token is still current.
    pub async fn check(&self, name: &str, token: u64) -> Outcome<bool> {
        let body = Some(json!({ "token": token }));
        let group = self.group_of(name);
        let done: Outcome<Value> = self
            .on_lock(Method::POST, name, ":check", body, 0, group)
            .await;
        done.map(|value| value["current"] == true)
    }

    /// `GET /v1/locks/{name}`: a linearizable read.
    pub async fn show(&self, name: &str) -> Outcome<LockInfo> {
        let group = self.group_of(name);
        self.on_lock(Method::GET, name, "", None, 0, group).await
    }

    /// `POST /v1/admin/break`: revokes a lock from all its holders, or from the one with this
    /// token, and returns the number of grants revoked. `by` appears in the events. Requires an
    /// administrator's token.
    pub async fn break_lock(&self, name: &str, token: Option<u64>, by: &str) -> Outcome<u64> {
        let mut body = json!({ "lock": name, "by": by });
        if let Some(token) = token {
            body["token"] = json!(token);
        }
        self.broken(body, self.group_of(name)).await
    }

    /// Like [`Api::break_lock`], but ends a whole session. Returns the number of locks that it
    /// held.
    pub async fn break_session(&self, session: &str, by: &str) -> Outcome<u64> {
        let body = json!({ "session": session, "by": by });
        self.broken(body, group_of_session(session)).await
    }

    async fn broken(&self, body: Value, group: Option<u32>) -> Outcome<u64> {
        let done: Outcome<Value> = self
            .call(Method::POST, "/v1/admin/break", Some(body), 0, group)
            .await;
        done.map(|value| value["broken"].as_u64().unwrap_or(0))
    }

    async fn on_lock<T: DeserializeOwned>(
        &self,
        method: Method,
        name: &str,
        verb: &str,
        body: Option<Value>,
        wait_ms: u64,
        group: Option<u32>,
    ) -> Outcome<T> {
        match path_of(name, verb) {
            Ok(path) => self.call(method, &path, body, wait_ms, group).await,
            Err(error) => Outcome::DefiniteFail(error),
        }
    }

    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
        wait_ms: u64,
        group: Option<u32>,
    ) -> Outcome<T> {
        let timeout = self.inner.timeout + Duration::from_millis(wait_ms);
        let attempts = async {
            for _ in 0..REDIRECTS {
                match self.once(method.clone(), path, body.as_ref(), group).await {
                    Ok(outcome) => return outcome,
                    Err(leader) => {
                        let leader = self.inner.security.url_of(&leader);
                        self.routes().led_by(group, leader);
                    }
                }
            }
            Outcome::DefiniteFail(CallError::local(
                "no_leader",
                "the nodes keep redirecting to each other; no leader was found",
                Retry::Later,
            ))
        };
        match clock::timeout(timeout, attempts).await {
            Some(outcome) => outcome,
            None => {
                self.routes().failed(group);
                Outcome::Unknown(CallError::local(
                    "timeout",
                    format!("no answer in {timeout:?}"),
                    Retry::SameRequest,
                ))
            }
        }
    }

    /// Sends one request to one node. `Err` means that the node did nothing and named this leader.
    async fn once<T: DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        body: Option<&Value>,
        group: Option<u32>,
    ) -> Result<Outcome<T>, String> {
        let url = format!("{}{path}", self.routes().node(group));
        let mut request = self.inner.http.request(method, url);
        if let Some(body) = body {
            request = request.json(body);
        }
        let response = match request.send().await {
            Ok(response) => response,
            Err(error) => return Ok(self.transport(&error, group)),
        };
        let success = response.status().is_success();
        let bytes = match response.bytes().await {
            Ok(bytes) => bytes,
            Err(error) => return Ok(self.transport(&error, group)),
        };
        if success {
            return Ok(match serde_json::from_slice(&bytes) {
                Ok(value) => Outcome::Ok(value),
                Err(error) => {
                    Outcome::Unknown(CallError::local("protocol", error, Retry::SameRequest))
                }
            });
        }
        match serde_json::from_slice::<ErrorBody>(&bytes) {
            Ok(ErrorBody { error }) => self.refused(error, group),
            Err(error) => Ok(Outcome::Unknown(CallError::local(
                "protocol",
                error,
                Retry::SameRequest,
            ))),
        }
    }

    fn refused<T>(&self, wire: WireError, group: Option<u32>) -> Result<Outcome<T>, String> {
        if let Some(version) = wire.map {
            self.routes().told_of_map(version);
        }
        if wire.effect == "none"
            && let Some(leader) = wire.leader
        {
            return Err(leader);
        }
        let outcome = wire.outcome();
        if let Outcome::DefiniteFail(error) | Outcome::Unknown(error) = &outcome
            && error.blames_the_node()
        {
            self.routes().failed(group);
        }
        Ok(outcome)
    }

    fn transport<T>(&self, error: &reqwest::Error, group: Option<u32>) -> Outcome<T> {
        self.routes().failed(group);
        let why = explain(error);
        // Only a failed connect proves that the request was not sent. A reply that looks like a TLS
        // mismatch could have come from anything.
        let unsent = error.is_connect();
        if tls_hint(&why).is_some() {
            let error = CallError::local("tls", why, Retry::OtherNode);
            return match unsent {
                true => Outcome::DefiniteFail(error),
                false => Outcome::Unknown(error),
            };
        }
        if unsent {
            return Outcome::DefiniteFail(CallError::local("connect", why, Retry::OtherNode));
        }
        Outcome::Unknown(CallError::local("transport", why, Retry::SameRequest))
    }

    /// Switches to the next node for groups whose leader is not known.
    pub fn next_node(&self) {
        self.routes().failed(None);
    }

    /// Forgets the leader of a session's group, so that the next request tries another node.
    pub(crate) fn forget_leader(&self, session: &str) {
        self.routes().failed(group_of_session(session));
    }
}

/// The body of an acquire.
pub(crate) fn acquire_body(session: &str, options: &AcquireOptions) -> Value {
    let mut body = json!({ "session": session, "wait_ms": options.wait_ms });
    match options.mode {
        Mode::Exclusive => {}
        Mode::Shared => body["mode"] = json!("shared"),
        Mode::Semaphore(permits) => {
            body["mode"] = json!("semaphore");
            body["permits"] = json!(permits);
        }
    }
    if let Some(owner) = &options.owner {
        body["owner"] = json!(owner);
    }
    if let Some(id) = options.request_id {
        body["request_id"] = json!(id);
    }
    if let Some(epoch) = options.epoch {
        body["epoch"] = json!(epoch);
    }
    body
}

/// The URL path for a lock. A `.` or `..` component is rejected, because the URL would then name
/// another lock.
fn path_of(name: &str, verb: &str) -> Result<String, CallError> {
    if name.split('/').any(|part| matches!(part, "." | "..")) {
        let why = "lock name: must not have . or .. as a path segment";
        return Err(CallError::local("bad_request", why, Retry::No));
    }
    Ok(format!("/v1/locks/{}{verb}", percent_encode(name)))
}

/// Everything but `/` and the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/');

/// Percent-encodes a lock's name for a path or a query, leaving `/` unchanged.
pub fn percent_encode(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_encoded_for_paths() {
        assert_eq!(percent_encode("a/b c:d?ü"), "a/b%20c%3Ad%3F%C3%BC");
    }
}
