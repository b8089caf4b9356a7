//! The client's administrative API calls. They list and change the cluster's replicas, move buckets
//! (hash partitions of the lock names) between Raft groups, and activate a newer data format.

use std::collections::BTreeMap;

use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use crate::api::Api;
use crate::error::Outcome;
use crate::types::{Buckets, Members};

#[derive(Deserialize)]
struct Upgraded {
    format: u32,
}

impl Api {
    /// `POST /v1/admin/members`: adds the replicas in `add`, given by id and peer address, and
    /// removes those in `remove`. The groups apply the change gradually, which [`Api::members`]
    /// shows. Requires an administrator's token.
    pub async fn change_members(
        &self,
        add: &BTreeMap<u64, String>,
        remove: &[u64],
    ) -> Outcome<Members> {
        let body = json!({ "add": add, "remove": remove });
        // Allow extra time, because the server contacts each new replica to verify its identity.
        let path = "/v1/admin/members";
        self.call(Method::POST, path, Some(body), 5000, None).await
    }

    /// `GET /v1/members`: lists the replicas, as known to the node that responds.
    pub async fn members(&self) -> Outcome<Members> {
        self.call(Method::GET, "/v1/members", None, 0, None).await
    }

    /// `POST /v1/admin/buckets`: distributes these buckets, or all of them, evenly across the
    /// groups `to`. They move gradually, which [`Api::buckets`] shows. Requires an administrator's
    /// token.
    pub async fn move_buckets(&self, buckets: Option<&[u16]>, to: &[u32]) -> Outcome<Buckets> {
        let mut body = json!({ "to": to });
        if let Some(buckets) = buckets {
            body["buckets"] = json!(buckets);
        }
        self.call(Method::POST, "/v1/admin/buckets", Some(body), 0, None)
            .await
    }

    /// `GET /v1/buckets`: a linearizable read.
    pub async fn buckets(&self) -> Outcome<Buckets> {
        self.call(Method::GET, "/v1/buckets", None, 0, None).await
    }

    /// `POST /v1/admin/upgrade`: activates the replicas' newest format, and returns it. Fails with
    /// `old_format` if a replica does not support it. Requires an administrator's token.
    pub async fn upgrade(&self) -> Outcome<u32> {
        let done = self.call(Method::POST, "/v1/admin/upgrade", None, 0, None);
        done.await.map(|done: Upgraded| done.format)
    }
}
