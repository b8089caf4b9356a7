//! Tracks and kills the processes that `raftlock lock NAME -- COMMAND` starts, including the
//! command's own descendants. None of them may keep running after the lock is lost.

use std::collections::HashMap;
use std::io;
use std::time::{Duration, Instant};

/// How long processes may take to die. One in uninterruptible sleep does not react to signals.
const DYING: Duration = Duration::from_secs(5);

/// Makes this process a subreaper, so that orphaned descendants become its children and can be
/// found.
pub fn adopt_orphans() {
    let on: libc::c_ulong = 1;
    // SAFETY: the call takes a flag and touches no memory.
    unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, on) };
}

/// Makes a child die with its parent. Call this between fork and exec.
pub fn die_with(parent: u32) -> io::Result<()> {
    let signal = libc::SIGKILL as libc::c_ulong;
    // SAFETY: both touch no memory, and may be called between fork and exec.
    let orphan = unsafe {
        libc::prctl(libc::PR_SET_PDEATHSIG, signal);
        libc::getppid().cast_unsigned() != parent
    };
    match orphan {
        true => Err(io::Error::from_raw_os_error(libc::ESRCH)),
        false => Ok(()),
    }
}

/// Sends a signal to a process. It is not an error if the process has exited.
pub fn signal(pid: u32, signal: i32) {
    // SAFETY: it touches no memory.
    unsafe { libc::kill(pid.cast_signed(), signal) };
}

/// Reaps the adopted children that have exited, except `awaited`, which its own waiter reaps.
pub fn bury_orphans(awaited: u32) {
    loop {
        // SAFETY: `info` is valid for the call to write. With WNOWAIT, no child is reaped.
        let found = unsafe {
            let mut info: libc::siginfo_t = std::mem::zeroed();
            let how = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT;
            match libc::waitid(libc::P_ALL, 0, &mut info, how) {
                0 => info.si_pid(),
                _ => 0,
            }
        };
        if found <= 0 || found.cast_unsigned() == awaited {
            return;
        }
        // SAFETY: a null status pointer is allowed.
        unsafe { libc::waitpid(found, std::ptr::null_mut(), libc::WNOHANG) };
    }
}

/// Kills all descendants, including those that are forked in the meantime.
pub fn kill_all() {
    let until = Instant::now() + DYING;
    while Instant::now() < until {
        let alive = descendants();
        if alive.is_empty() {
            return;
        }
        for pid in alive {
            signal(pid, libc::SIGKILL);
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// The pids of all living descendants.
fn descendants() -> Vec<u32> {
    let mut children: HashMap<u32, Vec<u32>> = HashMap::new();
    let processes = procfs::process::all_processes().into_iter().flatten();
    for stat in processes.filter_map(|process| process.ok()?.stat().ok()) {
        // A zombie has no children any more.
        if !matches!(stat.state, 'Z' | 'X') {
            let siblings = children.entry(stat.ppid.cast_unsigned()).or_default();
            siblings.push(stat.pid.cast_unsigned());
        }
    }
    let mut found = Vec::new();
    let mut next = vec![std::process::id()];
    while let Some(pid) = next.pop() {
        let of = children.remove(&pid).unwrap_or_default();
        next.extend(&of);
        found.extend(of);
    }
    found
}
