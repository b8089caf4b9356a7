//! The thread that traces one program and all its descendants (ptrace(2)).
//!
//! Only this thread may act on a stopped tracee, and it sleeps in `waitpid`. The controller
//! therefore leaves its requests in [`State`], and sends SIGSTOP to a tracee's thread. That signal
//! cannot be blocked, so it wakes the tracer, which never passes it on.
//!
//! This module uses `libc`, because `nix` cannot represent the real-time signals that runtimes use.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::sync::mpsc::Sender;

use fencepost_nemesis::vdso::patch;
use parking_lot::{Condvar, Mutex};

use crate::clocks::Offsets;
use crate::connections::{self, Destination};
use crate::error::SandboxError;
use crate::threads::SystemCall;
use crate::{resolver, waits};

/// With the last option, the kernel kills every tracee if the controller dies.
const OPTIONS: i32 = libc::PTRACE_O_TRACEFORK
    | libc::PTRACE_O_TRACEVFORK
    | libc::PTRACE_O_TRACECLONE
    | libc::PTRACE_O_TRACEEXEC
    | libc::PTRACE_O_TRACESECCOMP
    | libc::PTRACE_O_EXITKILL;

/// Limits a wait to the tracees of this thread, so that it takes no other child's exit status.
const OWN_TRACEES: i32 = libc::__WALL | libc::__WNOTHREAD;

/// Parts of the names of the sockets that the C library tries in passing.
const SYSTEM_SOCKETS: [&str; 4] = ["nscd", "systemd", "dbus", "/dev/log"];

/// What the tracer and the controller share.
#[derive(Default)]
pub(crate) struct Shared {
    pub state: Mutex<State>,
    /// Is notified when `is_paused` has been cleared.
    pub resumed: Condvar,
}

#[derive(Default)]
pub(crate) struct State {
    /// The ids of all threads of all processes.
    pub threads: BTreeSet<i32>,
    /// The offsets that a process gets when it executes a program.
    pub offsets: Offsets,
    /// While this is set, the tracer resumes no thread.
    pub is_paused: bool,
    /// The calls that are to time out at their threads' next SIGSTOP.
    pub overdue: HashMap<i32, SystemCall>,
    /// For each thread, the number of the last call that the kernel may have restarted. A
    /// restarted call no longer shows its number.
    pub interrupted: HashMap<i32, i64>,
    pub refused: BTreeSet<Destination>,
    /// The main process's status, once it and all its descendants are gone.
    pub exit: Option<ExitStatus>,
    pub error: Option<SandboxError>,
}

pub(crate) struct Tracer {
    pub shared: Arc<Shared>,
    /// The ports on which the controller listens.
    pub ports: BTreeSet<u16>,
    /// The socket files that are covered.
    pub covered: BTreeSet<PathBuf>,
}

pub(crate) fn signal_thread(thread: i32, signal: i32) {
    // SAFETY: the call takes only numbers.
    unsafe { libc::syscall(libc::SYS_tkill, thread, signal) };
}

fn request(request: impl Into<i64>, thread: i32, data: usize) {
    // SAFETY: each caller passes a number, or the address of a word that the kernel may write. An
    // error means that the thread has been killed, which the next wait reports.
    unsafe { libc::syscall(libc::SYS_ptrace, request.into(), thread, 0, data) };
}

/// The thread that the current event of `thread` is about.
fn subject_of_event(thread: i32) -> i32 {
    let mut message: libc::c_ulong = 0;
    request(libc::PTRACE_GETEVENTMSG, thread, &raw mut message as usize);
    message as i32
}

/// Whether `thread` is a tracee that has not been reaped.
fn is_tracee(thread: i32) -> bool {
    let options = libc::WEXITED | libc::WNOHANG | libc::WNOWAIT | OWN_TRACEES;
    // SAFETY: all zeros is a valid `siginfo_t`, which the call only fills.
    unsafe {
        let mut info = std::mem::zeroed();
        libc::waitid(libc::P_PID, thread as libc::id_t, &raw mut info, options) == 0
    }
}

/// The next thread that stops or ends, with its status. Returns `None` once there is no tracee.
fn next_change() -> Option<(i32, i32)> {
    loop {
        let mut status = 0;
        // SAFETY: `status` outlives the call.
        match unsafe { libc::waitpid(-1, &raw mut status, OWN_TRACEES) } {
            -1 if io::Error::last_os_error().kind() == io::ErrorKind::Interrupted => {}
            -1 => return None,
            thread => return Some((thread, status)),
        }
    }
}

impl Tracer {
    /// Starts `command`, which must ask to be traced, and follows it to its end. `started` gets the
    /// id of its process.
    pub(crate) fn run(self, mut command: Command, started: &Sender<io::Result<i32>>) {
        let main = match command.spawn() {
            Ok(child) => child.id().cast_signed(),
            Err(error) => return drop(started.send(Err(error))),
        };
        drop(command);
        self.shared.state.lock().threads.insert(main);
        let _ = started.send(Ok(main));

        let (mut exit, mut has_options) = (None, false);
        while let Some((thread, status)) = next_change() {
            if !libc::WIFSTOPPED(status) {
                let mut state = self.shared.state.lock();
                state.threads.remove(&thread);
                // As in a container, the end of the main process ends all others.
                if thread == main {
                    exit = Some(ExitStatus::from_raw(status));
                    (state.threads.iter()).for_each(|other| signal_thread(*other, libc::SIGKILL));
                }
            } else if exit.is_some() {
                signal_thread(thread, libc::SIGKILL);
            } else if !has_options {
                // The first stop follows the program's first exec.
                request(libc::PTRACE_SETOPTIONS, thread, OPTIONS as usize);
                has_options = true;
                self.shift_clocks(thread);
                self.resume(thread, 0);
            } else {
                self.handle_stop(thread, status);
            }
        }

        let mut state = self.shared.state.lock();
        state.threads.clear();
        state.exit = Some(exit.unwrap_or(ExitStatus::from_raw(libc::SIGKILL)));
    }

    fn handle_stop(&self, thread: i32, status: i32) {
        let mut signal = 0;
        match status >> 16 {
            0 => signal = libc::WSTOPSIG(status),
            libc::PTRACE_EVENT_SECCOMP => self.note_connection(thread),
            libc::PTRACE_EVENT_EXEC => {
                // A thread that executes a program takes over the id of its process.
                self.shared
                    .state
                    .lock()
                    .threads
                    .remove(&subject_of_event(thread));
                self.shift_clocks(thread);
            }
            _ => {
                let child = Some(subject_of_event(thread)).filter(|child| is_tracee(*child));
                self.shared.state.lock().threads.extend(child);
            }
        }

        // These two signals run no handler, so the kernel restarts the call that they interrupt.
        if [libc::SIGSTOP, libc::SIGCHLD].contains(&signal)
            && let Some(call) = SystemCall::of(thread)
            && call.number != libc::SYS_restart_syscall
        {
            (self.shared.state.lock().interrupted).insert(thread, call.number);
        }
        self.resume(thread, signal);
    }

    /// Lets a stopped thread go on once the program is not paused.
    fn resume(&self, thread: i32, mut signal: i32) {
        let mut state = self.shared.state.lock();
        state.threads.insert(thread);
        (self.shared.resumed).wait_while(&mut state, |state| state.is_paused);

        if signal == libc::SIGSTOP {
            signal = 0;
            if let Some(call) = state.overdue.remove(&thread) {
                waits::end(thread, &call);
            }
        }
        request(libc::PTRACE_CONT, thread, signal as usize);
    }

    /// An exec replaces the process's memory, and with it the code that shifts its clocks.
    fn shift_clocks(&self, process: i32) {
        let mut state = self.shared.state.lock();
        if let Err(error) = state.offsets.apply_to(process, patch::State::Stopped) {
            state.error = Some(error);
        }
    }

    fn note_connection(&self, thread: i32) {
        let refused = connections::destination(thread).filter(|destination| match destination {
            Destination::Address(address) => self.is_refused(thread, *address),
            Destination::Socket(path) => {
                let is_of_system = |part: &&str| path.to_string_lossy().contains(part);
                !SYSTEM_SOCKETS.iter().any(is_of_system)
                    && path
                        .canonicalize()
                        .is_ok_and(|path| self.covered.contains(&path))
            }
            Destination::Name(_) => false,
        });
        self.shared.state.lock().refused.extend(refused);
    }

    fn is_refused(&self, thread: i32, address: SocketAddr) -> bool {
        let (ip, port) = (address.ip(), address.port());
        if !ip.is_loopback() && !ip.is_unspecified() {
            return true;
        }

        // Resolvers connect to port 0 or 65535 to choose among the addresses of a name.
        let is_known = [0, resolver::PORT, u16::MAX].contains(&port) || self.ports.contains(&port);
        !is_known && !connections::has_listener(thread, port)
    }
}
