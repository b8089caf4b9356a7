//! The data of etcd, which is read and written through its JSON gateway. The gateway writes bytes
//! in Base64 and 64-bit numbers as text, and it omits a field that has its default value.
//!
//! A key with a lease is transient, and is left out of the changes. Revisions cannot be turned
//! back.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use async_trait::async_trait;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use fencepost_systems::system::http_client;
use futures_util::future::try_join_all;
use serde::Deserialize;
use serde_json::{Value, json};

use super::data::{Access, Data, Kind, Opened, Variables};
use super::error::{DataError, cause};
use super::rows::{Changes, Record, text_of};
use crate::app::cases::request::without_ids;

pub(super) const KIND: Kind = Kind {
    port: 2379,
    client: "etcd",
    uses_wall_clock: false,
    has_only_keys: true,
    variables,
    open: |access| Box::pin(open(access)),
};

const SERVER: &str = "etcd";
/// One zero byte. As both ends of a range, it selects every key.
const ALL_KEYS: &str = "AA==";
/// How many requests are sent at once. The server writes them to its disk together.
const CONCURRENT_REQUESTS: usize = 32;

fn variables(_: &Access, addresses: &[SocketAddr]) -> Variables {
    let urls =
        Vec::from_iter(addresses.iter().map(|address| format!("http://{address}"))).join(",");
    vec![
        ("ETCD_ENDPOINTS", urls.clone()),
        ("ETCDCTL_ENDPOINTS", urls),
    ]
}

async fn open(access: &Access) -> Opened {
    let Some(address) = access.servers.first().copied() else {
        return Ok(None);
    };
    let gateway = Gateway {
        client: http_client()?,
        address,
    };

    // The gateway may be switched off, or it may demand a login.
    let probe = gateway
        .send("kv/range", &json!({ "key": ALL_KEYS }))
        .await?;
    if !probe.status().is_success() {
        return Ok(None);
    }
    Ok(Some(Box::new(Etcd {
        gateway,
        saved: Saved::default(),
        revision: 0,
    })))
}

fn failed(error: reqwest::Error) -> DataError {
    DataError::request(SERVER, &cause(&error))
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry {
    key: String,
    value: String,
    lease: Option<String>,
}

impl Entry {
    fn is_transient(&self) -> bool {
        self.lease.as_ref().is_some_and(|lease| lease != "0")
    }

    fn table(&self) -> String {
        without_ids(&decode(&self.key))
    }

    fn record(&self) -> Record {
        vec![
            ("key".to_owned(), decode(&self.key)),
            ("value".to_owned(), decode(&self.value)),
        ]
    }
}

fn decode(encoded: &str) -> String {
    BASE64_STANDARD
        .decode(encoded)
        .map_or_else(|_| encoded.to_owned(), |bytes| text_of(&bytes))
}

fn number(value: &Value) -> usize {
    value
        .as_str()
        .and_then(|text| text.parse().ok())
        .unwrap_or_default()
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Range {
    header: Value,
    kvs: Vec<Entry>,
    /// How many keys there are, whatever filter the request has.
    count: Value,
}

struct Gateway {
    client: reqwest::Client,
    address: SocketAddr,
}

impl Gateway {
    async fn send(&self, path: &str, body: &Value) -> Result<reqwest::Response, DataError> {
        let request = self
            .client
            .post(format!("http://{}/v3/{path}", self.address));
        request.json(body).send().await.map_err(failed)
    }

    async fn accepted(response: reqwest::Response) -> Result<reqwest::Response, DataError> {
        if response.status().is_success() {
            return Ok(response);
        }
        Err(DataError::request(
            SERVER,
            &response.text().await.map_err(failed)?,
        ))
    }

    async fn post(&self, path: &str, body: &Value) -> Result<Value, DataError> {
        let response = Gateway::accepted(self.send(path, body).await?).await?;
        response.json().await.map_err(failed)
    }

    async fn post_all(&self, path: &str, bodies: Vec<Value>) -> Result<(), DataError> {
        for batch in bodies.chunks(CONCURRENT_REQUESTS) {
            try_join_all(batch.iter().map(|body| self.post(path, body))).await?;
        }
        Ok(())
    }

    /// Reads every key that passes the filter, which is a JSON object of options.
    async fn range(&self, mut filter: Value) -> Result<Range, DataError> {
        filter["key"] = ALL_KEYS.into();
        filter["range_end"] = ALL_KEYS.into();
        let response = Gateway::accepted(self.send("kv/range", &filter).await?).await?;
        response.json().await.map_err(failed)
    }

    /// Lists the leases, the users or the roles.
    async fn list(&self, path: &str, field: &str) -> Result<Vec<Value>, DataError> {
        Ok(items(&self.post(path, &json!({})).await?[field]).to_vec())
    }

    /// Revokes every lease, which deletes its keys and thereby ends its session.
    async fn revoke_leases(&self) -> Result<(), DataError> {
        for lease in self.list("lease/leases", "leases").await? {
            // The lease may just have expired.
            let response = self.send("lease/revoke", &lease).await?;
            if response.status() != reqwest::StatusCode::NOT_FOUND {
                Gateway::accepted(response).await?;
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct Saved {
    entries: BTreeMap<String, Entry>,
    /// The requests that grant the leases again.
    leases: Vec<Value>,
    users: Vec<Value>,
    roles: Vec<Value>,
}

/// How the keys differ from the saved ones.
struct Difference<'a> {
    written: Vec<Entry>,
    /// The saved entries that have been overwritten or deleted.
    lost: Vec<&'a Entry>,
}

struct Etcd {
    gateway: Gateway,
    saved: Saved,
    /// The last revision at which the keys were as they had been saved.
    revision: usize,
}

impl Etcd {
    async fn difference(&self) -> Result<Difference<'_>, DataError> {
        let saved = &self.saved.entries;
        let range = self
            .gateway
            .range(json!({ "min_mod_revision": self.revision + 1 }))
            .await?;
        let mut lost = Vec::from_iter(range.kvs.iter().filter_map(|entry| saved.get(&entry.key)));

        // Only the count shows that a key has been deleted.
        if number(&range.count) != saved.len() - lost.len() + range.kvs.len() {
            let all = self.gateway.range(json!({ "keys_only": true })).await?;
            let present = BTreeSet::from_iter(all.kvs.into_iter().map(|entry| entry.key));
            lost.extend(saved.values().filter(|entry| !present.contains(&entry.key)));
        }
        Ok(Difference {
            written: range.kvs,
            lost,
        })
    }

    async fn restore_keys(&self) -> Result<(), DataError> {
        let Difference { written, lost } = self.difference().await?;

        // Deleting a key first makes its version the same in every case.
        let deletions = written.iter().map(|entry| json!({ "key": entry.key }));
        self.gateway
            .post_all("kv/deleterange", deletions.collect())
            .await?;

        let writes = lost.iter().map(|entry| {
            let lease = entry.lease.as_deref().unwrap_or("0");
            json!({ "key": entry.key, "value": entry.value, "lease": lease })
        });
        self.gateway.post_all("kv/put", writes.collect()).await
    }

    async fn delete_new_logins(&self) -> Result<(), DataError> {
        for user in self.gateway.list("auth/user/list", "users").await? {
            if !self.saved.users.contains(&user) {
                self.gateway
                    .post("auth/user/delete", &json!({ "name": user }))
                    .await?;
            }
        }
        for role in self.gateway.list("auth/role/list", "roles").await? {
            if !self.saved.roles.contains(&role) {
                self.gateway
                    .post("auth/role/delete", &json!({ "role": role }))
                    .await?;
            }
        }
        Ok(())
    }
}

#[async_trait(?Send)]
impl Data for Etcd {
    async fn save(&mut self) -> Result<(), DataError> {
        // The leases are read first, so that each saved key finds its own among them.
        let mut leases = Vec::new();
        for lease in self.gateway.list("lease/leases", "leases").await? {
            let state = self.gateway.post("lease/timetolive", &lease).await?;
            leases.push(json!({ "ID": lease["ID"], "TTL": number(&state["TTL"]).max(1) }));
        }

        let range = self.gateway.range(json!({})).await?;
        self.revision = number(&range.header["revision"]);
        self.saved = Saved {
            entries: range
                .kvs
                .into_iter()
                .map(|entry| (entry.key.clone(), entry))
                .collect(),
            leases,
            users: self.gateway.list("auth/user/list", "users").await?,
            roles: self.gateway.list("auth/role/list", "roles").await?,
        };
        Ok(())
    }

    async fn restore(&mut self) -> Result<(), DataError> {
        self.gateway.revoke_leases().await?;
        self.gateway
            .post_all("lease/grant", self.saved.leases.clone())
            .await?;
        self.restore_keys().await?;
        self.delete_new_logins().await?;

        let range = self.gateway.range(json!({ "count_only": true })).await?;
        self.revision = number(&range.header["revision"]);
        Ok(())
    }

    async fn changes(&mut self) -> Result<Changes, DataError> {
        let Difference { written, lost } = self.difference().await?;

        let mut changes = Changes::default();
        for entry in written.iter().filter(|entry| !entry.is_transient()) {
            changes.add(&entry.table(), entry.record());
        }
        for entry in lost.iter().filter(|entry| !entry.is_transient()) {
            changes.remove(&entry.table(), entry.record());
        }
        Ok(changes)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::app::services::rows::record;

    #[test]
    fn omitted_fields_have_their_defaults() {
        let response =
            r#"{"kvs": [{"key": "L2pvYnMvMTc="}, {"key": "YQ==", "lease": "7"}], "count": "2"}"#;
        let range: Range = serde_json::from_str(response).unwrap();

        assert_eq!(number(&range.count), 2);
        assert_eq!(range.kvs[0].table(), "/jobs/*");
        assert_eq!(
            range.kvs[0].record(),
            record(&[("key", "/jobs/17"), ("value", "")])
        );
        assert_eq!(
            Vec::from_iter(range.kvs.iter().map(Entry::is_transient)),
            [false, true]
        );
    }
}
