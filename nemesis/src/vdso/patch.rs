//! Installs and removes the `clock` fault in one process. It stops the process briefly, writes the
//! clock-skewing code into its vDSO, and redirects the time functions to that code. Removal
//! restores the original bytes.

use std::fs;
use std::ops::Range;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::bend::Bends;
use super::code;
use super::image::Image;
use super::processor::{HEAD, MARK};
use crate::process::{Stat, thread_states};
use crate::receipt::Reason;

const WAIT: Duration = Duration::from_secs(3);

/// A process whose vDSO is ours now.
#[derive(Clone, Debug)]
pub struct Patched {
    pub pid: i32,
    /// As it was.
    pub original: Image,
    code: Range<usize>,
    /// The jumps to it, each with its offset.
    jumps: Vec<(usize, Vec<u8>)>,
}

/// A process stopped by SIGSTOP; dropping it continues it, unless it was stopped before.
struct Frozen {
    pid: i32,
    ours: bool,
}

impl Frozen {
    /// Stops it with no thread's instruction pointer in `hot` (addresses).
    fn with_nobody_in(pid: i32, hot: &[Range<u64>]) -> Result<Frozen, Reason> {
        let ours = Stat::of(pid).is_some_and(|s| !s.is_stopped());
        let deadline = Instant::now() + WAIT;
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
                    "a thread of process {pid} stays in the vDSO"
                )));
            }
            drop(frozen);
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        if self.ours {
            // Gone meanwhile: then there is nobody to continue.
            let _ = signal(self.pid, Signal::SIGCONT);
        }
    }
}

fn signal(pid: i32, s: Signal) -> Result<(), Reason> {
    kill(Pid::from_raw(pid), s).map_err(|e| Reason(format!("cannot signal process {pid}: {e}")))
}

/// Of all threads of a stopped process: the last word of `/proc/PID/task/TID/syscall` (proc(5)).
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

/// Bends the clocks of one process. All its threads are stopped for a moment, and none of them is
/// in the bytes that change.
///
/// # Errors
/// When the processor is another, the process is gone or may not be written to, or its vDSO has no
/// room or is ours already.
pub fn install(pid: i32, bends: &Bends) -> Result<Patched, Reason> {
    let bytes = code::native()?.assembled(bends);
    let original = Image::of(pid)?;
    if is_ours(&original) {
        return Err(Reason(format!(
            "the clock of process {pid} is bent already"
        )));
    }
    let patched = Patched::planned(pid, original)?;
    let _frozen = Frozen::with_nobody_in(pid, &patched.hot_entries())?;
    let mut image = patched.original.clone();
    image.write(pid, patched.code.start, &bytes)?;
    for (from, jump) in &patched.jumps {
        if let Err(r) = image.write(pid, *from, jump) {
            // Half a patch is still a consistent one; take out what went in.
            let _ = patched.put_back_entries();
            return Err(r);
        }
    }
    Ok(patched)
}

fn is_ours(image: &Image) -> bool {
    image.bytes.windows(MARK.len()).any(|w| w == MARK)
}

/// A process whose clocks were bent by a controller that is gone. The kernel gives every process
/// the same image: our own is the original.
///
/// # Errors
/// When its memory cannot be read.
pub fn found(pid: i32) -> Result<Option<Patched>, Reason> {
    let Ok(now) = Image::of(pid) else {
        // A thread of the kernel, or gone.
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

/// Whether clocks can be bent on this processor.
///
/// # Errors
/// The line to show where they cannot.
pub(crate) fn supported() -> Result<(), Reason> {
    code::native().map(drop)
}

impl Patched {
    /// Where code and jumps go in this image. Nothing is written.
    fn planned(pid: i32, original: Image) -> Result<Patched, Reason> {
        let lacks = |what: &str| Reason(format!("the vDSO of process {pid} has no {what}"));
        let processor = code::native()?;
        let len = HEAD + processor.instructions.len();
        let at = original
            .room(len)
            .ok_or_else(|| lacks("room for our code"))?;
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

    /// Of the same kind in a process that was forked from this one: same addresses, same bytes.
    pub(crate) fn in_child(&self, pid: i32) -> Patched {
        Patched {
            pid,
            ..self.clone()
        }
    }

    /// Whether the process, as it is now, has our code at the same place.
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

    /// Restores the original bytes: first the entries, then, when no thread can be in it any
    /// more, the code. A signal handler may have interrupted it and return there: hence the
    /// wait between the two.
    ///
    /// # Errors
    /// When the bytes differ from the original ones afterwards. A process that is gone is restored.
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
                "the vDSO of process {} differs from before",
                self.pid
            )))
        };
        match work() {
            Err(_) if !Stat::of(self.pid).is_some_and(|s| s.is_alive()) => Ok(()),
            other => other,
        }
    }
}
