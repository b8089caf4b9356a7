//! Drops root privileges for a server that refuses to run as root.

use std::io;
use std::sync::OnceLock;

use nix::sched::{CloneFlags, unshare};

use super::isolate::write_id_maps;

/// How a child drops its privileges after fork. All values are precomputed, so that it need not
/// allocate.
#[derive(Debug, Clone, Copy)]
pub(super) enum Drop {
    /// The process is the machine's real root, so it switches to `nobody`.
    To { uid: u32, gid: u32 },
    /// The process is root only in a user namespace, so it enters a nested one as an ordinary user.
    NestedUser { map: &'static str },
}

/// Debian's `nobody`; it exists on every machine and in every user namespace that maps it.
pub(super) const NOBODY: u32 = 65534;

/// Chooses how to drop privileges. Returns `None` if we are not root.
pub(super) fn how() -> Option<Drop> {
    if !nix::unistd::geteuid().is_root() {
        return None;
    }
    Some(match super::namespace::mode() {
        Some(super::namespace::Isolation::User) => Drop::NestedUser { map: "1000 0 1" },
        _ => Drop::To {
            uid: NOBODY,
            gid: NOBODY,
        },
    })
}

/// The uid and gid that must own a node's data directory, if they differ from this process's.
pub(super) fn owner() -> Option<(u32, u32)> {
    static OWNER: OnceLock<Option<(u32, u32)>> = OnceLock::new();
    *OWNER.get_or_init(|| match how() {
        Some(Drop::To { uid, gid }) => Some((uid, gid)),
        _ => None,
    })
}

impl Drop {
    /// Drops the privileges. This is async-signal-safe.
    pub(super) fn apply(&self) -> io::Result<()> {
        match *self {
            // SAFETY: plain system calls.
            Self::To { uid, gid } => unsafe {
                check(libc::setgroups(0, std::ptr::null()))?;
                check(libc::setgid(gid))?;
                check(libc::setuid(uid))
            },
            Self::NestedUser { map } => {
                unshare(CloneFlags::CLONE_NEWUSER)?;
                write_id_maps(map, map).map_err(|refusal| refusal.errno.into())
            }
        }
    }
}

fn check(result: i32) -> io::Result<()> {
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}
