//! A helper that runs a test in a process of its own, by starting the test binary again.
//!
//! Two things must happen before libtest's `main` begins, so a constructor function does them. It
//! enters a user namespace, which a process can do only while it has one thread. It also handles
//! the `disk` subcommand, because the harness starts its own executable, here the test binary, to
//! serve the FUSE file system for disk faults.

use std::process::{Command, ExitCode};

use fencepost_systems::host::{HostKind, namespace};

use crate::common::{stdout, told};

/// Set in the child process. Its value is the name of the host that the test uses.
const HOST: &str = "FENCEPOST_TEST_HOST";

// SAFETY: the entry is a C function without arguments, as `.init_array` requires.
#[used]
#[unsafe(link_section = ".init_array")]
static BEFORE_MAIN: extern "C" fn() = before_main;

extern "C" fn before_main() {
    let args: Vec<_> = std::env::args_os().collect();
    // The path tells the subcommand from a test filter, as in `cargo test disk`.
    if let [_, command, .., path] = &args[..]
        && command == "disk"
        && std::path::Path::new(path).is_absolute()
    {
        std::process::exit(i32::from(fencepost::cli::main() != ExitCode::SUCCESS));
    }
    if std::env::var_os(HOST).is_some_and(|host| host == HostKind::Local.name()) {
        namespace::enter_run_namespace();
    }
}

/// A command that runs only the calling test. For the local host, its process enters the namespaces
/// of a run.
pub fn this_test(host: Option<HostKind>) -> Command {
    let thread = std::thread::current();
    let name = thread
        .name()
        .expect("libtest names a thread after its test");
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", name, "--include-ignored", "--nocapture"]);
    command.env(HOST, host.map_or("none", HostKind::name));
    command
}

/// Runs `test` in a child process. The child has its own register of runs, so it neither heals the
/// runs of other tests nor is healed by them.
pub fn in_own_process(host: Option<HostKind>, test: impl Future<Output = ()>) {
    if std::env::var_os(HOST).is_some() {
        return tokio::runtime::Runtime::new().unwrap().block_on(test);
    }
    let register = tempfile::tempdir().unwrap();
    let mut child = this_test(host);
    let out = child
        .env("XDG_RUNTIME_DIR", register.path())
        .output()
        .unwrap();
    let passed = out.status.success() && stdout(&out).contains(" 1 passed;");
    assert!(passed, "{}", told(&out));
    print!("{}", stdout(&out));
}
