//! Defines `SharedCase`, which the tasks of one server case share: the servers, the workers, and
//! what is known about the locks and the faults so far.

use std::sync::Arc;
use std::time::{Duration, Instant};

use fencepost_nemesis::Nemesis;
use fencepost_nemesis::fuse_disk::breakpoint::{Breakpoint, Operation};
use fencepost_testbed::env::FaultEnv;
use parking_lot::Mutex;
use rand_chacha::ChaCha8Rng;
use tokio::sync::{Notify, RwLock, RwLockWriteGuard, SetOnce};
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::clients::{Attempt, Caller, Clients, Held};
use super::roles::{Lease, RIVAL, WorkerRoles};
use crate::lock::Lock;
use crate::servers::cases::{Capability, Phase, Role, Routing, ServerFault, Servers};
use crate::workers::{Cluster, now};

pub(super) struct SharedCase {
    pub clients: Clients,
    pub lock: Lock,
    pub servers: Servers,
    /// The routing of `servers`, until a measurement replaces it.
    pub routing: Mutex<Routing>,
    pub roles: WorkerRoles,
    pub cluster: Arc<Cluster>,
    pub env: Arc<FaultEnv>,
    pub nemesis: tokio::sync::Mutex<Nemesis>,
    /// The names of all locks start with this.
    pub prefix: Arc<str>,
    /// The seed that chooses the crash points.
    pub seed: u64,
    /// Makes the other choices. It depends on the seed and the actions, so that cases differ.
    pub rng: Mutex<ChaCha8Rng>,
    pub passes: Mutex<Passes>,
    /// Notified when a fault is about to begin or end.
    pub transition: Notify,
    /// No client tries a lock while this is held for writing.
    pub tries: RwLock<()>,
    pub locks: Mutex<Locks>,
    pub faults: Mutex<Faults>,
    /// Why the case cannot go on, once a server has exited.
    pub crash: SetOnce<String>,
    /// The error for a crash point that its phase does not have.
    pub unknown_point: SetOnce<String>,
    /// Ends the tasks that keep locks busy. It is a child of `ended`.
    pub settled: CancellationToken,
    /// Cancelling this token ends every task of the case.
    pub ended: CancellationToken,
}

/// What the tries of a case share.
#[derive(Default)]
pub(super) struct Passes {
    /// How many tries an earlier attempt has made. They are skipped.
    pub skipped: usize,
    /// How many tries have begun or been skipped.
    pub begun: usize,
    /// Whether any pass has created, renamed, truncated or removed a file, as every snapshot does.
    pub has_snapshot: bool,
    pub last_recording: Option<PhaseRecording>,
}

/// What an undisturbed pass of a phase has shown.
#[derive(Clone)]
pub(super) struct PhaseRecording {
    pub of: (Role, Phase),
    pub operations: Vec<Operation>,
    pub points: Vec<Breakpoint>,
    pub has_received_snapshot: bool,
}

/// The locks that the audit checks.
#[derive(Default)]
pub(super) struct Locks {
    names: usize,
    /// The locks that are held until the case ends.
    pub held: Vec<Held>,
    /// The locks that are held until the next action, so that a step of the case can come between
    /// their grant and their release.
    pub to_release: Vec<Held>,
    /// The locks that are provably free, with the most recently released last.
    pub released: Vec<Arc<str>>,
    /// The locks with an ordinary lease that are released just as the next fault begins.
    pub leaving: Vec<Held>,
    /// The locks that must become free, because their holders have died or have released them.
    pub abandoned: Vec<Arc<str>>,
    /// Those of `abandoned` whose leases a step `outlast` has waited for.
    pub outlasted: Vec<Arc<str>>,
    /// The locks that must become free once the visitor is killed.
    pub of_visitor: Vec<Arc<str>>,
    /// The held lock for which clients are waiting.
    pub awaited: Option<Held>,
    /// How many clients are still waiting for `awaited`.
    pub waiters: usize,
    /// Whether background tasks must take no new locks. New tokens would hide what a snapshot has
    /// lost, and failed acquires would excuse a stuck lock.
    pub is_quiet: bool,
    /// Whether rivals try the renewed locks less often, to leave the processors to a long step.
    pub has_few_tries: bool,
    /// How many tasks that keep renewing a lock have none at the moment.
    pub idle_renewers: usize,
    /// Whether some locks are renewed just as they expire.
    pub has_races: bool,
    /// Whether clients already wait for the locks of a dead holder in this link.
    pub has_heirs: bool,
    /// The first audit of this link has begun.
    pub has_audit_begun: bool,
}

#[derive(Clone)]
pub(super) struct Active {
    pub fault: ServerFault,
    pub role: Role,
    pub nodes: Vec<usize>,
    /// The id under which the `nemesis` crate has injected this fault.
    pub order: String,
    pub since: Instant,
}

/// The server whose storage a fault has harmed. Nothing requires that it serves again.
#[derive(Clone, Copy)]
pub(super) struct Unreliable {
    pub node: usize,
    pub has_stopped: bool,
}

#[derive(Default)]
pub(super) struct Faults {
    /// How many faults the `nemesis` crate has been asked to inject. It numbers their ids.
    pub orders: usize,
    /// The active faults of the case's list, with the oldest first.
    pub active: Vec<Active>,
    /// The id of the injected fault that makes the disks track their unsynced writes.
    pub write_tracking: Option<String>,
    /// The nodes that the last fault hit.
    pub last_hit: Vec<usize>,
    /// The nodes that any fault of this link has hit.
    pub ever_hit: Vec<usize>,
    /// When the last fault took effect, or the service served again after it.
    pub changed_at: Option<Instant>,
    /// Until when a connection may stay silent because of a partition that has ended.
    backoff_until: Option<Instant>,
    /// The service has been seen not to serve since the last fault.
    pub is_unavailable: bool,
    pub leader: Option<usize>,
    /// The primaries that a promotion has replaced. They may never follow the new one.
    pub deposed: Vec<usize>,
    pub unreliable: Option<Unreliable>,
    /// What happened to which nodes, for the trace. Each text follows "server 1 is".
    pub events: Vec<(Instant, Vec<usize>, String)>,
}

impl Faults {
    /// Removes the active fault at position `at`, which has ended at `time`.
    pub(super) fn end(&mut self, at: usize, time: Instant) -> Active {
        /// The longest that Linux waits between two retransmissions.
        const LONGEST_BACKOFF: Duration = Duration::from_secs(120);

        let ended = self.active.remove(at);
        // TCP doubles its pause after each lost packet, so a connection can stay silent for as long
        // again as the partition has lasted.
        if ended.fault.about().needs == Capability::Firewall {
            let until = time + (time - ended.since).min(LONGEST_BACKOFF);
            self.backoff_until = self.backoff_until.max(Some(until));
        }
        ended
    }

    pub(super) fn end_all(&mut self, time: Instant) {
        while !self.active.is_empty() {
            self.end(0, time);
        }
    }

    /// How much longer than usual the servers may need to recover, counted from `time`.
    pub(super) fn backoff(&self, time: Instant) -> Duration {
        let until = self.backoff_until.unwrap_or(time);
        until.saturating_duration_since(time)
    }

    pub(super) fn is_unreliable(&self, node: usize) -> bool {
        self.unreliable.is_some_and(|server| server.node == node)
    }

    pub(super) fn is_down(&self, node: usize) -> bool {
        let mut active = self.active.iter();
        self.deposed.contains(&node)
            || (self.unreliable).is_some_and(|server| server.node == node && server.has_stopped)
            || active.any(|active| active.fault.takes_down() && active.nodes.contains(&node))
    }
}

impl SharedCase {
    /// Whether every healthy server should serve a worker that can reach only that server.
    pub(super) fn serves_anywhere(&self) -> bool {
        *self.routing.lock() == Routing::AnyServer
    }

    /// Runs `task` until the case ends.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.ended.clone().run_until_cancelled_owned(task));
    }

    /// Runs `task` until the last audit begins.
    pub(super) fn spawn_load(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.settled.clone().run_until_cancelled_owned(task));
    }

    /// Returns a new lock name that ends with `state`. No name is a prefix of another.
    pub(super) fn new_key(&self, state: &str) -> Arc<str> {
        let mut locks = self.locks.lock();
        locks.names += 1;
        format!("{}-{:04}-{state}", self.prefix, locks.names).into()
    }

    /// Keeps the clients from trying locks until the guard is dropped, and gives the tries that
    /// have begun a moment to end.
    pub(super) async fn suspend_tries(&self) -> RwLockWriteGuard<'_, ()> {
        let guard = self.tries.write().await;
        tokio::time::sleep(Duration::from_millis(200)).await;
        guard
    }

    /// Has a free client of this worker try a lock, without waiting for it.
    pub(super) async fn try_lock(&self, worker: usize, key: &Arc<str>, lease: Lease) -> Attempt {
        drop(self.tries.read().await);
        let ttl = self.roles.ttl(worker, lease);
        let caller = Caller::Sole { worker, ttl };
        self.clients.acquire(caller, key, Duration::ZERO).await
    }

    /// Has a free client of this worker take a new lock, whose name tells its `state`.
    pub(super) async fn take(&self, worker: usize, state: &str, lease: Lease) -> Attempt {
        self.try_lock(worker, &self.new_key(state), lease).await
    }

    /// The replicas that are not under a fault which takes them down.
    pub(super) fn healthy_replicas(&self) -> Vec<usize> {
        let faults = self.faults.lock();
        let replicas = self.servers.replicas.iter().copied();
        replicas.filter(|node| !faults.is_down(*node)).collect()
    }

    /// The workers that reach only one server, if that server may respond, even during a fault.
    pub(super) fn pinned_workers(&self) -> Vec<usize> {
        let faults = self.faults.lock();
        // A faulted server may have been the leader, and may still act as one.
        let may_respond = |node: usize| {
            let may_lead = faults.leader == Some(node) || faults.is_down(node);
            self.serves_anywhere() || (may_lead && *self.routing.lock() == Routing::LeaderOnly)
        };
        let pinned = self
            .roles
            .pinned
            .iter()
            .filter(|(node, _)| may_respond(*node));
        pinned.map(|(_, worker)| *worker).collect()
    }

    /// The workers that should get responses now: one per healthy server, if each reaches only one.
    pub(super) fn served_workers(&self) -> Vec<usize> {
        let mut workers = self.pinned_workers();
        let faults = self.faults.lock();
        workers.retain(|worker| {
            self.roles
                .node_of(*worker)
                .is_none_or(|n| !faults.is_down(n) && !faults.is_unreliable(n))
        });

        if workers.is_empty() || !self.serves_anywhere() {
            workers.push(RIVAL);
        }
        workers
    }

    /// The worker that reaches only `node`, if every healthy server serves such a worker.
    pub(super) fn worker_at(&self, node: usize) -> Option<usize> {
        let pinned = self.roles.pinned.iter().find(|(own, _)| *own == node);
        pinned
            .filter(|_| self.serves_anywhere())
            .map(|(_, worker)| *worker)
    }

    /// A server that has exited although it must not.
    pub(super) fn crashed_node(&self) -> Option<usize> {
        let dead = self.env.dead_nodes();
        let faults = self.faults.lock();
        dead.into_iter().find(|node| !faults.is_unreliable(*node))
    }

    /// The workers that are served whichever server leads.
    pub(super) fn steady_workers(&self) -> Vec<usize> {
        if self.serves_anywhere() {
            self.served_workers()
        } else {
            vec![RIVAL]
        }
    }

    /// Adds a line to the trace. `text` follows "server 1 is".
    pub(super) fn announce(&self, nodes: &[usize], text: &str) {
        let event = (now(), nodes.to_vec(), text.to_owned());
        self.faults.lock().events.push(event);
    }

    pub(super) fn named(&self, nodes: &[usize]) -> String {
        fencepost_reports::suite::name_servers(nodes, &self.servers.services)
    }
}

/// Waits until background tasks may take new locks.
pub(super) async fn until_load_allowed(case: &SharedCase) {
    until(case, |locks| !locks.is_quiet).await;
}

pub(super) async fn until(case: &SharedCase, is_met: impl Fn(&Locks) -> bool) {
    while !is_met(&case.locks.lock()) {
        sleep(case.lock.lease / 20).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_partition_gives_the_servers_as_long_again_to_recover() {
        let (since, seconds) = (now(), Duration::from_secs);
        for (fault, lasted, expected) in [
            (ServerFault::Isolate, 58, 58),
            (ServerFault::CutLink, 500, 120),
            (ServerFault::Pause, 58, 0),
        ] {
            let mut faults = Faults::default();
            faults.active.push(Active {
                fault,
                role: Role::Follower,
                nodes: vec![1],
                order: "s1".into(),
                since,
            });
            let healed = since + seconds(lasted);
            faults.end(0, healed);
            assert_eq!(faults.backoff(healed), seconds(expected), "{fault}");
            assert_eq!(faults.backoff(healed + seconds(expected)), Duration::ZERO);
        }
    }
}
