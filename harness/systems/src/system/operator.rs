//! Ends a client's hold from outside, as an operator would: it deletes the lock's key, or revokes
//! the holder's session.
//!
//! A library chooses its own keys, so the operator searches for those that contain the lock's name.
//! A test's names are random, so no other key matches.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use fencepost_workloads::RedisLink;
use fencepost_workloads::protocol::SystemConf;
use raftlock_client::Api;
use redis::{Cmd, FromRedisValue};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use zookeeper_client::Client;

use super::http;

/// How long an operator may take, including the search for the lock.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The name under which raftlock logs the intervention.
const OPERATOR_NAME: &str = "fencepost";

/// A way in which an operator ends a hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intervention {
    /// The lock's key is deleted. The holder's session, if it has one, stays alive.
    Delete,
    /// The holder's session or lease is ended.
    Revoke,
}

/// The protocol of a service for which an operator is built in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    Redis,
    Etcd,
    Zookeeper,
    Consul,
    Raftlock,
}

/// What an operator can do to the locks of a service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Operator {
    pub protocol: Option<Protocol>,
    /// The system file has a `delete` hook, which replaces the built-in deletion.
    pub has_delete_hook: bool,
    /// The system file has a `revoke` hook, which replaces the built-in revocation.
    pub has_revoke_hook: bool,
    /// The hooks come with Fencepost, so they may not fit the keys of the user's client.
    pub has_built_in_hooks: bool,
}

impl Operator {
    pub(super) fn of(protocol: Protocol) -> Operator {
        Operator {
            protocol: Some(protocol),
            ..Operator::default()
        }
    }

    pub fn has_hook(self, intervention: Intervention) -> bool {
        match intervention {
            Intervention::Delete => self.has_delete_hook,
            Intervention::Revoke => self.has_revoke_hook,
        }
    }

    pub fn offers(self, intervention: Intervention) -> bool {
        // Redis has no sessions, and only its own client can close a ZooKeeper session.
        let is_built_in = match (intervention, self.protocol) {
            (_, None) | (Intervention::Revoke, Some(Protocol::Redis | Protocol::Zookeeper)) => {
                false
            }
            (_, Some(_)) => true,
        };
        is_built_in || self.has_hook(intervention)
    }

    /// Whether the operator can only guess which keys make up a lock, because its service has no
    /// standard recipe. It may then remove only a part of the lock, and leave the rest blocked.
    pub fn guesses_keys(self) -> bool {
        if self.has_delete_hook {
            self.has_built_in_hooks
        } else {
            self.protocol == Some(Protocol::Redis)
        }
    }

    /// Whether a holder must notice that its key was deleted. The usual recipes for services with
    /// sessions renew only the session. Consul's recipe also watches the key, which only a library
    /// that runs in the background can do.
    pub fn expects_notice_of_deletion(self, is_self_renewing: bool) -> bool {
        match self.protocol {
            Some(Protocol::Etcd | Protocol::Zookeeper | Protocol::Raftlock) => false,
            Some(Protocol::Consul) => is_self_renewing,
            Some(Protocol::Redis) => true,
            None => is_self_renewing || !self.has_revoke_hook,
        }
    }

    /// Ends the hold of `lock` with the built-in operator, and describes what it removed.
    pub(super) async fn intervene(
        self,
        service: &SystemConf,
        intervention: Intervention,
        lock: &str,
    ) -> Result<String, String> {
        let protocol = self.protocol.filter(|_| self.offers(intervention));
        let (Some(protocol), Some(first)) = (protocol, service.endpoints.first()) else {
            return Err("the system has no hook for this action".into());
        };

        let acting = async {
            match protocol {
                Protocol::Redis => redis(service, lock).await,
                Protocol::Etcd => etcd(&first.addr, intervention, lock).await,
                Protocol::Zookeeper => zookeeper(&first.addr, lock).await,
                Protocol::Consul => consul(&first.addr, intervention, lock).await,
                Protocol::Raftlock => raftlock(service, intervention, lock).await,
            }
        };
        let removed = tokio::time::timeout(TIMEOUT, acting).await;
        let removed = removed.map_err(|_| format!("no response within {TIMEOUT:?}"))??;

        removed.ok_or_else(|| match intervention {
            Intervention::Delete => "no key has the lock's name".into(),
            Intervention::Revoke => "no session holds a key with the lock's name".into(),
        })
    }
}

/// What an operator has removed, or `None` if it found nothing to remove.
type Removed = Result<Option<String>, String>;

/// Deletes the lock's key on every server that has it. Replicas and sentinels refuse that.
async fn redis(service: &SystemConf, lock: &str) -> Removed {
    let password = service.params.get("password").and_then(Value::as_str);
    let mut outcome = Ok(None);
    for endpoint in &service.endpoints {
        let link = RedisLink::new(endpoint.addr.clone(), TIMEOUT);
        let link = link.with_password(password.map(Into::into));
        let deleted = delete_in_any_database(&link, lock).await;
        if !matches!(outcome, Ok(Some(_))) {
            outcome = deleted;
        }
    }
    outcome
}

async fn delete_in_any_database(link: &RedisLink, lock: &str) -> Removed {
    // Each database that has keys has a line such as `db1:keys=3,expires=1`.
    let keyspace: String = ask_redis(link, &["INFO", "keyspace"]).await?;
    let databases = keyspace.lines().filter_map(|line| line.strip_prefix("db"));

    for database in databases.filter_map(|line| line.split(':').next()) {
        ask_redis::<()>(link, &["SELECT", database]).await?;
        if let Some(removed) = delete_redis_key(link, lock).await? {
            return Ok(Some(removed));
        }
    }
    Ok(None)
}

/// Deletes the shortest key that has the lock's name and is no counter of tokens. A library derives
/// its other keys from that one.
async fn delete_redis_key(link: &RedisLink, lock: &str) -> Removed {
    let (pattern, mut cursor, mut keys) = (format!("*{lock}*"), "0".to_owned(), Vec::new());
    loop {
        let scan = ["SCAN", &cursor, "MATCH", &pattern, "COUNT", "1000"];
        let (next, found): (String, Vec<String>) = ask_redis(link, &scan).await?;
        keys.extend(found);
        if next == "0" {
            break;
        }
        cursor = next;
    }
    keys.sort_by_key(String::len);

    for key in keys {
        let never_expires = ask_redis::<i64>(link, &["PTTL", &key]).await? < 0;
        let is_number = ask_redis::<i64>(link, &["GET", &key]).await.is_ok();
        if !(never_expires && is_number) && ask_redis(link, &["DEL", &key]).await? {
            return Ok(Some(format!("the key {key}")));
        }
    }
    Ok(None)
}

async fn ask_redis<T: FromRedisValue>(link: &RedisLink, command: &[&str]) -> Result<T, String> {
    let response = link.call(Cmd::new().arg(command)).await;
    response.map_err(|e| e.to_string())
}

async fn send_json(method: &str, server: &str, path: &str, body: &str) -> Result<Value, String> {
    let response = http::request(method, &format!("http://{server}{path}"), body, None).await?;
    serde_json::from_str(&response).map_err(|e| format!("the response to {path}: {e}"))
}

async fn etcd(server: &str, intervention: Intervention, lock: &str) -> Removed {
    let every_key = json!({ "key": "AA==", "range_end": "AA==", "keys_only": true });
    let listed = send_json("POST", server, "/v3/kv/range", &every_key.to_string()).await?;

    for entry in listed["kvs"].as_array().into_iter().flatten() {
        let key = BASE64_STANDARD.decode(entry["key"].as_str().unwrap_or_default());
        let key = String::from_utf8_lossy(&key.unwrap_or_default()).into_owned();
        if !key.contains(lock) {
            continue;
        }

        // Newer releases leave the lease out of a list of keys.
        let one_key = json!({ "key": entry["key"] }).to_string();
        let read = send_json("POST", server, "/v3/kv/range", &one_key).await?;
        let Some(lease) = read["kvs"][0].get("lease") else {
            continue;
        };

        if intervention == Intervention::Delete {
            send_json("POST", server, "/v3/kv/deleterange", &one_key).await?;
            return Ok(Some(format!("the key {key}")));
        }
        let body = json!({ "ID": lease }).to_string();
        send_json("POST", server, "/v3/lease/revoke", &body).await?;
        return Ok(Some(format!("the lease of {key}")));
    }
    Ok(None)
}

/// Deletes the first ephemeral node whose path has the lock's name.
async fn zookeeper(server: &str, lock: &str) -> Removed {
    /// The start of the names of a test's locks. The nodes of its other cases are not searched.
    fn test_of(lock: &str) -> &str {
        lock.split('-').next().unwrap_or(lock)
    }

    let connecting = Client::connector().with_fail_eagerly().connect(server);
    let client = connecting.await.map_err(|e| e.to_string())?;

    let mut paths = vec!["/".to_owned()];
    while let Some(path) = paths.pop() {
        // A node may vanish during the search, or be closed to us.
        let Ok((children, stat)) = client.get_children(&path).await else {
            continue;
        };
        if path.contains(lock) && stat.ephemeral_owner != 0 {
            let deleted = client.delete(&path, None).await;
            deleted.map_err(|e| e.to_string())?;
            return Ok(Some(format!("the node {path}")));
        }

        let parent = path.trim_end_matches('/');
        let children = children.iter().map(|child| format!("{parent}/{child}"));
        paths.extend(children.filter(|path| path.contains(lock) || !path.contains(test_of(lock))));
    }
    Ok(None)
}

async fn consul(server: &str, intervention: Intervention, lock: &str) -> Removed {
    let keys = send_json("GET", server, "/v1/kv/?keys", "").await?;
    let keys = keys.as_array().into_iter().flatten();

    for key in keys.filter_map(Value::as_str).filter(|k| k.contains(lock)) {
        let path = format!("/v1/kv/{key}");
        let entries = send_json("GET", server, &path, "").await?;
        let Some(session) = entries[0]["Session"].as_str() else {
            continue;
        };

        if intervention == Intervention::Delete {
            send_json("DELETE", server, &path, "").await?;
            return Ok(Some(format!("the key {key}")));
        }
        send_json("PUT", server, &format!("/v1/session/destroy/{session}"), "").await?;
        return Ok(Some(format!("the session of {key}")));
    }
    Ok(None)
}

async fn raftlock(service: &SystemConf, intervention: Intervention, lock: &str) -> Removed {
    let endpoints = Vec::from_iter(service.endpoints.iter().map(|e| e.addr.clone()));
    let api = Api::new(&endpoints, TIMEOUT).map_err(|e| e.to_string())?;

    if intervention == Intervention::Delete {
        let broken = api.break_lock(lock, None, OPERATOR_NAME).await.result();
        let grants = broken.map_err(|e| e.to_string())?;
        return Ok((grants > 0).then(|| format!("the grant of {lock}")));
    }

    let shown = api.show(lock).await.result().map_err(|e| e.to_string())?;
    let Some(session) = shown.holders.first().and_then(|h| h["session"].as_str()) else {
        return Ok(None);
    };
    let broken = api.break_session(session, OPERATOR_NAME).await.result();
    broken.map_err(|e| e.to_string())?;
    Ok(Some(format!("the session of {lock}")))
}
