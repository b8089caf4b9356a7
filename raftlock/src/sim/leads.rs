//! Checks that each term of a group has at most one leader, and that a restarted replica does not
//! resume leading in its old term.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::record;
use crate::group::Backend;
use crate::host;
use crate::raft::Replica;

thread_local! {
    static SEEN: RefCell<Seen> = const { RefCell::new(Seen { starts: 0, leaders: BTreeMap::new() }) };
}

struct Leader {
    node: u64,
    /// Identifies the replica's process start, once the replica itself has reported that it leads.
    start: Option<u64>,
}

struct Seen {
    starts: u64,
    leaders: BTreeMap<(u32, u64), Leader>,
}

impl Seen {
    fn leads(&mut self, group: u32, term: u64, node: u64, start: Option<u64>) -> Option<String> {
        let seen = self.leaders.entry((group, term));
        let seen = seen.or_insert(Leader { node, start });
        if seen.node != node {
            let other = seen.node;
            return Some(format!(
                "group {group} has two leaders in term {term}: {other} and {node}"
            ));
        }
        let started = start.is_some() && seen.start.is_some() && start != seen.start;
        seen.start = start.or(seen.start);
        started.then(|| {
            format!("replica {node} leads group {group} in term {term} again after a restart")
        })
    }
}

/// Clears the state of the previous run.
pub(crate) fn reset() {
    SEEN.with_borrow_mut(|seen| {
        seen.starts = 0;
        seen.leaders.clear();
    });
}

/// Records that a replica sent a message that only a leader sends.
pub(crate) fn acts(node: u64, group: u32, term: u64) {
    let broken = SEEN.with_borrow_mut(|all| all.leads(group, term, node, None));
    broken.into_iter().for_each(record::broken);
}

/// Tracks the terms in which a newly started replica leads.
pub(crate) fn follow(node: u64, replicas: &[Replica]) {
    let start = SEEN.with_borrow_mut(|seen| {
        seen.starts += 1;
        seen.starts
    });
    for (group, raft) in (0..).zip(replicas) {
        let mut leading = raft.leading();
        let task = tokio::spawn(host::scoped(async move {
            loop {
                if let Some(term) = *leading.borrow_and_update() {
                    let broken =
                        SEEN.with_borrow_mut(|all| all.leads(group, term, node, Some(start)));
                    broken.into_iter().for_each(record::broken);
                }
                if leading.changed().await.is_err() {
                    return;
                }
            }
        }));
        host::spawned(&task);
    }
}
