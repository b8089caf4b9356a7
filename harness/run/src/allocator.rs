//! Sets the allocator of the `fencepost` command. The command's own crate is not optimised, and
//! would make every allocation slower.

/// The workers, the controller and the checker allocate for each operation, and glibc's allocator
/// is slower at that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// How long the allocator keeps free memory before it returns it to the system. With its default of
/// a second, the checker's memory would still be counted while the report is rendered.
const PURGE_DELAY_MS: std::ffi::c_long = 25;

/// Call this when the process starts.
pub fn configure() {
    mimalloc::option_set(mimalloc::sys::mi_option_purge_delay, PURGE_DELAY_MS);
}
