//! The gRPC connection to an etcd cluster, which the etcd lock client and store share. Calls go to
//! one server at a time, and are never resent.
//!
//! etcd's client library is not used, because it balances across servers, retries, and needs protoc
//! to build. `proto/` has the few messages that are needed, and the code that is generated from
//! them.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{ConnectError, Response, Status};

use crate::locks::client::{CallError, ConfError};

#[allow(clippy::all, missing_docs, unreachable_pub)]
pub(crate) mod etcdserverpb {
    include!("../../proto/generated/etcdserverpb.rs");
}

#[allow(clippy::all, missing_docs, unreachable_pub)]
pub(crate) mod v3lockpb {
    include!("../../proto/generated/v3lockpb.rs");
}

use etcdserverpb as pb;
use pb::kv_client::KvClient;
use pb::lease_client::LeaseClient;
use v3lockpb::lock_client::LockClient;

/// The maximum response size. The exported log is fetched in much smaller pages.
const MAX_ANSWER: usize = 64 << 20;

/// One client's connection to a cluster. It uses one server until a call fails.
pub(crate) struct EtcdLink {
    endpoints: Vec<Endpoint>,
    at: AtomicUsize,
    channel: Mutex<Option<Channel>>,
    timeout: Duration,
}

impl EtcdLink {
    /// `addrs` are `host:port`, and `first` is the index of the one to try first.
    ///
    /// # Errors
    /// Fails if `addrs` is empty or has an invalid address.
    pub(crate) fn new(addrs: &[&str], first: usize, timeout: Duration) -> Result<Self, ConfError> {
        let endpoints = addrs
            .iter()
            .map(|a| {
                Endpoint::from_shared(format!("http://{a}"))
                    .map(|e| e.connect_timeout(timeout).tcp_nodelay(true))
                    .map_err(|e| ConfError(format!("etcd endpoint \"{a}\": {e}")))
            })
            .collect::<Result<Vec<_>, _>>()?;
        if endpoints.is_empty() {
            return Err(ConfError("etcd needs an endpoint".into()));
        }
        Ok(EtcdLink {
            endpoints,
            at: AtomicUsize::new(first),
            channel: Mutex::new(None),
            timeout,
        })
    }

    /// Returns the open channel, or connects to the next reachable server.
    ///
    /// # Errors
    /// Errors are definite, because nothing was sent.
    pub(crate) async fn channel(&self) -> Result<Channel, CallError> {
        if let Some(channel) = self.channel.lock().clone() {
            return Ok(channel);
        }
        let mut why = String::new();
        for _ in 0..self.endpoints.len() {
            let at = self.at.load(Ordering::Relaxed) % self.endpoints.len();
            match timeout(self.timeout, self.endpoints[at].connect()).await {
                Ok(Ok(channel)) => {
                    *self.channel.lock() = Some(channel.clone());
                    return Ok(channel);
                }
                Ok(Err(e)) => why = source_of(&e),
                Err(_) => why = "timeout".into(),
            }
            self.at.fetch_add(1, Ordering::Relaxed);
        }
        Err(CallError::definite(format!("connect: {why}")))
    }

    /// Runs one call with a timeout, and classifies its error. After an unknown error, or if the
    /// server is gone, the next call goes to another server.
    ///
    /// # Errors
    /// An error is definite if etcd reports that it rejected the request.
    pub(crate) async fn bounded<T>(
        &self,
        within: Duration,
        call: impl Future<Output = Result<Response<T>, Status>>,
    ) -> Result<T, CallError> {
        let result = match timeout(within, call).await {
            Ok(Ok(answer)) => return Ok(answer.into_inner()),
            Ok(Err(status)) => Err(classify(&status)),
            Err(_) => Err(CallError::unknown("timeout")),
        };
        let gone = matches!(&result, Err(e) if *e == not_there());
        if gone || matches!(result, Err(CallError::Unknown(_))) {
            *self.channel.lock() = None;
            self.at.fetch_add(1, Ordering::Relaxed);
        }
        result
    }

    pub(crate) async fn range(
        &self,
        request: pb::RangeRequest,
    ) -> Result<pb::RangeResponse, CallError> {
        let mut kv = KvClient::new(self.channel().await?).max_decoding_message_size(MAX_ANSWER);
        self.bounded(self.timeout, kv.range(request)).await
    }

    pub(crate) async fn txn(&self, request: pb::TxnRequest) -> Result<pb::TxnResponse, CallError> {
        let channel = self.channel().await?;
        self.txn_on(channel, request).await
    }

    /// Like `txn`, on a channel that is already open.
    pub(crate) async fn txn_on(
        &self,
        channel: Channel,
        request: pb::TxnRequest,
    ) -> Result<pb::TxnResponse, CallError> {
        let mut kv = KvClient::new(channel).max_decoding_message_size(MAX_ANSWER);
        self.bounded(self.timeout, kv.txn(request)).await
    }

    /// Creates a lease. Returns its id and its granted TTL in seconds.
    pub(crate) async fn grant(&self, ttl: i64) -> Result<(i64, u64), CallError> {
        let mut lease = LeaseClient::new(self.channel().await?);
        let request = pb::LeaseGrantRequest { ttl, id: 0 };
        let got = self
            .bounded(self.timeout, lease.lease_grant(request))
            .await?;
        Ok((got.id, u64::try_from(got.ttl).unwrap_or(0)))
    }

    /// Ends a lease and deletes its keys. It succeeds if the lease has already ended.
    pub(crate) async fn revoke(&self, id: i64) -> Result<(), CallError> {
        let mut lease = LeaseClient::new(self.channel().await?);
        let request = pb::LeaseRevokeRequest { id };
        match self
            .bounded(self.timeout, lease.lease_revoke(request))
            .await
        {
            Err(e) if e != lease_not_found() => Err(e),
            _ => Ok(()),
        }
    }

    /// Renews a lease once. Returns its TTL in seconds, or 0 if it has ended.
    pub(crate) async fn keepalive(&self, id: i64) -> Result<u64, CallError> {
        let mut lease = LeaseClient::new(self.channel().await?);
        let requests = futures_util::stream::iter([pb::LeaseKeepAliveRequest { id }]);
        let call = async {
            let mut answers = lease.lease_keep_alive(requests).await?.into_inner();
            let answer = answers.message().await?;
            answer
                .map(Response::new)
                .ok_or_else(|| Status::unknown("the stream ended"))
        };
        let got = self.bounded(self.timeout, call).await?;
        Ok(u64::try_from(got.ttl).unwrap_or(0))
    }

    /// Waits for lock `name` under a lease, and returns the key that holds it.
    pub(crate) async fn lock(
        &self,
        name: &str,
        lease: i64,
        within: Duration,
    ) -> Result<Vec<u8>, CallError> {
        let mut lock = LockClient::new(self.channel().await?);
        let request = v3lockpb::LockRequest {
            name: name.into(),
            lease,
        };
        match self.bounded(within, lock.lock(request)).await {
            Ok(response) => Ok(response.key),
            Err(e) if e == not_there() || e == lease_not_found() => Err(e),
            // The server puts the key, waits, and reads the key again (`Mutex.Lock` in
            // `client/v3/concurrency/mutex.go`). A later step may be the one that was rejected.
            Err(e) => Err(e.into_unknown()),
        }
    }
}

const LEASE_NOT_FOUND: &str = "etcdserver: requested lease not found";

/// Errors with which etcd rejects a request without applying it (`api/v3rpc/rpctypes/error.go`).
///
/// The gRPC code is not enough. "database space exceeded" has the same code as "too many requests",
/// but `quotaApplierV3.Txn` returns it after it has applied the transaction.
const REJECTIONS: &[&str] = &[
    LEASE_NOT_FOUND,
    "etcdserver: duplicate key given in txn request",
    "etcdserver: invalid auth token",
    "etcdserver: key is not provided",
    "etcdserver: permission denied",
    "etcdserver: request is too large",
    "etcdserver: too large lease TTL",
    "etcdserver: too many operations in txn request",
    "etcdserver: too many requests",
    "etcdserver: user name is empty",
];

fn classify(status: &Status) -> CallError {
    if REJECTIONS.contains(&status.message()) {
        CallError::definite(status.message())
    } else if refused(status) {
        not_there()
    } else {
        CallError::unknown(format!("{}: {}", status.code(), status.message()))
    }
}

fn lease_not_found() -> CallError {
    CallError::definite(LEASE_NOT_FOUND)
}

/// The error for a server that is not listening. Nothing was sent.
fn not_there() -> CallError {
    CallError::definite("connect: connection refused")
}

/// Returns true if the channel had to reconnect for this call, and the connection was refused.
fn refused(status: &Status) -> bool {
    let mut next = std::error::Error::source(status);
    let mut connecting = false;
    while let Some(e) = next {
        connecting |= e.is::<ConnectError>();
        if let Some(io) = e.downcast_ref::<std::io::Error>() {
            return connecting && io.kind() == std::io::ErrorKind::ConnectionRefused;
        }
        next = e.source();
    }
    false
}

/// Returns the innermost cause, which is more informative than "transport error".
fn source_of(e: &dyn std::error::Error) -> String {
    let mut at = e;
    while let Some(next) = at.source() {
        at = next;
    }
    at.to_string()
}

/// A condition that the key still has this create revision.
pub(crate) fn created_at(key: &str, revision: i64) -> pb::Compare {
    pb::Compare {
        result: pb::compare::CompareResult::Equal as i32,
        target: pb::compare::CompareTarget::Create as i32,
        key: key.into(),
        target_union: Some(pb::compare::TargetUnion::CreateRevision(revision)),
    }
}

/// A condition that the key exists.
pub(crate) fn exists(key: &str) -> pb::Compare {
    pb::Compare {
        result: pb::compare::CompareResult::Greater as i32,
        ..created_at(key, 0)
    }
}

pub(crate) fn put(key: impl Into<Vec<u8>>, value: impl Into<Vec<u8>>) -> pb::RequestOp {
    op(pb::request_op::Request::RequestPut(pb::PutRequest {
        key: key.into(),
        value: value.into(),
        lease: 0,
    }))
}

pub(crate) fn op(request: pb::request_op::Request) -> pb::RequestOp {
    pb::RequestOp {
        request: Some(request),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_server_that_is_gone_is_left() {
        let servers = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
        let addrs = servers
            .each_ref()
            .map(|s| s.local_addr().unwrap().to_string());
        let addrs: Vec<&str> = addrs.iter().map(String::as_str).collect();
        let link = EtcdLink::new(&addrs, 0, Duration::from_secs(1)).unwrap();
        let [first, _second] = servers;
        first.set_nonblocking(true).unwrap();
        let first = TcpListener::from_std(first).unwrap();
        let (channel, accepted) = tokio::join!(link.channel(), first.accept());
        channel.unwrap();
        drop((first, accepted));
        let mut answers = Vec::new();
        // The first call may be the one that learns of the closed connection.
        while link.at.load(Ordering::Relaxed) == 0 && answers.len() < 3 {
            tokio::time::sleep(Duration::from_millis(50)).await;
            answers.push(link.range(pb::RangeRequest::default()).await);
        }
        assert!(answers.contains(&Err(not_there())), "{answers:?}");
        assert_eq!(
            link.at.load(Ordering::Relaxed),
            1,
            "the next call goes elsewhere"
        );
        assert!(link.channel.lock().is_none());
    }

    #[test]
    fn only_known_rejections_are_definite() {
        for (message, definite) in [
            ("etcdserver: too many requests", true),
            ("etcdserver: mvcc: database space exceeded", false),
            ("h2 protocol error", false),
        ] {
            let error = classify(&Status::resource_exhausted(message));
            assert_eq!(matches!(error, CallError::Definite(_)), definite, "{error}");
        }
    }

    #[test]
    fn generated_client_is_current() {
        let sources = concat!(
            include_str!("../../proto/etcd.proto"),
            include_str!("../../proto/lock.proto")
        );

        assert_eq!(
            format!("{:08x}", crc32fast::hash(sources.as_bytes())),
            include_str!("../../proto/generated/sources.crc32").trim(),
            "run `cargo run --manifest-path workloads/proto/generator/Cargo.toml`"
        );
    }
}
