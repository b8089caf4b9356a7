//! Generates the lists of `fencepost test --servers`.
//!
//! A list puts one fault on one role, lets state change in one of the ways of [`Sequel`], and heals
//! the fault. The table in [`led`] leaves out the combinations that would put the service through
//! the same states as another. The lists that have found the most bugs come first.

use super::list::ServerList;
use super::service::Servers;
use super::step::Role::{self, All, Follower, Followers, Leader, Majority, Minority, Same};
use super::step::ServerFault::{self, *};
use super::step::ServerStep::{self, Failover, Fault, Fill, Heal, Outlast};

/// What follows a fault.
#[derive(Clone, Copy)]
enum Sequel {
    /// The leases from before the fault run out.
    Expiry,
    /// The faulted server needs a snapshot to catch up.
    Snapshot,
    /// The same, and it must then recover from that snapshot.
    SnapshotAndRestart,
    /// Requests are still open at the heal, and the server must then recover its repaired log.
    Restart,
}

impl Sequel {
    fn after(self, fault: ServerFault, role: Role) -> Vec<ServerStep> {
        let restart = Fault(ServerFault::Restart, Same);
        let rest = match self {
            Sequel::Expiry => vec![Outlast, Heal],
            Sequel::Snapshot => vec![Fill, Heal],
            Sequel::SnapshotAndRestart => vec![Fill, Heal, restart],
            Sequel::Restart => vec![Heal, restart],
        };
        [vec![Fault(fault, role)], rest].concat()
    }
}

/// The lists for these servers, including those that lack something.
pub(in crate::suite) fn lists(servers: &Servers, thorough: bool) -> Vec<ServerList> {
    let mut lists = match servers.replicas.len() {
        1 => single(servers),
        _ if servers.is_quorum => quorum(),
        _ => led(servers),
    };
    if thorough {
        lists.extend(with_second_fault(servers));
    }
    let mut distinct = Vec::new();
    for list in lists.iter().flat_map(|steps| with_roles_of(servers, steps)) {
        if !distinct.contains(&list) {
            distinct.push(list);
        }
    }
    distinct
}

/// The lists for replicas that agree among themselves.
fn led(servers: &Servers) -> Vec<Vec<ServerStep>> {
    use Sequel::{Expiry, Snapshot, SnapshotAndRestart};
    // A promotion cannot be taken back.
    let failovers = if servers.can_transfer { 2 } else { 1 };
    vec![
        Expiry.after(Isolate, Leader),
        SnapshotAndRestart.after(Isolate, Follower),
        Expiry.after(Lag, Followers),
        vec![Fill, Fault(Restart, All)],
        vec![Fault(PowerCut, All)],
        Expiry.after(Isolate, Follower),
        Sequel::Restart.after(Isolate, Leader),
        Snapshot.after(Isolate, Follower),
        Expiry.after(Pause, Leader),
        vec![Failover; failovers],
        Expiry.after(ClockAhead, Leader),
        Expiry.after(Kill, Leader),
        SnapshotAndRestart.after(Isolate, Leader),
        Expiry.after(Stall, Leader),
        SnapshotAndRestart.after(Kill, Follower),
        Expiry.after(CutLink, Leader),
        Expiry.after(Pause, Followers),
        Expiry.after(ClockBehind, All),
        vec![Fault(Restart, Leader), Fault(Restart, Leader)],
    ]
}

/// The lists for independent servers, of which a client needs a majority.
fn quorum() -> Vec<Vec<ServerStep>> {
    let lasting = [Pause, Kill, ClockAhead, ClockBehind];
    let mut lists = Vec::new();
    for role in [Majority, Minority] {
        lists.push(vec![Fault(Restart, role)]);
        lists.extend(lasting.map(|fault| Sequel::Expiry.after(fault, role)));
    }
    lists.push(vec![Fill, Fault(Restart, All)]);
    lists.push(vec![Fault(PowerCut, All)]);
    lists
}

/// The lists for one server, which may have helpers such as a connection pool.
fn single(servers: &Servers) -> Vec<Vec<ServerStep>> {
    let mut lists = vec![
        vec![Fault(Restart, All)],
        vec![Fill, Fault(Restart, All)],
        vec![Fault(PowerCut, All)],
    ];
    let lasting = [Pause, Kill, Stall, ClockAhead, ClockBehind];
    lists.extend(lasting.map(|fault| Sequel::Expiry.after(fault, All)));
    for node in (0..servers.nodes).filter(|_| servers.nodes > 1) {
        lists.push(vec![Fault(Restart, Role::Node(node))]);
        lists.push(Sequel::Expiry.after(Isolate, Role::Node(node)));
    }
    lists
}

/// The lists of `--thorough`: two faults in a row or at once, and membership changes.
fn with_second_fault(servers: &Servers) -> Vec<Vec<ServerStep>> {
    let (first, second) = match servers.replicas.len() {
        1 => (All, All),
        _ if servers.is_quorum => (Minority, Majority),
        _ => (Follower, Leader),
    };
    let mut lists = Vec::new();
    for fault in [Pause, Kill] {
        let before = Sequel::Expiry.after(fault, second);
        lists.push([before.clone(), before.clone()].concat());
        lists.push([before, vec![Fault(PowerCut, All)]].concat());
    }
    lists.push(vec![Fill, Fault(PowerCut, All), Fault(Restart, All)]);
    if first == Follower {
        for fault in [Kill, Pause, Restart, PowerCut] {
            lists.push(vec![Fault(Isolate, first), Fault(fault, second), Heal]);
        }
        for (fault, next) in [(Isolate, Isolate), (ClockAhead, Kill), (ClockBehind, Kill)] {
            let before = Sequel::Snapshot.after(fault, first);
            lists.push([before, Sequel::Expiry.after(next, second)].concat());
        }
        lists.push(vec![
            Fault(ClockAhead, first),
            Fault(Kill, second),
            Outlast,
            Heal,
        ]);
        lists.extend([Stall, Kill].map(|fault| Sequel::Expiry.after(fault, Followers)));
        lists.extend([first, second].map(|role| vec![Fill, Fault(Replace, role)]));
    }
    lists
}

/// Adapts a list to the roles that these servers have. If no hook names the leader, each replica
/// takes its turn.
fn with_roles_of(servers: &Servers, steps: &[ServerStep]) -> Vec<ServerList> {
    let bind = |node: usize| {
        // Two roles in one list must not be the same server.
        let next = servers.replicas[(node + 1) % servers.replicas.len()];
        let role_of = |role: Role| match role {
            Followers if servers.replicas.len() == 2 && servers.has_leader => Follower,
            _ if servers.has_leader => role,
            Followers => Majority,
            Follower if steps.iter().any(|step| matches!(step, Fault(_, Leader))) => {
                Role::Node(next)
            }
            Leader | Follower => Role::Node(servers.replicas[node]),
            _ => role,
        };
        let bound = steps.iter().map(|step| match step {
            Fault(fault, role) => Fault(*fault, role_of(*role)),
            other => *other,
        });
        ServerList(bound.collect())
    };
    (0..servers.replicas.len()).map(bind).collect()
}
