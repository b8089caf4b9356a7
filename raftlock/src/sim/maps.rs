//! Checks that simulated replicas agree on the bucket map, which assigns locks to Raft groups.
//! While the simulation injects faults, every replica keeps proposing the next version of the map.
//! At most one proposal may be accepted for each version number. At the end, all replicas must have
//! the same version, at least as new as any accepted one. No lock or session may outlive the
//! clients.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::watch;

use super::process::{self, Process};
use super::record;
use crate::group::{Answer, Cmd};
use crate::http::{App, keep_map};
use crate::machine::{Counts, Op, Reply};
use crate::{chance, host, mover};

thread_local! {
    static MAPS: RefCell<Maps> = const { RefCell::new(Maps { apps: BTreeMap::new(), accepted: BTreeSet::new() }) };
}

struct Maps {
    /// The replica that runs on each machine.
    apps: BTreeMap<u64, (Weak<App>, Arc<Process>)>,
    accepted: BTreeSet<u64>,
}

/// Clears the state of the previous run.
pub(crate) fn reset() {
    MAPS.with_borrow_mut(|maps| {
        maps.apps.clear();
        maps.accepted.clear();
    });
}

/// Maintains a replica's map as the real service does, and keeps proposing changes until `calm` is
/// set.
pub(crate) fn keep(app: &Arc<App>, mut calm: watch::Receiver<bool>) {
    if let Some(process) = process::owner() {
        let at = u64::from(process.machine);
        MAPS.with_borrow_mut(|maps| maps.apps.insert(at, (Arc::downgrade(app), process)));
    }
    host::spawned(&tokio::spawn(host::scoped(mover::run(Arc::clone(app)))));
    let app = Arc::clone(app);
    let task = tokio::spawn(host::scoped(async move {
        keep_map(Arc::clone(&app)).await;
        while !*calm.borrow_and_update() {
            host::sleep(Duration::from_millis(100 + chance::random() % 900)).await;
            change(&app).await;
        }
    }));
    host::spawned(&task);
}

/// The replica that is running on a machine, if any.
pub(crate) fn at(machine: u64) -> Option<(Arc<App>, Arc<Process>)> {
    MAPS.with_borrow(|maps| {
        let (app, process) = maps.apps.get(&machine)?;
        let runs = !process.is_dead();
        runs.then(|| Some((app.upgrade()?, Arc::clone(process))))?
    })
}

async fn change(app: &App) {
    let stored = app.map_group.shared.machine().stored_map().cloned();
    let Some(stored) = stored else { return };
    let map = stored.with_members(stored.members().cloned());
    let (expected, version) = (stored.map().version, map.map().version);
    let op = Op::SetMap { expected, map };
    let answer = app.map_group.call(|to| Cmd::Propose { op, to }).await;
    if matches!(answer, Answer::Reply(Reply::Done))
        && !MAPS.with_borrow_mut(|maps| maps.accepted.insert(version))
    {
        record::broken(format!(
            "version {version} of the bucket map was accepted twice"
        ));
    }
}

/// Checks the final state of the replicas on these machines, which all support `format`.
pub(crate) fn end(machines: &[u64], format: u32) {
    for (app, _) in machines.iter().copied().filter_map(at) {
        let (id, groups) = (app.config.id, app.machines());
        if groups.iter().any(|group| group.format() != format) {
            record::broken(format!(
                "replica {id} ends with a group whose format is not {format}"
            ));
        }
        if groups.iter().any(|group| group.buckets_to_move() > 0) {
            record::broken(format!("replica {id} ends with buckets still moving"));
        }
        if let Some(map) = groups
            .last()
            .filter(|_| app.replicas.last().is_some_and(|map| map.is_leader()))
        {
            (1..)
                .take_while(|number| map.has_done(*number))
                .for_each(|_| record::done("moves"));
        }
    }
    MAPS.with_borrow_mut(|maps| {
        let version = |at| Some(maps.apps.get(&at)?.0.upgrade()?.map().ok()?.version);
        let versions: Vec<Option<u64>> = machines.iter().copied().map(version).collect();
        let accepted = maps.accepted.last().copied();
        let same = versions.iter().all(|version| *version == versions[0]);
        if !same || versions[0].is_none() || versions[0] < accepted {
            record::broken(format!(
                "the replicas end with versions {versions:?} of the bucket map; {accepted:?} was accepted last"
            ));
        }
    });
}

/// Checks that no session, holder or waiter remains on these machines after all clients have gone.
/// A leaked lock is hard to see in a history, because its waiters are merely refused.
pub(crate) fn nothing_left(machines: &[u64]) {
    for (app, _) in machines.iter().copied().filter_map(at) {
        for (number, group) in app.machines().iter().enumerate() {
            let (counts, guests) = (group.counts(), group.guests().count());
            if counts != Counts::default() || guests > 0 {
                record::broken(format!(
                    "all clients are gone, and group {number} of replica {} has {counts:?} and {guests} guests",
                    app.config.id
                ));
            }
        }
    }
}
