//! A running program, as the controller sees it.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::File;
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, Stdio};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use fencepost_nemesis::vdso::patch;
use fencepost_systems::host::caller::Caller;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::clocks::{Clock, Offsets};
use crate::connections::{self, Destination};
use crate::error::SandboxError;
use crate::machine::Machine;
use crate::threads::{Status, SystemCall};
use crate::tracer::{Shared, Tracer, signal_thread};
use crate::waits::{self, Timeout};

pub struct Launch<'a> {
    /// The program and its arguments.
    pub command: &'a [String],
    /// The variables that are added to the controller's.
    pub variables: &'a BTreeMap<String, String>,
    /// Receives the program's output and errors.
    pub log: File,
    /// How far its wall clock is ahead from the start.
    pub wall_offset: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    Code(i32),
    Signal(i32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Busy,
    /// No thread can run. If the number is the same as at the last look, none has run since.
    Asleep(u64),
}

/// A wait that has a timeout.
#[derive(Clone, Copy, Debug)]
pub struct Timer {
    pub remaining: Duration,
    /// The time from the start of the wait to its timeout.
    pub length: Duration,
}

/// A thread's current sleep.
struct Sleep {
    /// The thread's [`Status::switches`], by which a later look recognises this sleep.
    switches: u64,
    call: Option<SystemCall>,
    deadline: Option<Deadline>,
}

#[derive(Clone, Copy)]
struct Deadline {
    /// The time on the program's monotonic clock.
    time: Duration,
    length: Duration,
    /// Whether the kernel, which follows the machine's clocks, would end the sleep too late.
    is_late: bool,
}

/// Dropping it kills all its processes.
pub struct Program {
    main: i32,
    machine: Machine,
    shared: Arc<Shared>,
    tracer: Option<JoinHandle<()>>,
    sleeps: HashMap<i32, Sleep>,
}

impl Program {
    /// # Errors
    /// If the program does not exist, or cannot be isolated or traced.
    pub fn start(machine: Machine, launch: Launch<'_>) -> Result<Program, SandboxError> {
        let failed = |source| SandboxError::Start {
            program: launch.command.first().cloned().unwrap_or_default(),
            source,
        };
        let command = command(&machine, &launch).map_err(failed)?;

        let shared = Arc::new(Shared::default());
        shared.state.lock().offsets.wall = launch.wall_offset;
        let tracer = Tracer {
            shared: shared.clone(),
            ports: machine.ports.clone(),
            covered: machine.covered.clone(),
        };
        let (started, outcome) = mpsc::channel();
        let thread = std::thread::Builder::new().name("tracer".into());
        let tracer = thread.spawn(move || tracer.run(command, &started));

        Ok(Program {
            tracer: Some(tracer.map_err(failed)?),
            main: (outcome.recv().map_err(io::Error::other).flatten()).map_err(failed)?,
            machine,
            shared,
            sleeps: HashMap::new(),
        })
    }

    /// How the main process has ended, once all its processes are gone.
    pub fn exit(&self) -> Option<Exit> {
        let status = self.shared.state.lock().exit?;
        (status.code().map(Exit::Code)).or(status.signal().map(Exit::Signal))
    }

    /// What the program has tried to reach in vain.
    pub fn refused(&self) -> BTreeSet<Destination> {
        let mut refused = self.shared.state.lock().refused.clone();
        refused.extend((self.machine.resolver.names.iter().cloned()).map(Destination::Name));
        refused
    }

    /// Finds out whether the program has anything to do. This also responds to its lookups of
    /// names, and ends its overdue waits, so it must be called often.
    pub fn look(&mut self) -> Activity {
        let (threads, offsets, is_paused) = {
            let state = self.shared.state.lock();
            if state.exit.is_some() {
                self.sleeps.clear();
                return Activity::Asleep(0);
            }
            (state.threads.clone(), state.offsets, state.is_paused)
        };
        self.sleeps.retain(|thread, _| threads.contains(thread));

        let mut is_busy = self.machine.resolver.respond() || threads.is_empty();
        let mut switches = 0;
        for thread in threads {
            // A thread that is gone has only just ended.
            let status = Status::of(thread);
            switches += status.as_ref().map_or(0, |status| status.switches);
            match status {
                Some(status) if status.is_retired(thread) => {}
                Some(status) if is_paused => is_busy |= status.state != b't',
                Some(status) if status.state == b'S' => {
                    self.note_sleep(thread, status.switches, offsets);
                }
                _ => {
                    self.sleeps.remove(&thread);
                    is_busy = true;
                }
            }

            // With the machine's own clocks no wait can be overdue, so the rest do not matter.
            if is_busy && offsets == Offsets::default() {
                return Activity::Busy;
            }
        }

        if !is_paused {
            for thread in self.mark_overdue() {
                signal_thread(thread, libc::SIGSTOP);
                is_busy = true;
            }
        }
        if is_busy {
            Activity::Busy
        } else {
            Activity::Asleep(switches)
        }
    }

    fn note_sleep(&mut self, thread: i32, switches: u64, offsets: Offsets) {
        let mut call = match self.sleeps.get(&thread) {
            Some(sleep) if sleep.switches == switches => return,
            _ => SystemCall::of(thread),
        };

        // A restarted call goes on with its old timeout.
        if let Some(restarted) = call
            .as_mut()
            .filter(|c| c.number == libc::SYS_restart_syscall)
        {
            let original = self.shared.state.lock().interrupted.get(&thread).copied();
            restarted.number = original.unwrap_or(restarted.number);
            if let Some(sleep) = self.sleeps.get_mut(&thread).filter(|old| old.call == call) {
                sleep.switches = switches;
                return;
            }
        }

        let timeout = call.and_then(|call| waits::timeout(thread, &call));
        let deadline = timeout.map(|timeout| {
            let (length, is_late) = match timeout {
                Timeout::After(length) => (length, false),
                Timeout::At(clock, time) => (
                    time.saturating_sub(offsets.now(clock)),
                    !offsets.of(clock).is_zero(),
                ),
            };
            Deadline {
                time: offsets.now(Clock::Monotonic).saturating_add(length),
                length,
                is_late,
            }
        });
        let sleep = Sleep {
            switches,
            call,
            deadline,
        };
        self.sleeps.insert(thread, sleep);
    }

    /// Tells the tracer which waits are overdue, and returns their threads.
    fn mark_overdue(&mut self) -> Vec<i32> {
        let mut state = self.shared.state.lock();
        let now = state.offsets.now(Clock::Monotonic);
        let is_overdue = |sleep: &Sleep| {
            (sleep.deadline).is_some_and(|deadline| deadline.is_late && deadline.time <= now)
        };

        let mut threads = Vec::new();
        for (thread, sleep) in self.sleeps.extract_if(|_, sleep| is_overdue(sleep)) {
            state.overdue.extend(sleep.call.map(|call| (thread, call)));
            threads.push(thread);
        }
        threads
    }

    /// The timers of the threads that were asleep at the last look.
    pub fn timers(&self) -> Vec<Timer> {
        let now = self.shared.state.lock().offsets.now(Clock::Monotonic);
        let deadlines = self.sleeps.values().filter_map(|sleep| sleep.deadline);
        Vec::from_iter(deadlines.map(|deadline| Timer {
            remaining: deadline.time.saturating_sub(now),
            length: deadline.length,
        }))
    }

    /// Whether the program has a timer that would not fire after [`Program::advance`].
    pub fn has_unreachable_timer(&self) -> bool {
        let mut calls = self.sleeps.values().filter_map(|sleep| sleep.call);
        calls.any(|call| call.number == libc::SYS_io_uring_enter)
            || (!waits::CAN_END && !self.timers().is_empty())
            || self.processes().into_iter().any(waits::has_timer_file)
    }

    /// One living thread of each process.
    fn processes(&self) -> Vec<i32> {
        let threads = self.shared.state.lock().threads.clone();
        let living = threads.into_iter().filter_map(|thread| {
            let status = Status::of(thread).filter(|status| status.state != b'Z')?;
            Some((status.process, thread))
        });
        BTreeMap::from_iter(living).into_values().collect()
    }

    /// Moves the program's clocks forward. The next look ends the waits that are then overdue.
    ///
    /// # Errors
    /// If the clocks of one of its processes cannot be moved, now or when it was started.
    pub fn advance(&mut self, time: Duration) -> Result<(), SandboxError> {
        let offsets = {
            let mut state = self.shared.state.lock();
            state.error.take().map_or(Ok(()), Err)?;
            state.offsets.wall += time;
            state.offsets.monotonic += time;
            state.offsets
        };

        for deadline in self
            .sleeps
            .values_mut()
            .flat_map(|sleep| &mut sleep.deadline)
        {
            deadline.is_late = true;
        }
        let mut processes = self.processes().into_iter();
        processes.try_for_each(|process| offsets.apply_to(process, patch::State::Stopped))
    }

    /// Stops every thread. The pause has taken effect once a look finds the program asleep.
    pub fn pause(&self) {
        let mut state = self.shared.state.lock();
        state.is_paused = true;
        (state.threads.iter()).for_each(|thread| signal_thread(*thread, libc::SIGSTOP));
    }

    /// Ends a pause. The waits that have become overdue during it end at once.
    pub fn resume(&mut self) {
        self.mark_overdue();
        self.shared.state.lock().is_paused = false;
        self.shared.resumed.notify_one();
    }

    /// Sends SIGTERM to the main process, as a container's runtime does.
    pub fn terminate(&self) {
        if self.shared.state.lock().threads.contains(&self.main) {
            let _ = kill(Pid::from_raw(self.main), Signal::SIGTERM);
        }
    }

    pub fn kill(&self) {
        let mut state = self.shared.state.lock();
        (state.threads.iter()).for_each(|thread| signal_thread(*thread, libc::SIGKILL));
        state.is_paused = false;
        self.shared.resumed.notify_one();
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.kill();
        if let Some(tracer) = self.tracer.take() {
            let _ = tracer.join();
        }
    }
}

fn command(machine: &Machine, launch: &Launch<'_>) -> io::Result<Command> {
    let (program, arguments) = (launch.command.split_first()).ok_or(io::ErrorKind::InvalidInput)?;
    let mut command = Command::new(program);
    command.args(arguments).envs(launch.variables);
    command.env("TMPDIR", "/tmp").stdin(Stdio::null());
    command.stdout(launch.log.try_clone()?);
    command.stderr(launch.log.try_clone()?);

    let entrance = machine.entrance()?;
    let enter = move || {
        // In a session of its own, the program does not get the terminal's Ctrl-C.
        nix::unistd::setsid()?;
        entrance.enter()?;
        connections::report_to_tracer()
    };
    // A change of the user would clear the signal, so this comes after it.
    let be_traced = || {
        nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
        Ok(nix::sys::ptrace::traceme()?)
    };

    // SAFETY: both closures make only system calls, and do not allocate.
    unsafe {
        command.pre_exec(enter);
        if let Some(caller) = Caller::current() {
            caller.runs(&mut command);
        }
        command.pre_exec(be_traced);
    }
    Ok(command)
}
