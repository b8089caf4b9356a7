//! Plays the administrator in the simulation. It adds and removes replicas, moves locks between
//! Raft groups, activates a newer data format and fetches backups. To request a change, it calls
//! the admin API's handlers directly on every running node, and retries.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::AbortHandle;
use tokio::time::sleep;

use super::maps;
use super::shape::{LOCKS, MACHINES};
use crate::backup::Backup;
use crate::buckets::{Bucket, bucket_of};
use crate::chance;
use crate::http::{self, App, Change, Spread};

fn apps() -> impl Iterator<Item = Arc<App>> {
    (1..=MACHINES).filter_map(maps::at).map(|(app, _)| app)
}

/// Sends a request to all running nodes repeatedly, until `done` returns true.
fn insist<F: Future<Output = ()> + Send + 'static>(
    done: impl Fn(&App) -> bool + Send + 'static,
    ask: impl Fn(Arc<App>) -> F + Send + 'static,
) -> AbortHandle {
    let task = tokio::spawn(async move {
        while !apps().any(|app| done(&app)) {
            for (app, process) in (1..=MACHINES).filter_map(maps::at) {
                process.spawn(ask(app));
            }
            sleep(Duration::from_millis(150 + chance::random() % 500)).await;
        }
    });
    task.abort_handle()
}

fn is_agreed(app: &App, change: &Change) -> bool {
    let members = app.tender.members();
    let is_out = |id: &u64| *id <= members.highest && !members.voters().contains(id);
    app.book.roster.agreed().is_some()
        && change.add.keys().all(|id| members.list.contains_key(id))
        && change.remove.iter().all(is_out)
}

/// Requests a membership change until the cluster has agreed to it.
pub(crate) fn change(change: &Change) -> AbortHandle {
    let (wanted, ask) = (change.clone(), change.clone());
    insist(
        move |app| is_agreed(app, &wanted),
        move |app| {
            let ask = ask.clone();
            async move { drop(http::change(&app, ask).await) }
        },
    )
}

/// Returns true if some replica sees the change as complete in every group.
pub(crate) fn is_over(change: &Change) -> bool {
    apps().any(|app| is_agreed(&app, change) && app.tender.is_settled(&app.tender.members()))
}

/// Keeps moving the buckets of all locks between groups. There must be at least two groups.
pub(crate) fn move_buckets() -> AbortHandle {
    insist(
        |_| false,
        |app| async move {
            let buckets = (0..LOCKS).map(|lock| bucket_of(&format!("lock-{lock}")) as Bucket);
            let Ok(map) = app.map() else { return };
            let groups = app.groups.len() as u32;
            let further = 1 + chance::random() as u32 % (groups - 1);
            let to = [(map.group_of("lock-0") + further) % groups].into();
            let buckets = Some(buckets.collect());
            drop(http::spread(&app, Spread { buckets, to }).await);
        },
    )
}

/// Keeps requesting the next format from now on, even before all replicas support it.
pub(crate) fn upgrade() {
    insist(
        |_| false,
        |app| async move { drop(http::upgrade(&app).await) },
    );
}

/// A machine whose replica believes that it leads the group that has the locks.
pub(crate) fn leader() -> Option<u64> {
    let leads = |(app, _): (Arc<App>, _)| {
        let group = app.map().map(|map| map.group_of("lock-0"));
        group.is_ok_and(|group| app.replicas[group as usize].is_leader())
    };
    (1..=MACHINES).find(|machine| maps::at(*machine).is_some_and(leads))
}

/// The latest epoch that a running replica has applied in a session's group.
pub(crate) fn epoch(session: &str) -> u64 {
    let id = u64::from_str_radix(session, 16).expect("invariant: sessions are named in hex");
    let group = http::group_of(id) as usize;
    let epochs = apps().map(|app| app.groups[group].shared.machine().epoch());
    epochs.max().unwrap_or(0)
}

/// Takes a backup from a machine, if it runs a replica that knows the map.
pub(crate) fn backup(machine: u64) -> Option<Backup> {
    let (app, _) = maps::at(machine)?;
    app.map().ok()?;
    Backup::of(&app.machines()).ok()
}
