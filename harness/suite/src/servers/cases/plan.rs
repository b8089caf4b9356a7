//! Generates the cases of `fencepost test --servers`. Each is a list of steps, such as
//! `isolate.leader+outlast+heal`.
//!
//! Most lists put one fault on one role, let state change in one of the ways of [`Sequel`], and
//! heal the fault. The table in [`replicated`] leaves out the combinations that would put the
//! service through the same states as another. The lists that have found the most bugs come first.
//!
//! Among the steps, `Outlast` waits until the earlier leases have run out, `Fill` writes enough for
//! a snapshot, and `Lapse` lets a dead holder's lease end during the next step. The role `Same` is
//! the servers of the previous fault. `At` injects its fault at *crash points*, which are disk
//! operations in a *phase* of a server's work, such as `catch-up`. `Tries` stands for several `At`
//! steps with different faults, each at one crash point.

use super::fault::ServerFault::{self, *};
use super::list::ServerList;
use super::moment::{Moment, Phase};
use super::service::Servers;
use super::step::Role::{self, All, Follower, Followers, Leader, Majority, Minority, Same};
use super::step::ServerStep::{self, At, Failover, Fault, Fill, Heal, HealOne, Lapse, Outlast};

/// The faults that take one server out of its cluster until they are healed.
const ALL_OUTAGES: [ServerFault; 3] = [Kill, Isolate, Pause];
/// Those of an ordinary test. A paused server keeps its memory, as an isolated one does.
const OUTAGES: [ServerFault; 2] = [Kill, Isolate];

/// The steps that follow a fault in a generated list.
#[derive(Clone, Copy)]
enum Sequel {
    /// The leases from before the fault run out.
    Expiry,
    /// The faulted server needs a snapshot to catch up.
    Snapshot,
    /// The faulted server catches up from a snapshot, and is then restarted to recover from it.
    SnapshotAndRestart,
    /// Requests are still open at the heal, and the server must then recover its repaired log.
    HealAndRestart,
    /// The leases run out during the fault, and the server is restarted after it has rejoined.
    ExpiryAndRestart,
}

impl Sequel {
    /// The steps of a whole list: the fault on the role, followed by this sequel.
    fn after(self, fault: ServerFault, role: Role) -> Vec<ServerStep> {
        let restart = Fault(Restart, Same);
        let rest = match self {
            Sequel::Expiry => vec![Outlast, Heal],
            Sequel::Snapshot => vec![Fill, Heal],
            Sequel::SnapshotAndRestart => vec![Fill, Heal, restart],
            Sequel::ExpiryAndRestart => vec![Outlast, Heal, restart],
            Sequel::HealAndRestart => vec![Heal, restart],
        };
        [vec![Fault(fault, role)], rest].concat()
    }
}

/// The step lists of all cases for these servers, including those that they cannot run.
pub(crate) fn lists(servers: &Servers, thorough: bool) -> Vec<ServerList> {
    let mut lists = match servers.replicas.len() {
        1 => single(servers),
        _ if servers.is_quorum => quorum(),
        _ => replicated(servers),
    };

    // Cases start in the order of the result, so the special lists are spread among the first basic
    // lists instead of being appended. With B for a basic list, S for outages in turn and C for
    // crash points, the three insertions give: B, no fault, S, B, C, B, C, B, C, S, C, B, and so
    // on.
    for (nth, list) in with_outages_in_turn(servers, &OUTAGES)
        .into_iter()
        .enumerate()
    {
        lists.insert(4 * nth + 1, list);
    }

    // The lists with crash points keep the processors busy, so they alternate with the others,
    // which mostly wait.
    for (nth, list) in with_crash_points(servers).into_iter().enumerate() {
        lists.insert((2 * nth + 3).min(lists.len()), list);
    }

    // The second case has no fault at all.
    lists.insert(1, Vec::new());

    if thorough {
        lists.extend(slow(servers).map(|list| list.0));
        lists.extend(with_second_fault(servers));
        lists.extend(with_outages_in_turn(servers, &ALL_OUTAGES));
    }

    let mut distinct = Vec::new();
    for list in lists.iter().flat_map(|steps| with_roles_of(servers, steps)) {
        if !distinct.contains(&list) {
            distinct.push(list);
        }
    }
    distinct
}

/// The lists for servers that replicate to each other, usually through a leader.
fn replicated(servers: &Servers) -> Vec<Vec<ServerStep>> {
    use Sequel::{Expiry, Snapshot, SnapshotAndRestart};
    // The leader changes twice with a `transfer` hook. A promotion cannot be undone, so it runs
    // once.
    let failovers = if servers.can_transfer { 2 } else { 1 };

    // Restarting a server that has rejoined tests whether it can recover its repaired log. A
    // snapshot just before the restart would hide a damaged log. If the test cannot make snapshots
    // rare, the steps run twice, so that the second restart falls elsewhere between two snapshots.
    let replays = if servers.declares_snapshots { 1 } else { 2 };
    let log_recovery = Sequel::HealAndRestart
        .after(Isolate, Leader)
        .repeat(replays);

    vec![
        Expiry.after(Isolate, Leader),
        Sequel::ExpiryAndRestart.after(Pause, Leader),
        SnapshotAndRestart.after(Isolate, Follower),
        Expiry.after(Lag, Followers),
        vec![Fill, Fault(Restart, All)],
        vec![Fault(PowerCut, All)],
        Expiry.after(Isolate, Follower),
        log_recovery,
        Snapshot.after(Isolate, Follower),
        Expiry.after(Pause, Leader),
        vec![Failover; failovers],
        Expiry.after(ClockAhead, Leader),
        Expiry.after(Kill, Leader),
        vec![Fault(Isolate, Leader), Fault(Kill, Same), Outlast, Heal],
        SnapshotAndRestart.after(Isolate, Leader),
        Expiry.after(Stall, Leader),
        Sequel::ExpiryAndRestart.after(Stall, Leader),
        SnapshotAndRestart.after(Kill, Follower),
        Expiry.after(CutLink, Leader),
        Expiry.after(Pause, Followers),
        Expiry.after(ClockBehind, All),
        vec![Fault(Restart, Leader), Fault(Restart, Leader)],
    ]
}

/// The roles of the leader and of two followers, or of three replicas if none is known to lead.
pub(super) fn single_roles(servers: &Servers) -> [Role; 3] {
    if servers.has_leader {
        return [Leader, Follower, Follower];
    }
    [0, 1, 2].map(|nth| Role::Node(servers.replicas[nth % servers.replicas.len()]))
}

/// A `Tries` list for each possible phase, and then the lists that try many crash points with one
/// fault. There are none for independent servers. There are also none if the service may lose
/// writes, because every list would only show that loss again.
fn with_crash_points(servers: &Servers) -> Vec<Vec<ServerStep>> {
    if !servers.keeps_writes || servers.is_quorum {
        return Vec::new();
    }

    // Each target is the fault, the role and the phase of one list.
    let [leader, follower, _] = single_roles(servers);
    let mut targets = if servers.has_peers() {
        vec![
            (Kill, follower, Phase::CatchUp),
            (FailWrite, follower, Phase::Load),
            (Damage, follower, Phase::Snapshot),
        ]
    } else {
        vec![
            (Kill, leader, Phase::Load),
            (Kill, leader, Phase::Start),
            (Kill, leader, Phase::Snapshot),
        ]
    };
    targets.push((PowerCut, follower, Phase::Snapshot));
    for phase in &servers.maintenance {
        targets.push((Kill, follower, *phase));
    }

    let mut lists = Vec::new();
    for phase in servers.phases() {
        if servers.lacks_for_phase(phase).is_none() {
            lists.push(vec![ServerStep::Tries(phase)]);
        }
    }
    for (fault, role, phase) in targets {
        lists.push(vec![At(fault, role, Moment::of(phase))]);
    }

    // This list pauses the follower that is becoming the leader, so that it is deposed while it
    // sets itself up. It covers more points than `Tries` does. It is long, so it must not be among
    // the last to start.
    if servers.has_peers() {
        let pause = At(Pause, follower, Moment::of(Phase::Takeover));
        lists.insert(2, vec![pause]);
    }
    lists
}

/// The list that kills a server at many points while it installs a snapshot. `tries@install` finds
/// most of the same bugs in less time, so only a thorough test or a search runs it.
pub(crate) fn slow(servers: &Servers) -> Option<ServerList> {
    let [_, follower, _] = single_roles(servers);
    let kill = At(Kill, follower, Moment::of(Phase::Install));
    (servers.keeps_writes && servers.has_peers()).then(|| ServerList(vec![kill]))
}

/// One list for each ordered pair of different `outages`. Such a list makes a follower pass on
/// writes that it has itself learnt only while it caught up.
fn with_outages_in_turn(servers: &Servers, outages: &[ServerFault]) -> Vec<Vec<ServerStep>> {
    if !servers.has_peers() || !servers.keeps_writes {
        return Vec::new();
    }

    let mut lists = Vec::new();
    for &first in outages {
        for &second in outages.iter().filter(|second| **second != first) {
            lists.push(outages_in_turn(servers, first, second));
        }
    }
    lists
}

/// The list in which two followers and then the leader leave, and return one after another:
///
/// 1. The fault `first` takes one follower out, and a lease ends without it.
/// 2. The fault `second` takes another one out, and the remaining leases run out.
/// 3. One of the two returns, and catches up from the leader.
/// 4. The leader is killed.
/// 5. The other follower returns, and must catch up from the one that returned early.
/// 6. The old leader returns.
fn outages_in_turn(servers: &Servers, first: ServerFault, second: ServerFault) -> Vec<ServerStep> {
    // `early` and `late` may both be the role `Follower`. They still become different servers,
    // because the driver prefers a follower that no fault has hit yet.
    let [leader, late, early] = single_roles(servers);

    // The followers return in the order in which they left, except that a killed one returns late.
    // A partition does not cover a server that was down when it began. `HealOne(Same)` ends the
    // newest fault, and `HealOne` with another role ends the oldest fault on that role.
    let (leaves_first, leaves_second, returns_first) = if first == Kill {
        (late, early, Same)
    } else {
        (early, late, early)
    };

    vec![
        Fault(first, leaves_first),
        Lapse,
        Fault(second, leaves_second),
        Outlast,
        HealOne(returns_first),
        Fault(Kill, leader),
        HealOne(late),
        Heal,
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

    // If there are helpers, each node is also restarted and isolated alone.
    if servers.nodes > 1 {
        for node in 0..servers.nodes {
            lists.push(vec![Fault(Restart, Role::Node(node))]);
            lists.push(Sequel::Expiry.after(Isolate, Role::Node(node)));
        }
    }
    lists
}

/// The lists of `--thorough`: two faults in a row or at once, and membership changes.
fn with_second_fault(servers: &Servers) -> Vec<Vec<ServerStep>> {
    // The roles for the first and the second fault of a list that hits different servers.
    let (first, second) = match servers.replicas.len() {
        1 => (All, All),
        _ if servers.is_quorum => (Minority, Majority),
        _ => (Follower, Leader),
    };

    // These lists suit every arrangement of servers.
    let mut lists = Vec::new();
    for fault in [Pause, Kill] {
        let before = Sequel::Expiry.after(fault, second);
        lists.push([before.clone(), before.clone()].concat());
        lists.push([before, vec![Fault(PowerCut, All)]].concat());
    }
    lists.push(vec![Fill, Fault(PowerCut, All), Fault(Restart, All)]);

    // The others need servers that replicate to each other.
    let is_replicated = servers.replicas.len() != 1 && !servers.is_quorum;
    if is_replicated {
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

/// Adapts a list to the roles that these servers have, and returns one version for each replica.
///
/// If a hook names the leader, the versions are all the same, and the caller drops the duplicates.
/// Otherwise each replica takes its turn, so that `kill.leader` becomes `kill.node0`, `kill.node1`
/// and so on.
fn with_roles_of(servers: &Servers, steps: &[ServerStep]) -> Vec<ServerList> {
    let has_leader_fault = steps.iter().any(|step| matches!(step, Fault(_, Leader)));

    let mut versions = Vec::new();
    for turn in 0..servers.replicas.len() {
        let mut version = steps.to_vec();
        for step in &mut version {
            if let Fault(_, role) = step {
                *role = adapt_role(servers, *role, turn, has_leader_fault);
            }
        }
        versions.push(ServerList(version));
    }
    versions
}

/// The role that replaces `role` in the version of a list for the replica at index `turn`.
/// `has_leader_fault` is whether any step of that list puts a fault on the leader.
fn adapt_role(servers: &Servers, role: Role, turn: usize, has_leader_fault: bool) -> Role {
    let replicas = &servers.replicas;
    if servers.has_leader {
        return match role {
            Followers if replicas.len() == 2 => Follower,
            _ => role,
        };
    }

    match role {
        Followers => Majority,
        // The leader and the follower of one list must not be the same server.
        Follower if has_leader_fault => Role::Node(replicas[(turn + 1) % replicas.len()]),
        Leader | Follower => Role::Node(replicas[turn]),
        _ => role,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names_with_lapse(has_leader: bool, thorough: bool) -> Vec<String> {
        let servers = Servers {
            nodes: 3,
            replicas: vec![0, 1, 2],
            has_leader,
            keeps_writes: true,
            ..Servers::default()
        };
        let mut lists = lists(&servers, thorough);
        lists.retain(|list| list.0.contains(&Lapse));
        lists.iter().map(ServerList::to_string).collect()
    }

    #[test]
    fn two_followers_leave_in_each_order() {
        assert_eq!(
            names_with_lapse(true, false),
            [
                "kill.follower+lapse+isolate.follower+outlast+heal.same+kill.leader+heal.follower+heal",
                "isolate.follower+lapse+kill.follower+outlast+heal.follower+kill.leader+heal.follower+heal",
            ]
        );
        assert_eq!(
            names_with_lapse(false, false),
            [
                "kill.node1+lapse+isolate.node2+outlast+heal.same+kill.node0+heal.node1+heal",
                "isolate.node2+lapse+kill.node1+outlast+heal.node2+kill.node0+heal.node1+heal",
            ]
        );
    }

    #[test]
    fn a_thorough_test_pairs_all_outages() {
        assert_eq!(names_with_lapse(true, true).len(), 6);
    }
}
