//! The state that a node's HTTP handlers share.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::RwLock;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::access::{Access, Caller};
use super::error::ApiError;
use super::ids::group_of;
use super::names;
use super::spaces::Spaces;
use super::tally::{self, Tally};
use crate::buckets::{BucketMap, StoredMap};
use crate::group::{Answer, Cmd, Group};
use crate::machine::{Machine, Op, Reply, SessionId, namespace_of};
use crate::raft::{Node, PeerBook, Replica, Tender};
use crate::{Config, format, host};

/// What the handlers share.
pub(crate) struct App {
    /// The node's configuration.
    pub config: Config,
    /// The groups of locks by number.
    pub groups: Vec<Group>,
    /// The group that stores the bucket map.
    pub(crate) map_group: Group,
    /// The Raft replica of each group.
    pub replicas: Arc<Vec<Replica>>,
    /// The addresses of the other nodes.
    pub book: Arc<PeerBook>,
    /// Tracks the cluster's members, and the members of each group.
    pub tender: Arc<Tender>,
    /// The tasks of the streams, which outlive their requests.
    pub tasks: TaskTracker,
    /// Ends streams and watchers when the node stops.
    pub stopping: CancellationToken,
    policy: RwLock<Arc<Policy>>,
    /// Counts the reloads of the policy.
    reloads: watch::Sender<u64>,
    pub(super) refusals: Arc<Tally>,
    /// The number of rejected keepalives.
    pub(super) renew_failures: Counter,
    /// Streams dropped because their clients did not read.
    pub(super) slow_readers: Counter,
}

/// The permissions and limits. They can be reloaded while the node is serving.
pub(crate) struct Policy {
    pub(super) access: Access,
    pub(super) spaces: Spaces,
}

impl Policy {
    pub(super) fn of(config: &Config) -> Arc<Self> {
        Arc::new(Policy {
            access: Access::of(config),
            spaces: Spaces::of(config),
        })
    }
}

impl App {
    /// Creates the shared state. The node's last group stores the bucket map, and the others store
    /// locks.
    pub(crate) fn new(config: Config, node: &Node, book: Arc<PeerBook>) -> Arc<Self> {
        let mut groups = node.groups.clone();
        let map_group = groups
            .pop()
            .expect("invariant: a node has a group for the bucket map");
        Arc::new(App {
            map_group,
            tasks: TaskTracker::new(),
            stopping: CancellationToken::new(),
            policy: RwLock::new(Policy::of(&config)),
            reloads: watch::channel(0).0,
            refusals: Arc::default(),
            renew_failures: Counter::default(),
            slow_readers: Counter::default(),
            config,
            groups,
            replicas: node.replicas(),
            tender: node.tender(),
            book,
        })
    }

    /// The current policy.
    pub(crate) fn policy(&self) -> Arc<Policy> {
        let policy = self.policy.read();
        Arc::clone(&policy)
    }

    /// Whether this configuration would remove all tokens from a node that requires them, without
    /// setting `trust_network`.
    pub(crate) fn would_open(&self, config: &Config) -> bool {
        !self.policy().access.is_open() && Access::of(config).is_open() && !config.trust_network
    }

    /// Switches to a configuration's tokens, namespaces and limits. Streams whose token is no
    /// longer valid are closed.
    pub(crate) fn reload(&self, config: &Config) {
        *self.policy.write() = Policy::of(config);
        self.reloads.send_modify(|count| *count += 1);
    }

    /// Returns a receiver that changes with every reload.
    pub(super) fn reloaded(&self) -> watch::Receiver<u64> {
        self.reloads.subscribe()
    }

    /// Checks the caller's permission and rate limit for a lock, and returns the lock's group.
    pub(super) fn enter(&self, caller: &Caller, name: &str) -> Result<&Group, ApiError> {
        self.enter_by(caller, name, Spaces::count)
    }

    /// Like `enter` without the rate limit, which must never reject a release.
    pub(super) fn enter_uncounted(&self, caller: &Caller, name: &str) -> Result<&Group, ApiError> {
        self.enter_by(caller, name, |_, _| Ok(()))
    }

    fn enter_by(
        &self,
        caller: &Caller,
        name: &str,
        count: impl FnOnce(&Spaces, &str) -> Result<(), ApiError>,
    ) -> Result<&Group, ApiError> {
        names::check_name(name)?;
        let namespace = namespace_of(name);
        caller.may_use(namespace)?;
        let policy = self.policy();
        policy.spaces.limits(namespace)?;
        let group = self.group_of_name(name)?;
        count(&policy.spaces, namespace)?;
        Ok(group)
    }

    /// Checks the caller's permission for a session, and returns its group. A session that this
    /// node does not know is left for the group to reject.
    pub(super) fn enter_session(
        &self,
        caller: &Caller,
        session: SessionId,
    ) -> Result<&Group, ApiError> {
        let group = self.group_of_session(session)?;
        if *caller != Caller::Any
            && let Some(known) = group.shared.machine().session(session)
        {
            caller.may_use(&known.namespace)?;
        }
        Ok(group)
    }

    /// The group that stores the lock with this name.
    pub(super) fn group_of_name(&self, name: &str) -> Result<&Group, ApiError> {
        let machine = self.map_group.shared.machine();
        let group = machine.map().ok_or_else(ApiError::no_map)?.group_of(name);
        self.groups
            .get(group as usize)
            .ok_or_else(|| ApiError::bad_request(format!("no group {group}")))
    }

    /// The bucket map as this node knows it.
    pub(crate) fn map(&self) -> Result<Arc<BucketMap>, ApiError> {
        let known = self.map_group.shared.machine().map().cloned();
        known.ok_or_else(ApiError::no_map)
    }

    /// Copies of all state machines, with that of the bucket map last.
    pub(crate) fn machines(&self) -> Vec<Machine> {
        let groups = self.groups.iter().chain([&self.map_group]);
        groups.map(|group| group.shared.machine().clone()).collect()
    }

    /// Handles the groups' shutdown. Waiting callers learn that their outcome is unknown, and
    /// streams end.
    pub(crate) fn stopped(&self) {
        for group in self.groups.iter().chain([&self.map_group]) {
            group.shared.hub().deposed();
        }
        self.stopping.cancel();
        self.tasks.close();
    }

    /// The group that stores a session.
    pub(super) fn group_of_session(&self, session: SessionId) -> Result<&Group, ApiError> {
        self.groups
            .get(group_of(session) as usize)
            .ok_or_else(ApiError::no_session)
    }

    /// Confirms that this node still leads the group, with a heartbeat round that starts now.
    pub(super) async fn confirm(&self, group: &Group) -> Result<(), ApiError> {
        match group.call(|to| Cmd::Confirm { to }).await {
            Answer::Confirmed => Ok(()),
            other => Err(ApiError::of(&other, self)),
        }
    }

    /// Proposes an operation to the bucket map's group, and waits until it is applied.
    pub(super) async fn agree(&self, op: Op) -> Result<(), ApiError> {
        match self.map_group.call(|to| Cmd::Propose { op, to }).await {
            Answer::Reply(Reply::Done) => Ok(()),
            other => Err(ApiError::of(&other, self)),
        }
    }

    /// A group by its number.
    pub(super) fn group(&self, number: u32) -> Result<&Group, ApiError> {
        let last = self.groups.len() - 1;
        self.groups.get(number as usize).ok_or_else(|| {
            ApiError::bad_request(format!(
                "no such group; this cluster has groups 0 to {last}"
            ))
        })
    }

    /// Counts a failed keepalive, unless it was only redirected to the leader.
    pub(super) fn renewal_failed(&self, answer: &Answer) {
        if !matches!(answer, Answer::NotLeader { leader: Some(_) }) {
            self.renew_failures.inc();
        }
    }

    /// Counts a refusal under its namespace in the metrics, and returns it.
    pub(super) fn refused(&self, namespace: Option<&str>, mut error: ApiError) -> ApiError {
        if !error.counted {
            error.counted = true;
            // An invalid name must not become a metric label.
            let namespace = namespace.filter(|name| names::check_name(name).is_ok());
            let known = namespace.map(|name| self.policy().spaces.knows(name));
            let known = known.unwrap_or(tally::Known::No);
            self.refusals.count(namespace, known, error.code);
        }
        error
    }

    /// Like `refused`, using the session's namespace if this node knows it.
    pub(super) fn refused_session(&self, session: SessionId, error: ApiError) -> ApiError {
        let group = self.group_of_session(session).ok();
        let namespace = group.and_then(|group| {
            let machine = group.shared.machine();
            machine
                .session(session)
                .map(|known| known.namespace.clone())
        });
        self.refused(namespace.as_deref(), error)
    }

    /// Client address of a node.
    pub(super) fn address(&self, node: Option<u64>) -> Option<String> {
        self.book.url(node?)
    }
}

/// Sets a new cluster's format and first bucket map, on the node that leads the map's group.
pub(crate) async fn keep_map(app: Arc<App>) {
    while app.map().is_err() {
        // Confirm the leadership first. A node that has not replayed its log has no map either, and
        // must not raise the format.
        let is_new = app.confirm(&app.map_group).await.is_ok() && app.map().is_err();
        if is_new && app.agree(Op::Format(format::newest())).await.is_ok() {
            let map = StoredMap::V1(Arc::new(BucketMap::even(app.config.groups)));
            let _ = app.agree(Op::SetMap { expected: 0, map }).await;
        }
        host::sleep(Duration::from_millis(10)).await;
    }
}
