//! Reads information about processes from `/proc`.

use std::ffi::OsStr;

use fencepost_nemesis::Stat;
pub(crate) use fencepost_nemesis::tree;
use procfs::process::Process;

/// Whether the process exists and has not exited. A paused process is alive, and a zombie is not.
#[must_use]
pub fn alive(pid: i32) -> bool {
    Stat::of(pid).is_some_and(|s| s.is_alive())
}

fn living() -> impl Iterator<Item = Stat> {
    Stat::all().into_iter().flatten().filter(Stat::is_alive)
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
