//! Lists a process and its descendants.

use std::fs::{self, DirEntry, File};
use std::io::Read;

/// The name of the first process in a container that Fencepost starts. It only waits, and adopts
/// the server's processes whose parents have exited.
pub const IDLE_PROGRAM: &str = ".fencepost-idle";

/// The parent of every process at one moment.
pub(crate) struct Parents(Vec<Child>);

struct Child {
    pid: i32,
    parent: i32,
}

impl Parents {
    pub(crate) fn read() -> Parents {
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        Parents(entries.filter_map(Child::read).collect())
    }

    pub(crate) fn children(&self, parent: i32) -> impl Iterator<Item = i32> {
        let children = self.0.iter().filter(move |child| child.parent == parent);
        children.map(|child| child.pid)
    }

    /// `roots` and their descendants, parents first.
    pub(crate) fn descend(&self, roots: Vec<i32>) -> Vec<i32> {
        // The children of the processes before `next` have been added.
        let (mut found, mut next) = (roots, 0);
        while let Some(parent) = found.get(next).copied() {
            found.extend(self.children(parent));
            next += 1;
        }
        found
    }

    /// The processes that the idle program has adopted, if `root` runs in a container with one.
    pub(crate) fn daemons_beside(&self, root: i32) -> Vec<i32> {
        let namespace = |pid: i32| fs::read_link(format!("/proc/{pid}/ns/pid")).ok();
        let container = namespace(root);
        if container.is_none() || container == fs::read_link("/proc/self/ns/pid").ok() {
            return Vec::new();
        }

        let is_idle = |pid: &i32| {
            let name = fs::read_to_string(format!("/proc/{pid}/comm"));
            name.is_ok_and(|name| name.trim_end() == IDLE_PROGRAM) && namespace(*pid) == container
        };
        let idle = self.0.iter().map(|child| child.pid).find(is_idle);
        let adopted = idle.into_iter().flat_map(|idle| self.children(idle));
        adopted.filter(|pid| *pid != root).collect()
    }
}

impl Child {
    /// Reads an entry of `/proc`, or returns `None` if it is no process.
    ///
    /// Killing a worker must be quick, so that it does not use up the worker's lease. This
    /// therefore reads one field of `stat` instead of parsing all of them.
    fn read(entry: DirEntry) -> Option<Child> {
        let pid: i32 = entry.file_name().to_str()?.parse().ok()?;
        let mut stat = [0; 128];
        let mut file = File::open(format!("/proc/{pid}/stat")).ok()?;
        let length = file.read(&mut stat).ok()?;

        // The line reads `PID (NAME) STATE PARENT ...`. The name may contain spaces and
        // parentheses, so the fields are counted from the last parenthesis.
        let after_name = stat[..length].rsplit(|byte| *byte == b')').next()?;
        let mut fields = str::from_utf8(after_name).ok()?.split_whitespace();
        let parent = fields.nth(1)?.parse().ok()?;
        Some(Child { pid, parent })
    }
}
