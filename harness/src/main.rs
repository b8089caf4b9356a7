use std::process::ExitCode;

/// The workers, the controller and the checker allocate for each operation, and glibc's allocator
/// is slower at that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    fencepost::cli::main()
}
