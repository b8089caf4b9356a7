//! A store in etcd, for the data that a lock protects. Each operation is one transaction that
//! checks its fencing token against the highest so far, applies the change and appends to an
//! operation log. Tokens are stored as 20 digits, so that etcd's byte comparison orders them
//! numerically. The log is ordered by the create revisions of its keys.
//!
//! `addr` may list several servers, separated by commas. With the parameter `raise_on_read`
//! (default true), reads raise the highest token too. `guarded` (default false) is for etcd locks,
//! and replaces the token check: a write is accepted only if the writer's lock key still exists
//! with the same create revision.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use fencepost_history::Refusal;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use tonic::transport::Channel;

use super::store::{
    Armed, BoxedStore, Change, FinalState, Home, Store, StoreAdmin, StoreContext, StoreKind,
};
use super::text::parse;
use crate::locks::client::{CallError, ConfError, param};
use crate::protocol::{Fence, Hold, Item};
use crate::wire::etcd::{EtcdLink, created_at, etcdserverpb as pb, op, put};

pub(crate) const KIND: StoreKind = StoreKind {
    name: "etcd",
    about: "etcd, with a transaction that compares the fencing token or, if `guarded`, the lock's key",
    home: Home::Cluster,
    new,
    admin,
};

const ROOT: &str = "fencepost/store";

/// How many log lines are fetched per request.
const PAGE: i64 = 2_000;

struct Inner {
    link: EtcdLink,
    fenced: bool,
    raise_on_read: bool,
    guarded: bool,
    /// The keys whose highest-token entry is known to exist.
    ready: Mutex<Vec<Arc<str>>>,
}

#[derive(Clone)]
struct EtcdStore(Arc<Inner>);

fn open(cx: StoreContext) -> Result<EtcdStore, ConfError> {
    let p = &cx.conf.params;
    let addrs: Vec<&str> = cx.conf.addr.split(',').filter(|a| !a.is_empty()).collect();
    Ok(EtcdStore(Arc::new(Inner {
        link: EtcdLink::new(&addrs, (cx.worker + cx.client) as usize, cx.timeout)?,
        fenced: cx.conf.fenced,
        raise_on_read: param(p, "raise_on_read", true)?,
        guarded: param(p, "guarded", false)?,
        ready: Mutex::default(),
    })))
}

fn new(cx: StoreContext) -> Result<BoxedStore, ConfError> {
    Ok(Box::new(open(cx)?))
}

fn admin(cx: StoreContext) -> Result<Box<dyn StoreAdmin>, ConfError> {
    Ok(Box::new(open(cx)?))
}

fn slot(key: &str, part: &str) -> String {
    format!("{ROOT}/slot/{key}/{part}")
}

fn digits(fence: Fence) -> String {
    format!("{:020}", fence.0)
}

fn text<T: serde::Serialize>(v: &T) -> Vec<u8> {
    serde_json::to_vec(v).expect("invariant: items encode")
}

fn range(key: String) -> pb::RequestOp {
    let request = pb::RangeRequest {
        key: key.into(),
        ..Default::default()
    };
    op(pb::request_op::Request::RequestRange(request))
}

/// Returns the value from a transaction's first response, which is a range.
fn found(answer: &pb::TxnResponse) -> Option<&[u8]> {
    match answer.responses.first()?.response.as_ref()? {
        pb::response_op::Response::ResponseRange(r) => r.kvs.first().map(|kv| kv.value.as_slice()),
        _ => None,
    }
}

impl Inner {
    /// Creates the key's highest-token entry if it is missing, so that there is something to
    /// compare with.
    async fn prepare(&self, key: &Arc<str>) -> Result<(), CallError> {
        let known = |ready: &Mutex<Vec<Arc<str>>>| ready.lock().contains(key);
        if known(&self.ready) {
            return Ok(());
        }
        let highest = slot(key, "highest");
        let txn = pb::TxnRequest {
            compare: vec![created_at(&highest, 0)],
            success: vec![put(highest, digits(Fence(0)))],
            failure: vec![],
        };
        // The error is definite, because the operation itself has not been sent.
        self.link
            .txn(txn)
            .await
            .map_err(|e| CallError::definite(e.to_string()))?;
        self.ready.lock().push(key.clone());
        Ok(())
    }

    fn compare(&self, at: &Hold, is_read: bool) -> Vec<pb::Compare> {
        if is_read && !self.raise_on_read {
            return vec![];
        }
        if self.guarded {
            let guard = at
                .owner
                .rsplit_once('#')
                .and_then(|(k, r)| Some((k, r.parse().ok()?)));
            return match guard {
                Some((key, revision)) if !is_read => vec![created_at(key, revision)],
                _ => vec![],
            };
        }
        match at.fence.filter(|_| self.fenced) {
            None => vec![],
            // etcd has no `<=`, so compare with `<` against the smallest string above the token.
            Some(fence) => vec![pb::Compare {
                result: pb::compare::CompareResult::Less as i32,
                target: pb::compare::CompareTarget::Value as i32,
                key: slot(&at.key, "highest").into(),
                target_union: Some(pb::compare::TargetUnion::Value(
                    (digits(fence) + "\0").into_bytes(),
                )),
            }],
        }
    }

    /// Builds the transaction for one operation. `apply` runs if the operation is accepted.
    fn txn(&self, word: &str, at: &Hold, apply: pb::RequestOp, more: Json) -> pb::TxnRequest {
        let is_read = word == "read";
        let mut line = json!({"op": word, "key": at.key, "fence": at.fence, "owner": at.owner});
        if let (Some(line), Json::Object(more)) = (line.as_object_mut(), more) {
            line.extend(more);
        }
        let log = format!("{ROOT}/log/{:032x}", rand::random::<u128>());
        let with = |accepted: bool| {
            let mut line = line.clone();
            line["accepted"] = accepted.into();
            put(log.clone(), text(&line))
        };
        let mut success = vec![apply, with(true)];
        let raises = self.fenced && !self.guarded && (!is_read || self.raise_on_read);
        if let Some(fence) = at.fence.filter(|_| raises) {
            success.push(put(slot(&at.key, "highest"), digits(fence)));
        }
        pb::TxnRequest {
            compare: self.compare(at, is_read),
            success,
            failure: vec![with(false)],
        }
    }

    async fn fetch(&self, at: &Hold, part: &str) -> Result<Option<Vec<u8>>, CallError> {
        self.prepare(&at.key).await?;
        let txn = self.txn(
            "read",
            at,
            range(slot(&at.key, part)),
            json!({"part": part}),
        );
        let answer = self.link.txn(txn).await?;
        if answer.succeeded {
            Ok(found(&answer).map(<[u8]>::to_vec))
        } else {
            Err(CallError::definite(Refusal::StaleFence.name()))
        }
    }

    async fn get(&self, key: String) -> Result<Option<Vec<u8>>, CallError> {
        let request = pb::RangeRequest {
            key: key.into(),
            ..Default::default()
        };
        Ok(self
            .link
            .range(request)
            .await?
            .kvs
            .into_iter()
            .next()
            .map(|kv| kv.value))
    }
}

#[async_trait]
impl Store for EtcdStore {
    async fn read(&self, at: &Hold) -> Result<Option<Item>, CallError> {
        parse(self.0.fetch(at, "value").await?)
    }

    async fn read_set(&self, at: &Hold) -> Result<Vec<Item>, CallError> {
        Ok(parse(self.0.fetch(at, "set").await?)?.unwrap_or_default())
    }

    async fn arm(&self, at: &Hold, change: Change) -> Result<Box<dyn Armed>, CallError> {
        self.0.prepare(&at.key).await?;
        let txn = match change {
            Change::Write { value, prev } => {
                let apply = put(slot(&at.key, "value"), text(&value));
                self.0
                    .txn("write", at, apply, json!({"value": value, "prev": prev}))
            }
            Change::Add { element, set } => {
                let apply = put(slot(&at.key, "set"), text(&set));
                self.0.txn("add", at, apply, json!({"element": element}))
            }
        };
        let channel = self.0.link.channel().await?;
        Ok(Box::new(Shot {
            inner: self.0.clone(),
            channel,
            txn,
        }))
    }
}

struct Shot {
    inner: Arc<Inner>,
    channel: Channel,
    txn: pb::TxnRequest,
}

#[async_trait]
impl Armed for Shot {
    async fn fire(self: Box<Self>) -> Result<(), CallError> {
        let Shot {
            inner,
            channel,
            txn,
        } = *self;
        match inner.link.txn_on(channel, txn).await?.succeeded {
            true => Ok(()),
            false => Err(CallError::definite(Refusal::StaleFence.name())),
        }
    }
}

/// Replays log lines in order, to add the fields that depend on earlier lines.
#[derive(Default)]
struct Replay {
    seq: u64,
    slots: HashMap<String, (Json, Option<u64>)>,
}

impl Replay {
    fn line(&mut self, raw: &[u8], revision: i64) -> Result<String, CallError> {
        let mut line: Json = serde_json::from_slice(raw).map_err(|e| {
            CallError::definite(format!("the store's log has an invalid entry: {e}"))
        })?;
        self.seq += 1;
        let key = line["key"].as_str().unwrap_or_default().to_owned();
        let (value, highest) = self.slots.entry(key).or_insert((Json::Null, None));
        if line["accepted"] == true {
            *highest = (*highest).max(line["fence"].as_u64());
            if line["op"] == "write" {
                value.clone_from(&line["value"]);
            }
        } else {
            line["reason"] = "stale-fence".into();
        }
        if line["op"] == "read" && line["part"] == "value" {
            line["value"] = value.clone();
        }
        line["seq"] = self.seq.into();
        line["time"] = revision.into();
        line["highest"] = json!(highest);
        if let Some(line) = line.as_object_mut() {
            line.remove("part");
        }
        Ok(line.to_string())
    }
}

#[async_trait]
impl StoreAdmin for EtcdStore {
    async fn final_state(&self, key: &str) -> Result<FinalState, CallError> {
        Ok(FinalState {
            value: parse(self.0.get(slot(key, "value")).await?)?,
            set: parse(self.0.get(slot(key, "set")).await?)?.unwrap_or_default(),
        })
    }

    /// The `time` field holds the revision, because etcd provides no timestamps.
    async fn export_log(&self) -> Result<Option<Vec<String>>, CallError> {
        let (mut lines, mut replay, mut from) = (Vec::new(), Replay::default(), 0);
        loop {
            let request = pb::RangeRequest {
                key: format!("{ROOT}/log/").into(),
                range_end: format!("{ROOT}/log0").into(),
                limit: PAGE,
                sort_order: pb::range_request::SortOrder::Ascend as i32,
                sort_target: pb::range_request::SortTarget::Create as i32,
                min_create_revision: from,
            };
            let page = self.0.link.range(request).await?.kvs;
            let Some(last) = page.last() else {
                return Ok(Some(lines));
            };
            from = last.create_revision + 1;
            for kv in &page {
                lines.push(replay.line(&kv.value, kv.create_revision)?);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::{etcd, lock, store_context, trial, want};

    #[tokio::test]
    #[ignore = "needs etcd"]
    async fn it_keeps_the_rules_of_every_store() {
        let server = etcd();
        let make = |fenced| store_context("etcd", &server.addr, fenced);
        trial::fenced(&*new(make(true)).unwrap(), &*admin(make(true)).unwrap()).await;
        trial::unfenced(&*new(make(false)).unwrap(), &*admin(make(false)).unwrap()).await;
    }

    #[tokio::test]
    #[ignore = "needs etcd"]
    async fn a_guarded_write_needs_the_lock_to_be_still_there() {
        let server = etcd();
        let mut cx = store_context("etcd", &server.addr, true);
        cx.conf.params = crate::testing::params(json!({"guarded": true}));
        let (store, locks) = (new(cx).unwrap(), lock("etcd", &[&server.addr], 0));
        let held = locks.acquire(&want("L0", 2_000, 0)).await.unwrap();
        let at = Hold {
            client: 0,
            key: "L0".into(),
            owner: held.owner.clone(),
            fence: held.fence,
        };
        let write = |value: &str| {
            let change = Change::Write {
                value: Item::str(value),
                prev: None,
            };
            let (store, at) = (&store, &at);
            async move { store.arm(at, change).await?.fire().await }
        };
        write("a").await.unwrap();
        locks.release(&held).await.unwrap();
        assert_eq!(
            write("b").await.unwrap_err(),
            CallError::definite("stale-fence")
        );
    }
}
