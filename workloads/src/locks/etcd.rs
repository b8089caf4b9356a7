//! A lock client for etcd, which follows etcd's own recipe. Each acquire queues a key that is
//! attached to an etcd lease, and a waiter then blocks in etcd's lock service. The fencing token is
//! the key's create revision.
//!
//! Revoking a lease deletes all of its keys, and a waiter that gives up revokes its lease. To keep
//! that from affecting the client's other locks, a lease serves only one acquire or grant at a
//! time. It is reused only after a successful release. After any other outcome the client stops
//! renewing the lease, so any key that is still attached expires with it.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::join_all;
use parking_lot::Mutex;

use super::client::{
    BoxedLock, CallError, ConfError, Grant, LockClient, LockContext, LockKind, Signals, Want,
};
use super::session::Session;
use crate::protocol::{Fence, Mode};
use crate::wire::etcd::{EtcdLink, created_at, etcdserverpb as pb, exists, op};

pub(crate) const KIND: LockKind = LockKind {
    name: "etcd",
    about: "etcd: lease and lock service, fence = create revision of the lock's key",
    params: &[],
    new,
};

/// The shortest time for which a waiter stays in the queue.
const TRY: Duration = Duration::from_millis(100);

type Lease = Session<i64>;

struct Etcd {
    link: Arc<EtcdLink>,
    /// A lease without a key, for the next acquire.
    spare: Mutex<Option<Lease>>,
    /// The lease of each grant that has not been released, by owner.
    held: Mutex<HashMap<Arc<str>, Lease>>,
    timeout: Duration,
    signals: Signals,
    mistake: Option<&'static str>,
}

fn new(cx: LockContext) -> Result<BoxedLock, ConfError> {
    let addrs: Vec<&str> = cx
        .system
        .endpoints
        .iter()
        .map(|e| e.addr.as_str())
        .collect();
    let link = EtcdLink::new(&addrs, (cx.worker + cx.client) as usize, cx.timeout)?;
    Ok(Box::new(Etcd {
        link: Arc::new(link),
        spare: Mutex::default(),
        held: Mutex::default(),
        timeout: cx.timeout,
        signals: cx.signals,
        mistake: cx.mistake,
    }))
}

fn name_of(key: &str) -> String {
    format!("fencepost/lock/{key}")
}

fn first_in_queue(name: &str) -> pb::RangeRequest {
    pb::RangeRequest {
        key: format!("{name}/").into(),
        range_end: format!("{name}0").into(),
        limit: 1,
        sort_order: pb::range_request::SortOrder::Ascend as i32,
        sort_target: pb::range_request::SortTarget::Create as i32,
        ..Default::default()
    }
}

/// Splits an owner id into the grant's key and create revision.
fn parts(owner: &str) -> Result<(&str, i64), CallError> {
    owner
        .rsplit_once('#')
        .and_then(|(key, rev)| Some((key, rev.parse().ok()?)))
        .ok_or_else(|| CallError::definite(format!("not a valid etcd lock owner: {owner}")))
}

impl Etcd {
    async fn open(&self, ttl: Duration) -> Result<Lease, CallError> {
        let seconds = ttl.as_millis().div_ceil(1000) as i64;
        let sent = Instant::now();
        // If the response is lost, the lease has no keys and simply expires, so the error is
        // definite.
        let (id, granted) = self
            .link
            .grant(seconds)
            .await
            .map_err(|e| CallError::definite(format!("no lease: {e}")))?;
        Ok(Session {
            id,
            ttl: Duration::from_secs(granted),
            sent,
        })
    }

    /// Returns a lease that has no key and at least half of its TTL left.
    async fn lease(&self, ttl: Duration) -> Result<Lease, CallError> {
        let spare = self.spare.lock().take();
        if let Some(spare) = spare {
            if spare.is_fresh() {
                return Ok(spare);
            }
            if let Ok(fresh) = self.keepalive(spare.id).await {
                return Ok(fresh);
            }
        }
        self.open(ttl).await
    }

    async fn keepalive(&self, id: i64) -> Result<Lease, CallError> {
        let sent = Instant::now();
        match self.link.keepalive(id).await? {
            0 => Err(CallError::not_held()),
            seconds => Ok(Session {
                id,
                ttl: Duration::from_secs(seconds),
                sent,
            }),
        }
    }

    /// Returns true if the first key in the queue of lock `name` is not `own`.
    async fn is_held_by_another(&self, name: &str, own: &str) -> Result<bool, CallError> {
        let first = self.link.range(first_in_queue(name)).await?.kvs;
        Ok(first.iter().any(|kv| kv.key != own.as_bytes()))
    }

    /// Returns the key's create revision, or `None` if the key is gone.
    async fn created(&self, key: &str) -> Result<Option<i64>, CallError> {
        let request = pb::RangeRequest {
            key: key.into(),
            ..Default::default()
        };
        Ok(self
            .link
            .range(request)
            .await?
            .kvs
            .first()
            .map(|kv| kv.create_revision))
    }

    /// Queues `key` and reads the head of the queue in one transaction. Returns the key's create
    /// revision if it is the head. A separate read would wait for the server's disk, and so hide a
    /// grant that is acknowledged before it is durable.
    async fn enqueue(&self, name: &str, key: &str, lease: i64) -> Result<Option<i64>, CallError> {
        use pb::request_op::Request::{RequestPut, RequestRange};
        let put = pb::PutRequest {
            key: key.into(),
            value: Vec::new(),
            lease,
        };
        let read_head = op(RequestRange(first_in_queue(name)));
        let txn = pb::TxnRequest {
            compare: vec![created_at(key, 0)],
            success: vec![op(RequestPut(put)), read_head.clone()],
            failure: vec![read_head],
        };
        let last = self.link.txn(txn).await?.responses.pop();
        let Some(pb::response_op::Response::ResponseRange(head)) = last.and_then(|r| r.response)
        else {
            return Err(CallError::unknown(
                "the response lacks the head of the queue",
            ));
        };
        let own = head.kvs.iter().find(|kv| kv.key == key.as_bytes());
        Ok(own.map(|kv| kv.create_revision))
    }

    /// Waits until the queued key is the head, and returns its create revision.
    async fn await_turn(&self, want: &Want, lease: &mut Lease) -> Result<i64, CallError> {
        let Some(key) = self.queue(want, lease).await? else {
            return Err(self.leave(lease).await);
        };
        match self.created(&key).await {
            Ok(Some(revision)) => Ok(revision),
            Ok(None) if self.mistake == Some("no-second-look") => Ok(0),
            Ok(None) => Err(CallError::definite(
                "the lease ended while waiting in the queue",
            )),
            Err(e) => Err(CallError::unknown(format!(
                "locked, but its fence is unknown: {e}"
            ))),
        }
    }

    /// Waits in the queue and keeps the lease alive. Returns `None` if the lock is still busy at
    /// the end.
    async fn queue(&self, want: &Want, lease: &mut Lease) -> Result<Option<String>, CallError> {
        let name = name_of(&want.key);
        let lock = self
            .link
            .lock(&name, lease.id, want.wait.max(TRY) + self.timeout);
        tokio::pin!(lock);
        let own = format!("{name}/{:x}", lease.id);
        let mut until = Instant::now() + want.wait.max(TRY);
        let mut next = lease.due();
        self.signals.queued(want.request);
        loop {
            let wake = next.min(until);
            tokio::select! {
                biased;
                key = &mut lock => {
                    // The response is the only message that a waiter gets, so it counts as the
                    // wake-up.
                    if key.is_ok() {
                        self.signals.woken(want.request);
                    }
                    // The key is already queued, so no error leaves the lock untouched.
                    let key = key.map_err(CallError::into_unknown);
                    return key.map(|k| Some(String::from_utf8_lossy(&k).into_owned()));
                }
                () = tokio::time::sleep_until(wake.into()) => {}
            }
            let now = Instant::now();
            if now >= until {
                // A slow response does not prove that the lock is busy.
                let busy = self.is_held_by_another(&name, &own).await;
                if busy.map_err(CallError::into_unknown)? {
                    return Ok(None);
                }
                until = Instant::now() + TRY;
            }
            if now >= next {
                match self.keepalive(lease.id).await {
                    Ok(fresh) => *lease = fresh,
                    Err(e)
                        if e == CallError::not_held() && self.mistake != Some("no-second-look") =>
                    {
                        return Err(CallError::definite(
                            "the lease ended while waiting in the queue",
                        ));
                    }
                    Err(_) => {}
                }
                next = lease.due().max(now + lease.ttl / 20);
            }
        }
    }

    /// Leaves the queue by revoking the lease, which deletes its current key and prevents a late
    /// one.
    async fn leave(&self, lease: &Lease) -> CallError {
        match self.link.revoke(lease.id).await {
            Ok(()) => CallError::busy(),
            Err(e) => CallError::unknown(format!("still in the queue: {e}")),
        }
    }
}

/// Builds a transaction that deletes a key if `condition` holds.
fn delete_if(key: &str, condition: pb::Compare) -> pb::TxnRequest {
    let delete = pb::DeleteRangeRequest { key: key.into() };
    pb::TxnRequest {
        compare: vec![condition],
        success: vec![op(pb::request_op::Request::RequestDeleteRange(delete))],
        failure: vec![],
    }
}

impl Etcd {
    /// The seeded bug `repeated-unlock` (etcd#22082). It deletes the key by name, and retries later
    /// if the response was lost. By then the client may have locked again with the same lease and
    /// name.
    async fn release_by_name(&self, key: &str) -> Result<bool, CallError> {
        let txn = delete_if(key, exists(key));
        let answer = self.link.txn(txn.clone()).await;
        if matches!(answer, Err(CallError::Unknown(_))) {
            let (link, pause) = (self.link.clone(), self.timeout);
            tokio::spawn(async move {
                tokio::time::sleep(pause).await;
                // The result of the retry is ignored.
                let _ = link.txn(txn).await;
            });
        }
        answer.map(|a| a.succeeded)
    }
}

#[async_trait]
impl LockClient for Etcd {
    async fn acquire(&self, want: &Want) -> Result<Grant, CallError> {
        if want.mode != Mode::Exclusive {
            return Err(CallError::definite(
                "this lock supports only the exclusive mode",
            ));
        }
        let ttl = want
            .ttl
            .ok_or_else(|| CallError::definite("etcd needs a ttl_ms"))?;
        let began = Instant::now();
        let mut lease = self.lease(ttl).await?;
        let name = name_of(&want.key);
        let key = format!("{name}/{:x}", lease.id);
        let revision = match self.enqueue(&name, &key, lease.id).await? {
            Some(revision) => revision,
            None if want.wait.is_zero() => return Err(self.leave(&lease).await),
            None => self.await_turn(want, &mut lease).await?,
        };
        let (ttl, sent) = lease.lease(began);
        let owner: Arc<str> = format!("{key}#{revision}").into();
        self.held.lock().insert(owner.clone(), lease);
        Ok(Grant {
            key: want.key.clone(),
            mode: want.mode,
            owner,
            fence: (revision > 0).then_some(Fence(revision.unsigned_abs())),
            ttl: Some(ttl),
            sent,
        })
    }

    async fn renew(&self, grant: &Grant, _ttl: Duration) -> Result<Duration, CallError> {
        let (key, revision) = parts(&grant.owner)?;
        let held = self.held.lock().get(&grant.owner).map(|lease| lease.id);
        let Some(id) = held else {
            // Its lease may be alive for another grant, so a keepalive would prove nothing.
            return Err(match self.created(key).await {
                Ok(created) if created != Some(revision) => CallError::not_held(),
                _ => CallError::definite("the grant was abandoned"),
            });
        };
        let fresh = self.keepalive(id).await?;
        let ttl = fresh.ttl;
        if let Some(known) = self.held.lock().get_mut(&grant.owner) {
            *known = fresh;
        }
        Ok(ttl)
    }

    async fn release(&self, grant: &Grant) -> Result<bool, CallError> {
        let (key, revision) = parts(&grant.owner)?;
        let lease = self.held.lock().remove(&grant.owner);
        let by_name = self.mistake == Some("repeated-unlock");
        let released = if by_name {
            self.release_by_name(key).await
        } else {
            let delete = delete_if(key, created_at(key, revision));
            self.link.txn(delete).await.map(|a| a.succeeded)
        };
        if lease.is_some() && (released == Ok(true) || by_name) {
            *self.spare.lock() = lease;
        }
        released
    }

    async fn close(&self) {
        let held = std::mem::take(&mut *self.held.lock());
        let spare = self.spare.lock().take();
        let leases = held.into_values().chain(spare);
        // A lease that cannot be revoked expires.
        join_all(leases.map(|lease| self.link.revoke(lease.id))).await;
    }
}

#[cfg(test)]
#[path = "etcd_tests.rs"]
mod tests;
