//! Reads information about processes from `/proc`.

use std::collections::HashMap;
use std::ffi::OsStr;

use fencepost_nemesis::Stat;
use procfs::process::Process;

/// Whether the process exists and has not exited. A paused process is alive, and a zombie is not.
#[must_use]
pub fn alive(pid: i32) -> bool {
    Stat::of(pid).is_some_and(|s| s.is_alive())
}

fn living() -> impl Iterator<Item = Stat> {
    Stat::all().into_iter().flatten().filter(Stat::is_alive)
}

/// `root` and its living descendants, parents first.
#[must_use]
pub(crate) fn tree(root: i32) -> Vec<i32> {
    let mut children: HashMap<i32, Vec<i32>> = HashMap::new();
    for process in living() {
        children.entry(process.ppid).or_default().push(process.pid);
    }
    if !alive(root) {
        return Vec::new();
    }
    let mut found = vec![root];
    let mut next = 0;
    while next < found.len() {
        found.extend(children.remove(&found[next]).unwrap_or_default());
        next += 1;
    }
    found
}

/// The living processes in the session that `leader` started.
#[must_use]
pub(crate) fn session(leader: i32) -> Vec<i32> {
    let members = living().filter(|process| process.session == leader);
    members.map(|process| process.pid).collect()
}

/// The living processes that have `KEY=VALUE` in their environment. Other users' processes are not
/// visible.
#[must_use]
pub fn with_env(key: &str, value: &str) -> Vec<i32> {
    let matches = |pid: &i32| {
        let env = Process::new(*pid).and_then(|process| process.environ());
        env.is_ok_and(|env| env.get(OsStr::new(key)).is_some_and(|found| found == value))
    };
    living()
        .map(|process| process.pid)
        .filter(matches)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_is_the_root_of_its_tree() {
        let me = std::process::id() as i32;
        assert_eq!(tree(me)[0], me);
        assert!(tree(i32::MAX).is_empty());
    }
}
