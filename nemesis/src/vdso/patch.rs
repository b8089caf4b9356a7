//! Installs and removes the `clock` fault in one process. It stops the process briefly, writes the
//! clock-skewing code into its vDSO, and redirects the time functions to that code. Removal
//! restores the original bytes.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::bend::Bends;
use super::code;
use super::image::{self, Image};
use super::processor::{HEAD, MARK};
use crate::process::{Stat, thread_states};
use crate::receipt::Reason;

const WAIT: Duration = Duration::from_secs(10);
/// How long a process runs between two attempts to stop it, at first and at most.
const SHORTEST_RUN: Duration = Duration::from_millis(1);
const LONGEST_RUN: Duration = Duration::from_millis(500);

/// A process whose vDSO has been patched.
#[derive(Clone, Debug)]
pub struct Patched {
    pub pid: i32,
    /// The vDSO before the patch.
    pub original: Image,
    code: Range<usize>,
    /// The jumps to the injected code, each with its offset.
    jumps: Vec<(usize, Vec<u8>)>,
}

/// A process stopped by SIGSTOP; dropping it continues it, unless it was stopped before.
struct Frozen {
    pid: i32,
    ours: bool,
}

impl Frozen {
    /// Stops the process at a moment when no thread is executing in the address ranges `hot`.
    fn with_nobody_in(pid: i32, hot: &[Range<u64>]) -> Result<Frozen, Reason> {
        let ours = Stat::of(pid).is_some_and(|s| !s.is_stopped());
        let deadline = Instant::now() + WAIT;
        let mut run_for = SHORTEST_RUN;
        loop {
            let frozen = Frozen { pid, ours };
            if ours {
                signal(pid, Signal::SIGSTOP)?;
            }
            while !thread_states(pid).iter().all(|(_, s)| *s == 'T') {
                if Instant::now() > deadline {
                    return Err(Reason(format!("process {pid} does not stop")));
                }
                std::thread::sleep(Duration::from_micros(200));
            }
            if !instruction_pointers(pid)?
                .iter()
                .any(|ip| hot.iter().any(|r| r.contains(ip)))
            {
                return Ok(frozen);
            }
            if !ours || Instant::now() > deadline {
                return Err(Reason(format!(
                    "a thread of process {pid} did not leave the vDSO"
                )));
            }

            // On a busy machine, a thread that is stopped again too soon has not run at all.
            drop(frozen);
            std::thread::sleep(run_for);
            run_for = (run_for * 4).min(LONGEST_RUN);
        }
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        if self.ours {
            // An error means that the process has exited in the meantime.
            let _ = signal(self.pid, Signal::SIGCONT);
        }
    }
}

fn signal(pid: i32, s: Signal) -> Result<(), Reason> {
    kill(Pid::from_raw(pid), s).map_err(|e| Reason(format!("cannot signal process {pid}: {e}")))
}

/// Returns the instruction pointer of each thread of a stopped process. It is the last field of
/// `/proc/PID/task/TID/syscall` (proc(5)).
fn instruction_pointers(pid: i32) -> Result<Vec<u64>, Reason> {
    let failed = |e: &dyn std::fmt::Display| {
        Reason(format!(
            "cannot see where the threads of process {pid} are: {e}"
        ))
    };
    let mut all = Vec::new();
    for (tid, _) in thread_states(pid) {
        let text = fs::read_to_string(format!("/proc/{pid}/task/{tid}/syscall"))
            .map_err(|e| failed(&e))?;
        let last = text
            .split_whitespace()
            .last()
            .and_then(|w| w.strip_prefix("0x"));
        let ip = last.and_then(|w| u64::from_str_radix(w, 16).ok());
        all.push(ip.ok_or_else(|| failed(&format!("{:?}", text.trim())))?);
    }
    Ok(all)
}

/// Skews the clocks of one process. All its threads are stopped briefly, at a moment when none is
/// executing the bytes that change.
///
/// # Errors
/// If the architecture is not supported, the process is gone or not writable, or its vDSO has no
/// free space or is already patched.
pub fn install(pid: i32, bends: &Bends) -> Result<Patched, Reason> {
    let bytes = code::native()?.assembled(bends);
    let original = Image::of(pid)?;
    if is_ours(&original) {
        return Err(Reason(format!(
            "the clock of process {pid} is already skewed"
        )));
    }
    let patched = Patched::planned(pid, original)?;
    let _frozen = Frozen::with_nobody_in(pid, &patched.hot_entries())?;
    let mut image = patched.original.clone();
    image.write(pid, patched.code.start, &bytes)?;
    for (from, jump) in &patched.jumps {
        if let Err(r) = image.write(pid, *from, jump) {
            // A partial patch is still consistent. Try to remove the jumps that were written.
            let _ = patched.put_back_entries();
            return Err(r);
        }
    }
    Ok(patched)
}

/// Whether a process that has no patch yet might be executing the bytes that [`set`] changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Running,
    /// It is not, for example because it stands at its exec.
    Stopped,
}

/// Gives a process these skews for the rest of its life, or until the next call. Unlike
/// [`install`], this is quick enough to be called hundreds of times.
///
/// # Errors
/// As for [`install`].
pub fn set(pid: i32, bends: &Bends, state: State) -> Result<(), Reason> {
    // The kernel gives every process the same vDSO, so the patch always goes to the same place.
    static LAYOUT: LazyLock<Result<Patched, Reason>> = LazyLock::new(|| {
        let own = std::process::id().cast_signed();
        Patched::planned(own, Image::of(own)?)
    });
    const ELF_HEADER: usize = 64;

    let layout = LAYOUT.as_ref().map_err(Reason::clone)?;
    let (base, memory) = (image::address(pid)?, image::memory(pid, true)?);
    let has = |offset: usize, wanted: &[u8]| {
        let mut found = vec![0; wanted.len()];
        memory
            .read_exact_at(&mut found, base + offset as u64)
            .is_ok()
            && found == wanted
    };
    let write = |offset: usize, bytes: &[u8]| {
        let written = memory.write_all_at(bytes, base + offset as u64);
        written.map_err(|e| Reason(format!("cannot write the vDSO of process {pid}: {e}")))
    };

    if has(layout.code.start, MARK) {
        write(layout.code.start + MARK.len(), &bends.bytes())
    } else if state == State::Running {
        install(pid, bends).map(drop)
    } else if has(0, &layout.original.bytes[..ELF_HEADER]) {
        write(layout.code.start, &code::native()?.assembled(bends))?;
        (layout.jumps.iter()).try_for_each(|(from, jump)| write(*from, jump))
    } else {
        Err(Reason(format!("process {pid} is for another architecture")))
    }
}

fn is_ours(image: &Image) -> bool {
    image.bytes.windows(MARK.len()).any(|w| w == MARK)
}

/// Detects a patch that a dead controller left in a process. The kernel gives every process the
/// same vDSO, so our own serves as the original.
///
/// # Errors
/// If the process's memory cannot be read.
pub fn found(pid: i32) -> Result<Option<Patched>, Reason> {
    let Ok(now) = Image::of(pid) else {
        // It is a kernel thread, or it has exited.
        return Ok(None);
    };
    let own = Image::of(std::process::id().cast_signed())?;
    if now.bytes.len() != own.bytes.len() || !is_ours(&now) || is_ours(&own) {
        return Ok(None);
    }
    let original = Image {
        base: now.base,
        bytes: own.bytes,
    };
    Patched::planned(pid, original).map(Some)
}

/// Checks that clocks can be skewed on this architecture.
///
/// # Errors
/// If the architecture is not supported.
pub(crate) fn supported() -> Result<(), Reason> {
    code::native().map(drop)
}

impl Patched {
    /// Works out where the code and the jumps go in this image, without writing anything.
    fn planned(pid: i32, original: Image) -> Result<Patched, Reason> {
        let lacks = |what: &str| Reason(format!("the vDSO of process {pid} has no {what}"));
        let processor = code::native()?;
        let len = HEAD + processor.instructions.len();
        let at = original
            .room(len)
            .ok_or_else(|| lacks("room for the clock patch"))?;
        let mut jumps = Vec::new();
        for (name, entry) in &processor.functions {
            let from = original.symbol(name).ok_or_else(|| lacks(name))?;
            let jump = processor.detour(&original.bytes, from, at + HEAD + entry);
            jumps.push(jump.ok_or_else(|| lacks("room within reach of a jump"))?);
        }
        Ok(Patched {
            pid,
            original,
            code: at..at + len,
            jumps,
        })
    }

    /// The bytes that the jumps replace.
    fn entries(&self) -> impl Iterator<Item = Range<usize>> {
        self.jumps.iter().map(|(at, jump)| *at..at + jump.len())
    }

    fn hot_entries(&self) -> Vec<Range<u64>> {
        let base = self.original.base;
        self.entries()
            .map(|e| base + e.start as u64..base + e.end as u64)
            .collect()
    }

    fn hot_code(&self) -> Range<u64> {
        let base = self.original.base;
        base + self.code.start as u64..base + self.code.end as u64
    }

    /// Describes the same patch in a forked child, which has the same addresses and bytes.
    pub(crate) fn in_child(&self, pid: i32) -> Patched {
        Patched {
            pid,
            ..self.clone()
        }
    }

    /// Whether the process `pid` currently has this patch at the same address.
    pub(crate) fn is_in(&self, pid: i32) -> bool {
        let Ok(now) = Image::of(pid) else {
            return false;
        };
        now.base == self.original.base
            && now.bytes.len() == self.original.bytes.len()
            && self
                .entries()
                .any(|e| now.bytes[e.clone()] != self.original.bytes[e])
    }

    fn put_back_entries(&self) -> Result<(), Reason> {
        let mut image = self.original.clone();
        for e in self.entries() {
            image.write(self.pid, e.start, &self.original.bytes[e])?;
        }
        Ok(())
    }

    /// Restores the original bytes, starting with the function entries. The injected code is erased
    /// after a short wait, once no thread is in it. The wait is needed because a signal handler may
    /// have interrupted that code and may still return to it.
    ///
    /// # Errors
    /// If the bytes differ from the original afterwards. A process that has exited counts as
    /// restored.
    pub fn restore(&self) -> Result<(), Reason> {
        if !Stat::of(self.pid).is_some_and(|s| s.is_alive()) {
            return Ok(());
        }
        let work = || {
            let frozen = Frozen::with_nobody_in(self.pid, &self.hot_entries())?;
            self.put_back_entries()?;
            drop(frozen);
            std::thread::sleep(Duration::from_millis(20));
            let _frozen = Frozen::with_nobody_in(self.pid, &[self.hot_code()])?;
            let was = self.original.bytes[self.code.clone()].to_vec();
            self.original
                .clone()
                .write(self.pid, self.code.start, &was)?;
            if Image::of(self.pid)? == self.original {
                return Ok(());
            }
            Err(Reason(format!(
                "the vDSO of process {} was not restored to its original contents",
                self.pid
            )))
        };
        match work() {
            Err(_) if !Stat::of(self.pid).is_some_and(|s| s.is_alive()) => Ok(()),
            other => other,
        }
    }
}
