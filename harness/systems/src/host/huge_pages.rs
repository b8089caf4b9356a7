//! Decides when this process uses transparent huge pages. They make the check of a long history
//! about a tenth faster, but would add megabytes to each of the many small processes of a run.

use std::path::Path;

use nix::sys::prctl::set_thp_disable;

/// The size of a history, in bytes, from which huge pages save more time than clearing them takes.
const LONG_HISTORY: u64 = 32 << 20;

/// Call it before the first allocation. A kernel that refuses only costs some memory.
pub fn forbid() {
    let _ = set_thp_disable(true);
}

/// Allows huge pages from now on, if this history is long.
pub fn allow_for(history: &Path) {
    if history
        .metadata()
        .is_ok_and(|file| file.len() >= LONG_HISTORY)
    {
        let _ = set_thp_disable(false);
    }
}
