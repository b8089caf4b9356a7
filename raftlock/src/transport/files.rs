//! Calculates how many incoming connections a node can accept within its limit of open files.
//! Connections must not use up the file descriptors that the write-ahead log needs, because a node
//! that cannot write stops.

/// Open files that clients leave to the log, snapshots, peers and strangers; half of all at most.
const RESERVED: u64 = 1024;

/// Raises the process's limit of open files as far as it may, and says what it is then.
fn limit() -> u64 {
    let mut limit = libc::rlimit {
        rlim_cur: u64::MAX,
        rlim_max: u64::MAX,
    };
    // SAFETY: `limit` and `raised` are valid rlimits for the length of the calls.
    unsafe {
        if libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) == 0 {
            let raised = libc::rlimit {
                rlim_cur: limit.rlim_max,
                ..limit
            };
            if libc::setrlimit(libc::RLIMIT_NOFILE, &raised) == 0 {
                limit = raised;
            }
        }
    }
    limit.rlim_cur
}

/// So many connections of clients, or as many as there is room for.
pub(crate) fn room_for_clients(wanted: usize) -> usize {
    let limit = limit();
    within(wanted, limit - RESERVED.min(limit / 2))
}

/// The same for one kind of strangers. There are three: in handshakes at the clients' port and at
/// the peers', and before a peer's greeting.
pub(super) fn room_for_strangers(wanted: usize) -> usize {
    within(wanted, limit() / 16)
}

fn within(wanted: usize, room: u64) -> usize {
    let room = usize::try_from(room).unwrap_or(usize::MAX);
    wanted.min(room).max(1)
}
