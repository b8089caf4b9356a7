//! Finds the timeout of the system call in which a thread sleeps, and ends that call as if the
//! timeout had passed. Every runtime's timers come down to such calls.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use crate::clocks::Clock;
use crate::threads::{self, SystemCall, read_memory};

/// Whether [`end`] is implemented for this processor.
pub(crate) const CAN_END: bool = cfg!(all(target_arch = "x86_64", target_env = "gnu"));

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timeout {
    /// The call ends this long after it began.
    After(Duration),
    /// The call ends when this clock reads this time.
    At(Clock, Duration),
}

/// The timeout of a call that `thread` is making, if it has one.
pub(crate) fn timeout(thread: i32, call: &SystemCall) -> Option<Timeout> {
    use Timeout::{After, At};

    let arguments = call.arguments;
    let time_in = |position: usize, unit: u32| {
        let mut bytes = [0; 16];
        read_memory(thread, arguments[position], &mut bytes)?;
        let (seconds, fraction) = bytes.split_at(8);
        let seconds = u64::from_ne_bytes(seconds.try_into().ok()?);
        let fraction = u64::from_ne_bytes(fraction.try_into().ok()?) as u32;
        Some(Duration::new(seconds, fraction.checked_mul(unit)?))
    };
    let timespec = |position: usize| (arguments[position] != 0).then(|| time_in(position, 1))?;
    // A negative number means that there is no timeout.
    let milliseconds = |position: usize| {
        let number = u64::try_from(arguments[position] as i32);
        number.ok().map(Duration::from_millis)
    };

    match call.number {
        libc::SYS_futex => {
            let operation = arguments[1] as i32;
            let is_wall = operation & libc::FUTEX_CLOCK_REALTIME != 0;
            match operation & libc::FUTEX_CMD_MASK {
                libc::FUTEX_WAIT => timespec(3).map(After),
                libc::FUTEX_WAIT_BITSET => Some(At(clock(is_wall), timespec(3)?)),
                _ => None,
            }
        }
        libc::SYS_clock_nanosleep if arguments[1] as i32 & libc::TIMER_ABSTIME != 0 => {
            let is_wall = arguments[0] as i32 == libc::CLOCK_REALTIME;
            Some(At(clock(is_wall), timespec(2)?))
        }
        libc::SYS_nanosleep => timespec(0).map(After),
        libc::SYS_clock_nanosleep | libc::SYS_ppoll | libc::SYS_rt_sigtimedwait => {
            timespec(2).map(After)
        }
        libc::SYS_epoll_pwait2 => timespec(3).map(After),
        libc::SYS_pselect6 => timespec(4).map(After),
        libc::SYS_epoll_pwait => milliseconds(3).map(After),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_epoll_wait => milliseconds(3).map(After),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_poll => milliseconds(2).map(After),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_select => time_in(4, 1000).map(After),
        _ => None,
    }
}

fn clock(is_wall: bool) -> Clock {
    if is_wall {
        Clock::Wall
    } else {
        Clock::Monotonic
    }
}

/// Whether a thread of these processes waits until a reading of its monotonic clock, as a JVM's
/// threads do. Unless the process is traced, shifting that clock would prolong all such waits.
pub fn has_monotonic_deadline(processes: &[i32]) -> bool {
    let mut threads = processes.iter().flat_map(|pid| threads::threads_of(*pid));
    threads.any(|thread| {
        let timeout = SystemCall::of(thread).and_then(|call| timeout(thread, &call));
        matches!(timeout, Some(Timeout::At(Clock::Monotonic, _)))
    })
}

/// Whether a process has a running timer that is no timeout of a call, which [`end`] cannot reach.
pub(crate) fn has_timer_file(process: i32) -> bool {
    let entries = std::fs::read_dir(format!("/proc/{process}/fd")).into_iter();
    entries.flatten().flatten().any(|entry| {
        let target = std::fs::read_link(entry.path()).unwrap_or_default();
        let info = format!("/proc/{process}/fdinfo/{}", entry.file_name().display());
        target.as_os_str() == "anon_inode:[timerfd]"
            && std::fs::read_to_string(info).is_ok_and(|text| !text.contains("it_value: (0, 0)"))
    })
}

/// Makes `call` return as it does at its timeout. The caller must be the tracer of `thread`, which
/// a signal has just interrupted. Nothing happens if the call had already ended.
#[cfg(all(target_arch = "x86_64", target_env = "gnu"))]
pub(crate) fn end(thread: i32, call: &SystemCall) {
    use nix::sys::ptrace;

    /// EINTR, and the kernel's own codes for a call that it is about to restart.
    const INTERRUPTED: [i64; 5] = [-4, -512, -513, -514, -516];

    let pid = nix::unistd::Pid::from_raw(thread);
    let Ok(mut registers) = ptrace::getregs(pid) else {
        return;
    };
    let is_same_call = registers.rip == call.return_address
        && [registers.rdi, registers.rsi, registers.rdx] == call.arguments[..3];
    if !is_same_call || !INTERRUPTED.contains(&(registers.rax as i64)) {
        return;
    }

    if [libc::SYS_select, libc::SYS_pselect6].contains(&call.number) {
        clear_descriptor_sets(thread, call);
    }
    let result = match call.number {
        libc::SYS_futex => -libc::ETIMEDOUT,
        libc::SYS_rt_sigtimedwait => -libc::EAGAIN,
        _ => 0,
    };
    // Without a call's number, the kernel restarts nothing.
    (registers.rax, registers.orig_rax) = (i64::from(result) as u64, u64::MAX);
    let _ = ptrace::setregs(pid, registers);
}

#[cfg(not(all(target_arch = "x86_64", target_env = "gnu")))]
pub(crate) fn end(_thread: i32, _call: &SystemCall) {}

/// A `select` that has timed out leaves its three sets empty.
#[cfg_attr(not(target_arch = "x86_64"), expect(dead_code))]
fn clear_descriptor_sets(thread: i32, call: &SystemCall) {
    let empty = vec![0; (call.arguments[0] as u32).div_ceil(8) as usize];
    let Ok(memory) = File::options()
        .write(true)
        .open(format!("/proc/{thread}/mem"))
    else {
        return;
    };
    for set in call.arguments[1..4].iter().filter(|set| **set != 0) {
        let _ = memory.write_all_at(&empty, *set);
    }
}
