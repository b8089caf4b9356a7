//! Creates the folders in which test servers keep their data.

use std::mem::MaybeUninit;

use tempfile::TempDir;

/// The free space that a memory file system needs for all tests that run at once.
const ROOM: u128 = 4 << 30;

/// Creates a temporary folder, in memory if there is room.
///
/// Every grant waits for an fsync. On a disk that other programs keep busy, one fsync can outlast a
/// test's lease. The unit tests of the log and the harness's scenarios still use the disk.
pub fn scratch() -> TempDir {
    let in_memory = (free_shared_memory() >= ROOM).then(|| tempfile::tempdir_in("/dev/shm").ok());
    in_memory
        .flatten()
        .unwrap_or_else(|| tempfile::tempdir().unwrap())
}

/// The free bytes in `/dev/shm`, or 0 if it does not exist.
fn free_shared_memory() -> u128 {
    let mut stats = MaybeUninit::<libc::statvfs>::uninit();
    // SAFETY: the path is a C string, and `stats` has room for the result.
    if unsafe { libc::statvfs(c"/dev/shm".as_ptr(), stats.as_mut_ptr()) } != 0 {
        return 0;
    }
    // SAFETY: the call succeeded, so it has filled `stats`.
    let stats = unsafe { stats.assume_init() };
    u128::from(stats.f_bavail) * u128::from(stats.f_frsize)
}
