//! Moves a process into new Linux namespaces, which give a run its private network. The same system
//! calls can first be tried in a child process, to learn whether this machine allows them.
//!
//! The trial goes beyond `unshare`, because that call can succeed where a run cannot. AppArmor on
//! Ubuntu 24.04 allows it, and then refuses everything that needs a capability, starting with
//! writing the new user namespace's uid and gid maps.
//!
//! The child is forked from a process that may have threads, so it must not allocate or take a
//! lock.

use std::ffi::CStr;
use std::io::{Read, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use nix::sys::wait::waitpid;
use nix::unistd::{ForkResult, fork, getegid, geteuid};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Probe,
    Unshare,
    Setgroups,
    UidMap,
    GidMap,
    Loopback,
    UnitNamespace,
}

/// Each step of entering the namespaces, with its name, in the order of [`Step`].
const STEPS: [(Step, &str); 7] = [
    (Step::Probe, "trial in a child process"),
    (Step::Unshare, "unshare"),
    (Step::Setgroups, "/proc/self/setgroups"),
    (Step::UidMap, "/proc/self/uid_map"),
    (Step::GidMap, "/proc/self/gid_map"),
    (Step::Loopback, "configuring the loopback interface"),
    (Step::UnitNamespace, "creating a second network namespace"),
];

/// The step of entering the namespaces that the kernel refused, and its error.
#[derive(Debug, Clone, Copy, thiserror::Error)]
#[error("{}: {}", STEPS[self.step as usize].1, self.errno.desc())]
pub(super) struct Refusal {
    step: Step,
    pub errno: Errno,
}

impl Refusal {
    /// Whether the process is still in its old namespaces.
    pub(super) fn changed_nothing(self) -> bool {
        self.step == Step::Unshare
    }
}

fn at(step: Step) -> impl Fn(Errno) -> Refusal {
    move |errno| Refusal { step, errno }
}

/// The `uid_map` and `gid_map` lines that make this user root in a new user namespace.
pub(super) struct IdMaps {
    uid: String,
    gid: String,
}

impl IdMaps {
    pub(super) fn of_this_user() -> Self {
        Self {
            uid: format!("0 {} 1", geteuid()),
            gid: format!("0 {} 1", getegid()),
        }
    }
}

/// Enters new network, mount and IPC namespaces, inside a new user namespace if `ids` is given.
pub(super) fn enter(ids: Option<&IdMaps>) -> Result<(), Refusal> {
    let mut flags = CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC;
    flags.set(CloneFlags::CLONE_NEWUSER, ids.is_some());
    unshare(flags).map_err(at(Step::Unshare))?;
    ids.map_or(Ok(()), |ids| write_id_maps(&ids.uid, &ids.gid))
}

/// Maps the ids of the user namespace that this process has just created.
pub(super) fn write_id_maps(uid_map: &str, gid_map: &str) -> Result<(), Refusal> {
    write(c"/proc/self/setgroups", "deny").map_err(at(Step::Setgroups))?;
    write(c"/proc/self/uid_map", uid_map).map_err(at(Step::UidMap))?;
    write(c"/proc/self/gid_map", gid_map).map_err(at(Step::GidMap))
}

/// Tries [`enter`] in a child process, and checks that the child has the capabilities for a run.
pub(super) fn probe(ids: Option<&IdMaps>) -> Result<(), Refusal> {
    let failed = at(Step::Probe);
    let (mut reader, mut writer) = std::io::pipe().map_err(|_| failed(Errno::last()))?;
    // SAFETY: the child makes only system calls, and ends with `_exit`.
    let ForkResult::Parent { child } = unsafe { fork() }.map_err(&failed)? else {
        let report = match enter(ids).and_then(|()| use_capabilities()) {
            Ok(()) => [0, 0],
            Err(refusal) => [refusal.step as u8, refusal.errno as u8],
        };
        let _ = writer.write_all(&report);
        // SAFETY: this ends the child without running the parent's destructors.
        unsafe { libc::_exit(0) }
    };
    drop(writer);
    let mut report = [0; 2];
    let received = reader.read_exact(&mut report);
    let _ = waitpid(child, None);
    match (received, report) {
        (Ok(()), [_, 0]) => Ok(()),
        (Ok(()), [step, errno]) => Err(Refusal {
            step: STEPS[usize::from(step)].0,
            errno: Errno::from_raw(errno.into()),
        }),
        // A seccomp filter killed the child.
        (Err(_), _) => Err(failed(Errno::EPERM)),
    }
}

/// Tests for `CAP_NET_ADMIN` and then `CAP_SYS_ADMIN`, by making one call that needs each.
fn use_capabilities() -> Result<(), Refusal> {
    loopback_up().map_err(at(Step::Loopback))?;
    unshare(CloneFlags::CLONE_NEWNET).map_err(at(Step::UnitNamespace))
}

pub(super) fn loopback_up() -> nix::Result<()> {
    let flags = SockFlag::SOCK_CLOEXEC;
    let socket = socket(AddressFamily::Inet, SockType::Datagram, flags, None)?;
    // SAFETY: all zeros is a valid `ifreq`.
    let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
    request.ifr_name[..2].copy_from_slice(&b"lo".map(|byte| byte as libc::c_char));
    request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
    // SAFETY: the request outlives the call.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS as _, &request) };
    Errno::result(result).map(drop)
}

fn write(path: &CStr, text: &str) -> nix::Result<()> {
    // SAFETY: the path is a valid C string.
    let fd =
        Errno::result(unsafe { libc::open64(path.as_ptr(), libc::O_WRONLY | libc::O_CLOEXEC) })?;
    // SAFETY: the descriptor is new, and nothing else owns it.
    let file = unsafe { OwnedFd::from_raw_fd(fd) };
    nix::unistd::write(&file, text.as_bytes()).map(drop)
}
