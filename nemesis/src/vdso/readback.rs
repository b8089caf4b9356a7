//! Verifies the `clock` fault by reading a process's clocks as the process sees them. It uses
//! ptrace to make the process call the time function in its own vDSO.
//!
//! Fencepost forks a short-lived child to do the tracing. If Fencepost itself were the tracer, its
//! `waitpid` on a node or worker would report the ptrace stops as exits. The child of a
//! multithreaded process may call only async-signal-safe functions, so it makes plain system calls
//! and does not allocate.

use std::fs::File;
use std::io::Read;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};

use nix::sys::signal::{SigSet, Signal};

use super::code;
use super::image::Image;
use crate::receipt::Reason;

pub(crate) const REALTIME: i32 = libc::CLOCK_REALTIME;
pub(crate) const MONOTONIC: i32 = libc::CLOCK_MONOTONIC;

/// The tracing child's result: the step that failed (0 if none), its errno, and the readings in
/// nanoseconds.
#[derive(Clone, Copy, Default)]
#[repr(C)]
struct Answer {
    step: i32,
    errno: i32,
    nanos: [i64; 2],
}

/// The instructions of a process's vDSO that a reading uses.
#[derive(Clone, Copy)]
struct Addresses {
    gettime: u64,
    syscall: u64,
    breakpoint: Option<u64>,
}

const STEPS: [&str; 6] = ["", "attach", "stop", "map a page", "read a clock", "let go"];

/// Returns the wall clock and the monotonic clock of a process, in nanoseconds.
///
/// Its main thread is stopped for about a millisecond, and calls `clock_gettime` in its own vDSO,
/// using a temporary page. This can block for a few seconds.
///
/// # Errors
/// If the process is gone or stopped, has just called exec, or may not be traced.
pub(crate) fn clocks(pid: i32) -> Result<(i64, i64), Reason> {
    let image = Image::of(pid)?;
    let processor = code::native()?;
    let address = |at: usize| image.base + at as u64;
    let gettime = image.symbol(processor.functions[0].0).map(address);
    let syscall = processor.syscall_in(&image.bytes).map(address);
    let (Some(gettime), Some(syscall)) = (gettime, syscall) else {
        return Err(Reason(format!(
            "the vDSO of process {pid} has no clock_gettime"
        )));
    };
    let breakpoint = processor.breakpoint_in(&image.bytes).map(address);
    let addresses = Addresses {
        gettime,
        syscall,
        breakpoint,
    };

    let answer = in_child(|| trace::read(pid, addresses, processor.syscall))?;
    match answer.step {
        0 => Ok((answer.nanos[0], answer.nanos[1])),
        step => {
            let what = STEPS.get(step as usize).unwrap_or(&"trace");
            let e = std::io::Error::from_raw_os_error(answer.errno);
            Err(Reason(format!(
                "cannot read the clock of process {pid}: {what}: {e}"
            )))
        }
    }
}

fn sigchld() -> libc::sigset_t {
    *SigSet::from(Signal::SIGCHLD).as_ref()
}

fn in_child(work: impl FnOnce() -> Answer) -> Result<Answer, Reason> {
    let mut fds = [0; 2];
    // SAFETY: plain system calls; the descriptors are ours from here on.
    let (read, write) = unsafe {
        if libc::pipe2(fds.as_mut_ptr(), libc::O_CLOEXEC) != 0 {
            return Err(std::io::Error::last_os_error().into());
        }
        (OwnedFd::from_raw_fd(fds[0]), OwnedFd::from_raw_fd(fds[1]))
    };
    // SAFETY: the child makes plain system calls only, and leaves by `_exit`.
    let child = unsafe { libc::fork() };
    if child == 0 {
        // SAFETY: plain system calls. The inherited handler may have turned off signals for stops.
        unsafe {
            libc::signal(libc::SIGCHLD, libc::SIG_DFL);
            libc::sigprocmask(libc::SIG_BLOCK, &sigchld(), std::ptr::null_mut());
        }
        let answer = work();
        // SAFETY: `Answer` is plain data, written whole (less than PIPE_BUF).
        unsafe {
            libc::write(
                write.as_raw_fd(),
                (&raw const answer).cast(),
                size_of::<Answer>(),
            );
            libc::_exit(0);
        }
    }
    if child < 0 {
        return Err(std::io::Error::last_os_error().into());
    }
    drop(write);
    let mut bytes = [0; size_of::<Answer>()];
    let got = File::from(read).read_exact(&mut bytes);
    // SAFETY: our own child, waited for once.
    unsafe { libc::waitpid(child, std::ptr::null_mut(), 0) };
    got.map_err(|_| Reason::new("the tracing child died"))?;
    // SAFETY: any bytes are an `Answer`.
    Ok(unsafe { std::mem::transmute::<[u8; size_of::<Answer>()], Answer>(bytes) })
}

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
mod trace {
    pub fn read(_pid: i32, _addresses: super::Addresses, _instruction: &[u8]) -> super::Answer {
        super::Answer {
            step: 1,
            errno: libc::ENOSYS,
            ..Default::default()
        }
    }
}

/// This module runs in the forked child, so it must not allocate, panic or wait indefinitely.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod trace {
    use libc::{c_int, c_long, c_void};

    use super::{Addresses, Answer, MONOTONIC, REALTIME, sigchld};
    use crate::vdso::aarch64::SVC;
    use crate::vdso::registers::{Registers, Vectors};

    const MAX_STEPS: u32 = 20_000;
    const MAX_WAITS: u32 = 40;
    const LONGEST_WAIT: libc::timespec = libc::timespec {
        tv_sec: 0,
        tv_nsec: 100_000_000,
    };
    const MAX_SIGNALS: usize = 16;

    struct Traced {
        pid: c_int,
        saved: Registers,
        vectors: Option<Vectors>,
        syscall: u64,
        /// Signals that arrived during tracing. They are sent again after detaching.
        signals: [c_int; MAX_SIGNALS],
        n: usize,
    }

    /// SAFETY of every call: arguments are valid for the request named.
    fn ptrace(request: u32, pid: c_int, addr: u64, data: *mut c_void) -> Result<c_long, c_int> {
        let rc = unsafe { libc::ptrace(request, pid, addr as *mut c_void, data) };
        if rc == -1 && request != libc::PTRACE_PEEKDATA {
            Err(errno())
        } else {
            Ok(rc)
        }
    }

    fn errno() -> c_int {
        // SAFETY: always valid.
        unsafe { *libc::__errno_location() }
    }

    /// Waits at most a few seconds for the process to stop. Returns the signal that stopped it, or
    /// 0 if we requested the stop.
    ///
    /// It sleeps until SIGCHLD. On a busy machine, yielding would cost a time slice for each of the
    /// hundreds of steps in a reading, and the process would be stopped for many seconds.
    pub(super) fn stopped(pid: c_int) -> Result<c_int, c_int> {
        for _ in 0..MAX_WAITS {
            let mut status = 0;
            // SAFETY: plain system calls.
            let rc = unsafe { libc::waitpid(pid, &raw mut status, libc::__WALL | libc::WNOHANG) };
            if rc == pid {
                if !libc::WIFSTOPPED(status) {
                    return Err(libc::ESRCH);
                }
                let event = status >> 16 == libc::PTRACE_EVENT_STOP;
                return Ok(if event { 0 } else { libc::WSTOPSIG(status) });
            }
            if rc < 0 {
                return Err(errno());
            }
            // SAFETY: both arguments are valid, and no details of the signal are requested.
            unsafe { libc::sigtimedwait(&sigchld(), std::ptr::null_mut(), &LONGEST_WAIT) };
        }
        Err(libc::ETIMEDOUT)
    }

    pub(super) fn read(pid: c_int, addresses: Addresses, instruction: &[u8]) -> Answer {
        let syscall = addresses.syscall;
        let mut answer = Answer::default();
        let fail = |step, errno| Answer {
            step,
            errno,
            ..Answer::default()
        };
        if let Err(e) = ptrace(libc::PTRACE_SEIZE, pid, 0, std::ptr::null_mut()) {
            return fail(1, e);
        }
        let interrupted = ptrace(libc::PTRACE_INTERRUPT, pid, 0, std::ptr::null_mut());
        let mut traced = match interrupted.and_then(|_| Traced::at_stop(pid, syscall)) {
            Ok(t) => t,
            Err(e) => return fail(2, e),
        };
        // If the process has called exec since we read its vDSO, continuing would crash it.
        if !traced.has(syscall, instruction) {
            return fail(2, traced.let_go().err().unwrap_or(libc::EAGAIN));
        }
        match traced.system(
            libc::SYS_mmap as u64,
            [
                0,
                4096,
                (libc::PROT_READ | libc::PROT_WRITE) as u64,
                (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS) as u64,
                u64::MAX,
                0,
            ],
        ) {
            Ok(page) if page < u64::MAX - 4096 => {
                for (slot, clock) in [REALTIME, MONOTONIC].into_iter().enumerate() {
                    match traced.clock(addresses, clock, page) {
                        Ok(t) => answer.nanos[slot] = t,
                        Err(e) => answer = fail(4, e),
                    }
                }
                if let Err(e) = traced.system(libc::SYS_munmap as u64, [page, 4096, 0, 0, 0, 0]) {
                    answer = fail(5, e);
                }
            }
            Ok(_) => answer = fail(3, libc::ENOMEM),
            Err(e) => answer = fail(3, e),
        }
        if let Err(e) = traced.let_go() {
            answer = fail(5, e);
        }
        answer
    }

    impl Traced {
        fn at_stop(pid: c_int, syscall: u64) -> Result<Traced, c_int> {
            let mut t = Traced {
                pid,
                saved: Registers::zeroed(),
                vectors: None,
                syscall,
                signals: [0; MAX_SIGNALS],
                n: 0,
            };
            t.until(0, libc::PTRACE_CONT)?;
            if cfg!(target_arch = "aarch64") {
                t.settle_restart()?;
                t.vectors = Vectors::of(pid);
            }
            t.saved = Registers::of(pid)?;
            Ok(t)
        }

        /// Waits for the stop `stop`. Any signal that is reported first is saved, and the thread is
        /// continued with the ptrace request `resume`.
        fn until(&mut self, stop: c_int, resume: u32) -> Result<(), c_int> {
            loop {
                match stopped(self.pid)? {
                    s if s == stop => return Ok(()),
                    0 => {}
                    s => self.keep(s),
                }
                ptrace(resume, self.pid, 0, std::ptr::null_mut())?;
            }
        }

        /// On AArch64, an interrupted sleep becomes `restart_syscall` only if the thread resumes
        /// from this stop unchanged. Otherwise it restarts at its full length. So let the thread
        /// re-enter its system call, and then stop it again.
        fn settle_restart(&mut self) -> Result<(), c_int> {
            let (pid, none) = (self.pid, std::ptr::null_mut());
            if !self.has(Registers::of(pid)?.pc(), &SVC) {
                return Ok(());
            }
            ptrace(libc::PTRACE_SYSCALL, pid, 0, none)?;
            self.until(libc::SIGTRAP, libc::PTRACE_SYSCALL)?;
            ptrace(libc::PTRACE_INTERRUPT, pid, 0, none)?;
            ptrace(libc::PTRACE_CONT, pid, 0, none)?;
            self.until(0, libc::PTRACE_CONT)
        }

        /// Whether its memory has these bytes, at most 8, at this address.
        fn has(&self, address: u64, bytes: &[u8]) -> bool {
            let word = ptrace(
                libc::PTRACE_PEEKDATA,
                self.pid,
                address,
                std::ptr::null_mut(),
            );
            word.is_ok_and(|w| w.to_le_bytes().starts_with(bytes))
        }

        fn keep(&mut self, signal: c_int) {
            if self.n < MAX_SIGNALS {
                self.signals[self.n] = signal;
                self.n += 1;
            }
        }

        /// Resumes from `regs` with the ptrace request `resume`, until the thread stops at a
        /// program counter that `done` accepts. Returns the result register.
        fn run(
            &mut self,
            regs: Registers,
            resume: u32,
            done: impl Fn(u64) -> bool,
        ) -> Result<u64, c_int> {
            regs.put(self.pid)?;
            for _ in 0..MAX_STEPS {
                ptrace(resume, self.pid, 0, std::ptr::null_mut())?;
                match stopped(self.pid)? {
                    libc::SIGTRAP | 0 => {}
                    other => self.keep(other),
                }
                let regs = Registers::of(self.pid)?;
                if done(regs.pc()) {
                    return Ok(regs.result());
                }
            }
            Err(libc::ELOOP)
        }

        fn system(&mut self, number: u64, args: [u64; 6]) -> Result<u64, c_int> {
            let at = self.syscall;
            let regs = self.saved.system_call(at, number, args);
            self.run(regs, libc::PTRACE_SINGLESTEP, |pc| pc != at)
        }

        /// Calls `clock_gettime(clock, page)` with the rest of the page as stack.
        ///
        /// The call returns to a breakpoint, if there is one. Single-stepping can stop the thread
        /// for many seconds on a busy machine, because each step waits for the scheduler, and the
        /// function starts again whenever the kernel has updated the time meanwhile.
        fn clock(&mut self, addresses: Addresses, clock: c_int, page: u64) -> Result<i64, c_int> {
            let stack = page + 4096 - 64;
            let args = [clock as u64, page];
            let regs = self.saved.call(addresses.gettime, args, stack);

            let result = if let Some(breakpoint) = addresses.breakpoint {
                let return_address = breakpoint as *mut c_void;
                ptrace(libc::PTRACE_POKEDATA, self.pid, stack - 8, return_address)?;
                self.run(regs, libc::PTRACE_CONT, |pc| pc == breakpoint + 1)?
            } else {
                self.run(regs, libc::PTRACE_SINGLESTEP, |pc| pc == 0)?
            } as c_int;
            if result != 0 {
                return Err(-result);
            }

            let sec = ptrace(libc::PTRACE_PEEKDATA, self.pid, page, std::ptr::null_mut())?;
            let nsec = ptrace(
                libc::PTRACE_PEEKDATA,
                self.pid,
                page + 8,
                std::ptr::null_mut(),
            )?;
            Ok(sec.wrapping_mul(1_000_000_000).wrapping_add(nsec))
        }

        fn let_go(&mut self) -> Result<(), c_int> {
            self.saved.put(self.pid)?;
            if let Some(vectors) = &mut self.vectors {
                vectors.put(self.pid)?;
            }
            ptrace(libc::PTRACE_DETACH, self.pid, 0, std::ptr::null_mut())?;
            for s in &self.signals[..self.n] {
                // SAFETY: plain system calls.
                unsafe { libc::syscall(libc::SYS_tgkill, self.pid, self.pid, *s) };
            }
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::Started;
    use crate::vdso::bend::{monotonic_now, wall_now};

    #[test]
    fn a_sleeping_process_tells_the_true_time_and_sleeps_on() {
        if code::native().is_err() {
            return;
        }
        let mut s = Started::shell("exec sleep 6");
        let name = format!("/proc/{}/comm", s.pid());
        // The kernel renames a process before it maps the vDSO of the new program.
        while std::fs::read_to_string(&name).unwrap() != "sleep\n" || Image::of(s.pid()).is_err() {
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        // A busy machine gets fewer readings, because the sleep must not end during them.
        let begun = std::time::Instant::now();
        for _ in (0..20).take_while(|_| begun.elapsed().as_secs() < 1) {
            let (w, m) = (wall_now(), monotonic_now());
            let (wall, mono) = clocks(s.pid()).unwrap();
            assert!((w..=wall_now()).contains(&wall));
            assert!((m..=monotonic_now()).contains(&mono));
        }
        assert!(
            s.child.wait().unwrap().success(),
            "sleep ends as if nothing had been"
        );
    }

    /// Forks a child that runs `work`, and reads the child's clocks. Then calls `look` with its
    /// pid.
    #[cfg(target_arch = "aarch64")]
    fn after_a_reading<T>(work: fn(), look: fn(i32) -> T) -> T {
        let nap = || std::thread::sleep(std::time::Duration::from_millis(500));
        // SAFETY: the child makes plain system calls only; it is ours, and waited for once.
        unsafe {
            let pid = libc::fork();
            assert!(pid >= 0);
            if pid == 0 {
                work();
                libc::_exit(0);
            }
            nap();
            let read = clocks(pid);
            nap();
            let seen = look(pid);
            libc::kill(pid, libc::SIGKILL);
            libc::waitpid(pid, std::ptr::null_mut(), 0);
            read.unwrap();
            seen
        }
    }

    #[cfg(target_arch = "aarch64")]
    #[test]
    fn a_timeout_goes_on_and_does_not_begin_anew() {
        // SAFETY: a plain system call.
        let sleep = || _ = unsafe { libc::usleep(600_000_000) };
        let call = after_a_reading(sleep, |pid| {
            std::fs::read_to_string(format!("/proc/{pid}/syscall"))
        })
        .unwrap();
        assert!(
            call.starts_with(&format!("{} ", libc::SYS_restart_syscall)),
            "{call}"
        );
    }

    #[cfg(target_arch = "aarch64")]
    #[test]
    #[ignore = "needs a processor with SVE"]
    fn scalable_vectors_are_as_they_were() {
        assert!(std::arch::is_aarch64_feature_detected!("sve"));
        // SAFETY: spins for as long as a predicate register keeps its value, and touches nothing
        // else.
        let spin = || unsafe {
            std::arch::asm!(".arch_extension sve", "ptrue p0.b", "2: ptest p0, p0.b", "b.ne 2b", out("p0") _);
        };
        assert!(
            after_a_reading(spin, crate::process::Stat::of)
                .unwrap()
                .is_alive()
        );
    }

    #[test]
    #[ignore = "needs ptrace"]
    fn a_process_whose_vdso_has_moved_is_left_unharmed() {
        let s = Started::shell("sleep 600; :");
        s.clocks().expect("this test needs ptrace");
        let (pid, instruction) = (s.pid(), code::native().unwrap().syscall);
        let addresses = Addresses {
            gettime: 4096,
            syscall: 4096,
            breakpoint: None,
        };
        let answer = in_child(|| trace::read(pid, addresses, instruction)).unwrap();
        assert_eq!(answer.errno, libc::EAGAIN);
        s.clocks().unwrap();
    }

    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    #[test]
    fn the_tracer_sleeps_while_it_waits() {
        // SAFETY: plain system calls, and `stopped` reaps the new process.
        let answer = in_child(|| unsafe {
            let pid = libc::fork();
            if pid == 0 {
                libc::usleep(300_000);
                libc::_exit(0);
            }
            let errno = trace::stopped(pid).err().unwrap_or(0);
            let mut usage: libc::rusage = std::mem::zeroed();
            libc::getrusage(libc::RUSAGE_SELF, &raw mut usage);
            Answer {
                errno,
                nanos: [usage.ru_nvcsw + usage.ru_nivcsw, 0],
                ..Answer::default()
            }
        });
        let (errno, [switches, _]) = answer.map(|a| (a.errno, a.nanos)).unwrap();
        assert_eq!(errno, libc::ESRCH);
        assert!(switches < 100, "{switches} context switches");
    }

    #[cfg(target_arch = "x86_64")]
    #[test]
    #[ignore = "needs ptrace"]
    fn a_reading_stops_the_process_only_a_few_times() {
        let started = Started::shell("sleep 600; :");
        started.clocks().expect("this test needs ptrace");
        let stops = || {
            let status = std::fs::read_to_string(format!("/proc/{}/status", started.pid()));
            let status = status.unwrap();
            let mut lines = status.lines();
            let count = lines.find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
            count.unwrap().trim().parse::<u64>().unwrap()
        };

        let before = stops();
        clocks(started.pid()).unwrap();
        let added = stops() - before;

        assert!(added < 30, "the process was stopped {added} times");
    }

    #[test]
    fn a_process_that_is_gone_is_an_error() {
        let s = Started::shell("sleep 600");
        let pid = s.pid();
        drop(s);
        assert!(clocks(pid).is_err());
    }
}
