//! Calculates how many incoming connections a node can accept within its limit of open files.
//! Connections must not use up the file descriptors that the write-ahead log needs, because a node
//! that cannot write stops.

/// File descriptors reserved for the log, snapshots, peers and handshakes. At most half of the
/// limit is reserved.
const RESERVED: u64 = 1024;

/// Raises the process's limit of open files to the maximum allowed, and returns the new limit.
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

/// Returns the client connection limit: `wanted`, or fewer if file descriptors are scarce.
pub(crate) fn room_for_clients(wanted: usize) -> usize {
    let limit = limit();
    within(wanted, limit - RESERVED.min(limit / 2))
}

/// Returns the limit for one pool of unidentified connections. There are three pools: TLS
/// handshakes on the client port, TLS handshakes on the peer port, and peers that have not sent
/// their `Hello`.
pub(super) fn room_for_strangers(wanted: usize) -> usize {
    within(wanted, limit() / 16)
}

fn within(wanted: usize, room: u64) -> usize {
    let room = usize::try_from(room).unwrap_or(usize::MAX);
    wanted.min(room).max(1)
}
