//! Lists the processes of a service's servers.
//!
//! The driver needs them whenever it looks for a blocked copy. [`Unit::pids`] reads every process
//! of the machine, so this module follows the kernel's lists of children instead.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use fencepost_nemesis::{Stat, tree};
use fencepost_systems::host::Unit;

/// The processes from which all others of the servers descend.
pub(super) struct Processes {
    roots: Vec<i32>,
    /// Some kernels are built without lists of children.
    has_lists: bool,
}

impl Processes {
    /// Call this again after a server has restarted.
    pub(super) fn find(nodes: &[Arc<Unit>]) -> Processes {
        Processes::among(&Vec::from_iter(nodes.iter().flat_map(|node| node.pids())))
    }

    fn among(pids: &[i32]) -> Processes {
        let is_root = |pid: &i32| Stat::of(*pid).is_some_and(|stat| !pids.contains(&stat.ppid));
        Processes {
            roots: pids.iter().copied().filter(is_root).collect(),
            has_lists: Path::new("/proc/thread-self/children").exists(),
        }
    }

    /// Parents come before their children.
    pub(super) fn list(&self) -> Vec<i32> {
        if !self.has_lists {
            return self.roots.iter().flat_map(|root| tree(*root)).collect();
        }

        // The children of the processes before `next` have been added.
        let (mut pids, mut next) = (self.roots.clone(), 0);
        while let Some(parent) = pids.get(next).copied() {
            pids.extend(children(parent));
            next += 1;
        }
        pids
    }
}

/// A process that has just exited has none.
fn children(parent: i32) -> Vec<i32> {
    let mut children = Vec::new();
    for thread in fs::read_dir(format!("/proc/{parent}/task"))
        .into_iter()
        .flatten()
        .flatten()
    {
        let list = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(
            list.split_whitespace()
                .filter_map(|pid| pid.parse::<i32>().ok()),
        );
    }
    children
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::process::Command;

    use super::*;

    #[test]
    fn a_later_child_is_listed() {
        let processes = Processes::among(&[std::process::id().cast_signed()]);
        let mut child = Command::new("sleep").arg("60").spawn().unwrap();

        let listed = processes.list();
        child.kill().unwrap();
        child.wait().unwrap();

        assert!(listed.contains(&child.id().cast_signed()));
    }
}
