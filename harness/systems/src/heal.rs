//! Cleans up after runs whose controller was killed: removes their processes, containers, networks
//! and firewall rules, and restores the user's own servers. `fencepost heal` does this, and so does
//! the next run.
//!
//! A run's resources are found through the file that the run keeps (`host/register.rs`), through
//! its id in labels and names, and through a marker in the environment of its processes. Nothing
//! else is touched, and neither is a run whose controller is alive.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use std::{fs, io};

use futures_util::future::BoxFuture;
use serde::Serialize;
use tokio::process::Command;

use crate::host::register::{self, Entry, Undo};
use crate::host::spawn::{self, RUN_VAR};
use crate::host::{HostError, docker, mend, proc, relay, swarm};
use crate::images;

const KILL_WITHIN: Duration = Duration::from_secs(5);

/// What a cleanup of abandoned runs found and removed.
#[derive(Debug, Default, Clone, PartialEq, Eq, Serialize)]
pub struct Healed {
    /// The abandoned runs that are now fully cleaned up.
    pub runs: Vec<String>,
    pub processes: usize,
    pub containers: usize,
    pub networks: usize,
    pub interfaces: usize,
    pub nft_tables: usize,
    /// The number of swarm engines cleaned, summed over the runs. The resources on them are not
    /// counted.
    pub engines: usize,
    /// The number of the user's own servers that were restored after a fault.
    pub mended: usize,
    /// The runs that were left alone because their controller is alive.
    pub alive: Vec<String>,
    /// What could not be removed, and why.
    pub failed: Vec<String>,
}

/// Cleans up every run of this user whose controller is gone.
///
/// # Errors
/// If the register cannot be read. Failures for individual runs are listed in [`Healed::failed`].
pub async fn heal() -> Result<Healed, HostError> {
    let mut healed = Healed::default();
    for entry in register::entries(&register::directory()?) {
        let id = entry.head.run_id.clone();
        if entry.head.controller.lives() {
            healed.alive.push(id);
            continue;
        }
        match heal_run_boxed(&entry, &mut healed).await {
            Ok(()) => healed.runs.push(id),
            Err(e) => healed.failed.push(format!("run {id}: {e}")),
        }
    }
    Ok(healed)
}

/// Like [`heal`], but if a Docker engine responds, also removes the containers of interrupted image
/// builds and the abandoned swarm runs of other controllers.
///
/// # Errors
/// The same as for [`heal`].
pub async fn heal_all() -> Result<Healed, HostError> {
    let mut healed = heal().await?;
    if let Ok(engine) = docker::engine().await {
        healed.containers += images::remove_leftovers(&engine).await;
        if let Err(e) = heal_swarm(&engine, &mut healed).await {
            healed.failed.push(e.to_string());
        }
    }
    Ok(healed)
}

async fn heal_swarm(engine: &bollard::Docker, healed: &mut Healed) -> Result<(), HostError> {
    let own = register::entries(&register::directory()?);
    for (id, under_way) in swarm::runs(engine).await? {
        if healed.runs.contains(&id) || own.iter().any(|e| e.head.run_id == id) {
            continue;
        }
        if under_way {
            healed.alive.push(id);
            continue;
        }
        match swarm::heal(engine, &id).await {
            Ok(engines) => {
                healed.engines += engines;
                healed.runs.push(id);
            }
            Err(e) => healed.failed.push(format!("run {id}: {e}")),
        }
    }
    Ok(())
}

/// The box keeps the Docker client in this crate. Otherwise each caller would compile it again.
fn heal_run_boxed<'a>(
    entry: &'a Entry,
    healed: &'a mut Healed,
) -> BoxFuture<'a, Result<(), HostError>> {
    Box::pin(heal_run(entry, healed))
}

async fn heal_run(entry: &Entry, healed: &mut Healed) -> Result<(), HostError> {
    let id = &entry.head.run_id;
    let mut left = Vec::new();
    // Grandchildren and processes in containers outlive the controller. Search both by pid and by
    // environment, because some servers overwrite their environment with their title and others
    // leave their session.
    for child in entry.children.iter().filter(|c| c.lives()) {
        healed.processes += 1;
        left.extend(spawn::kill_all(child.pid, KILL_WITHIN).await);
    }
    for pid in proc::with_env(RUN_VAR, id) {
        healed.processes += 1;
        left.extend(spawn::kill_all(pid, KILL_WITHIN).await);
    }
    if !left.is_empty() {
        return Err(HostError::Io {
            what: format!("processes {left:?}"),
            source: io::Error::other("they ignore SIGKILL"),
        });
    }
    for undo in &entry.owed {
        take_back(undo).await?;
        healed.mended += 1;
    }
    if entry.head.host == "docker" {
        let engine = docker::engine().await?;
        let removed = docker::remove_settled(&engine, id).await?;
        healed.containers += removed.containers;
        healed.networks += removed.networks;
        // Restore the user's containers last, because the run's own may have been using their
        // addresses.
        for container in &entry.borrowed {
            healed.mended += usize::from(mend(&engine, container, id).await?);
        }
        healed.interfaces += docker::remove_interfaces(id).await?;
    }
    if entry.head.host == "swarm" {
        healed.engines += swarm::heal(&docker::engine().await?, id).await?;
    }
    healed.nft_tables += remove_tables(id).await;
    remove_scratch(&entry.head.scratch, id)?;
    match fs::remove_file(&entry.file) {
        Err(e) if e.kind() != io::ErrorKind::NotFound => {
            Err(HostError::io(entry.file.display())(e))
        }
        _ => Ok(()),
    }
}

/// Whether a killed run left a fault on an external server that a hook must still undo.
#[must_use]
pub fn owes() -> bool {
    let entries = register::directory().map(|dir| register::entries(&dir));
    let mut entries = entries.into_iter().flatten();
    entries.any(|e| !e.owed.is_empty() && !e.head.controller.lives())
}

async fn take_back(undo: &Undo) -> Result<(), HostError> {
    let line = undo.undo.join(" ");
    let ran = relay::reach(undo.undo.clone(), undo.within).await;
    match ran.map_err(HostError::io(&line))? {
        ran if ran.ok => Ok(()),
        ran => Err(HostError::Io {
            what: format!("`{line}`, which undoes a fault on an external server"),
            source: io::Error::other(format!("{}: {}", ran.how, ran.output.trim())),
        }),
    }
}

/// Removes a run's scratch directory. The path was read from a file, so it is removed only if it
/// looks like one that the run would have created.
fn remove_scratch(scratch: &Path, run_id: &str) -> Result<(), HostError> {
    let named = scratch.file_name().and_then(|n| n.to_str());
    let ours = named.and_then(|n| n.strip_prefix(register::SCRATCH)) == Some(run_id);
    let real = fs::symlink_metadata(scratch).is_ok_and(|m| m.is_dir());
    if ours && real {
        fs::remove_dir_all(scratch).map_err(HostError::io(scratch.display()))?;
    }
    Ok(())
}

/// Removes the run's nftables tables, named `fencepost_RUN_…`, from this namespace. Tables in the
/// namespaces of nodes and workers disappear with those namespaces.
async fn remove_tables(run_id: &str) -> usize {
    let Some(nft) = spawn::find_program("nft") else {
        return 0;
    };
    let list = Command::new(&nft)
        .args(["list", "tables"])
        .stderr(Stdio::null())
        .output()
        .await;
    let Ok(list) = list else { return 0 };
    let mut removed = 0;
    for (family, name) in tables_of(&String::from_utf8_lossy(&list.stdout), run_id) {
        let delete = Command::new(&nft)
            .args(["delete", "table", &family, &name])
            .status()
            .await;
        removed += usize::from(delete.is_ok_and(|s| s.success()));
    }
    removed
}

/// Finds the run's tables in a listing whose lines are `table FAMILY NAME`.
fn tables_of(list: &str, run_id: &str) -> Vec<(String, String)> {
    let mine = format!("fencepost_{run_id}_");
    list.lines()
        .filter_map(|l| {
            let mut words = l.split_ascii_whitespace();
            let (_, family, name) = (words.next()?, words.next()?, words.next()?);
            format!("{name}_")
                .starts_with(&mine)
                .then(|| (family.into(), name.into()))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_the_runs_own_tables_are_chosen() {
        let list = "table inet filter\ntable ip fencepost_ab12_f1\ntable inet fencepost_ab12\n\
                    table ip fencepost_ab123_f1\ntable ip xfencepost_ab12_f1\n";
        let names: Vec<String> = tables_of(list, "ab12").into_iter().map(|t| t.1).collect();
        assert_eq!(names, ["fencepost_ab12_f1", "fencepost_ab12"]);
    }

    #[test]
    fn a_scratch_path_of_another_shape_is_left_alone() {
        let tmp = tempfile::tempdir().unwrap();
        let other = tmp.path().join("precious");
        fs::create_dir(&other).unwrap();
        remove_scratch(&other, "r1").unwrap();
        assert!(other.exists());
        let mine = tmp.path().join("fencepost-run-r1");
        fs::create_dir(&mine).unwrap();
        remove_scratch(&mine, "r2").unwrap();
        assert!(mine.exists());
        remove_scratch(&mine, "r1").unwrap();
        assert!(!mine.exists());
    }
}
