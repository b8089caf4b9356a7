use std::process::ExitCode;

fn main() -> ExitCode {
    fencepost_run::allocator::configure();
    fencepost::cli::main()
}
