//! Joins generated cases into chains, to save time.
//!
//! A case is a list of steps. On a cluster of its own, it waits for one lease before its first
//! fault, and for another at its end. A *chain* runs several cases in turn on one cluster, so that
//! they share these waits. It is an ordinary list in which the step `audit` separates the cases,
//! which are called its *links*. For example, `kill.leader+outlast+heal+audit+failover` has two
//! links.

use super::fault::ServerFault;
use super::list::ServerList;
use super::service::Servers;
use super::step::ServerStep;

/// The limit for the average [`weight`] of the chains. A longer chain would leave the other
/// clusters idle at the end of a test, and more would have to be repeated if it fails.
const HEAVIEST: usize = 18;

/// Joins the lists that can share a cluster, and returns the others unchanged. A chain takes the
/// position of its first list.
pub(crate) fn chained(lists: &[ServerList], servers: &Servers) -> Vec<ServerList> {
    // Group the lists that can share a cluster. Groups and chains hold positions in `lists`. A list
    // that cannot be a link is alone in its group.
    let mut groups: Vec<Vec<usize>> = Vec::new();
    for (position, list) in lists.iter().enumerate() {
        let group = (groups.iter_mut()).find(|group| can_share(&lists[group[0]], list, servers));
        match group {
            Some(group) => group.push(position),
            None => groups.push(vec![position]),
        }
    }

    let mut chains: Vec<Vec<usize>> = groups.iter().flat_map(|group| deal(group, lists)).collect();
    chains.sort_by_key(|chain| chain[0]);

    let join = |mut chain: Vec<usize>| {
        // The sort is stable, so it only moves the lists that must come last to the end.
        chain.sort_by_key(|position| must_come_last(&lists[*position]));
        ServerList::chain(chain.iter().map(|position| &lists[*position]))
    };
    chains.into_iter().map(join).collect()
}

/// Whether two lists can be links of one chain. They must need the same set-up of the servers.
fn can_share(one: &ServerList, other: &ServerList, servers: &Servers) -> bool {
    can_be_link(one, servers)
        && can_be_link(other, servers)
        && one.needs_fuse() == other.needs_fuse()
        && one.replays_log() == other.replays_log()
}

/// Whether a list can be part of a chain. It must leave a correct service as it has found it. That
/// rules out a service that may lose writes, and a list that replaces a member or promotes a
/// follower for good. A list whose faults are timed to disk operations (crash points) runs alone.
fn can_be_link(list: &ServerList, servers: &Servers) -> bool {
    let changes_cluster = list.has(|fault| fault == ServerFault::Replace)
        || (list.0.contains(&ServerStep::Failover) && !servers.can_transfer);

    // The list without a fault stays alone, because it shows that a bug needs no fault.
    servers.keeps_writes && !list.0.is_empty() && !changes_cluster && !list.has_crash_points()
}

/// Divides the lists at these positions into chains of about equal weight. The first lists, which
/// have found the most bugs, each begin a chain.
fn deal(positions: &[usize], lists: &[ServerList]) -> Vec<Vec<usize>> {
    let total = |chain: &[usize]| -> usize { chain.iter().map(|at| weight(&lists[*at])).sum() };
    let endings = positions.iter().filter(|at| must_come_last(&lists[**at]));
    let count = total(positions).div_ceil(HEAVIEST).max(endings.count());
    let mut chains = vec![Vec::new(); count];

    for position in positions {
        let is_last = must_come_last(&lists[*position]);
        // Choose the lightest chain. Only one list can end a chain, so a list that must come last
        // prefers the chains that have no such list yet.
        let lightest = chains.iter_mut().min_by_key(|chain| {
            let has_last = chain.iter().any(|at| must_come_last(&lists[*at]));
            (is_last && has_last, total(chain))
        });
        if let Some(chain) = lightest {
            chain.push(*position);
        }
    }

    chains.retain(|chain| !chain.is_empty());
    chains
}

/// Roughly how long a list takes, in half leases.
fn weight(list: &ServerList) -> usize {
    let of_step = |step: &ServerStep| match step {
        ServerStep::Outlast | ServerStep::Fault(ServerFault::Stall, _) => 3,
        ServerStep::Lapse => 2,
        ServerStep::Fill => 1,
        _ => 0,
    };
    // Each list also has its audit.
    2 + list.0.iter().map(of_step).sum::<usize>()
}

/// Whether the list can leave a server wrong only in memory, and only about a later expiry. A
/// restart or a failover in another link would repair that before it shows.
fn must_come_last(list: &ServerList) -> bool {
    let runs_on_received_snapshot = list.0.ends_with(&[ServerStep::Fill, ServerStep::Heal]);
    // The heal sets the clock back, which can postpone the expiry of the latest leases.
    let sets_clock_back = list.has(|fault| fault == ServerFault::ClockAhead);
    runs_on_received_snapshot || sets_clock_back
}
