//! Reads from `/proc` what a thread is doing. A thread's id works there like that of a process.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;

/// The part of `/proc/TID/status` that shows whether a thread has work to do.
pub(crate) struct Status {
    /// `R`, `S`, `D`, `t`, `Z` and so on (proc(5)).
    pub state: u8,
    pub process: i32,
    /// How many threads its process has.
    pub threads: u64,
    /// How often it has left a processor. This changes whenever it has run.
    pub switches: u64,
}

impl Status {
    /// Returns `None` if the thread is gone. This is read hundreds of times a second, so it parses
    /// only what it needs, where `procfs` would parse every field.
    pub(crate) fn of(thread: i32) -> Option<Status> {
        let mut bytes = [0; 4096];
        let file = File::open(format!("/proc/{thread}/status")).ok()?;
        let length = file.read_at(&mut bytes, 0).ok()?;
        let text = String::from_utf8_lossy(&bytes[..length]);

        let first_word = |rest: &str| rest.split_whitespace().next()?.parse::<u64>().ok();
        let early = |name: &str| first_word(text.split_once(name)?.1);
        let late = |name: &str| first_word(text.rsplit_once(name)?.1);
        Some(Status {
            state: text.split_once("\nState:\t")?.1.bytes().next()?,
            process: early("\nTgid:")? as i32,
            threads: late("\nThreads:")?,
            switches: late("\nvoluntary_ctxt_switches:")? + late("\nnonvoluntary_ctxt_switches:")?,
        })
    }

    /// Whether this is a main thread that has ended before the other threads of its process.
    pub(crate) fn is_retired(&self, thread: i32) -> bool {
        self.state == b'Z' && self.process == thread && self.threads > 1
    }
}

/// The system call in which a thread stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SystemCall {
    pub number: i64,
    pub arguments: [u64; 6],
    /// The address of the instruction that follows the call.
    pub return_address: u64,
}

impl SystemCall {
    /// Returns `None` if the thread is running, gone, or not in a system call.
    pub(crate) fn of(thread: i32) -> Option<SystemCall> {
        let text = fs::read_to_string(format!("/proc/{thread}/syscall")).ok()?;
        let (number, rest) = text.split_once(' ')?;
        let hexadecimal = |word: &str| u64::from_str_radix(word.strip_prefix("0x")?, 16).ok();
        let words = Option::<Vec<u64>>::from_iter(rest.split_whitespace().map(hexadecimal))?;

        Some(SystemCall {
            number: number.parse().ok()?,
            arguments: *words.first_chunk()?,
            return_address: *words.get(7)?,
        })
    }
}

pub(crate) fn read_memory(thread: i32, address: u64, bytes: &mut [u8]) -> Option<()> {
    let memory = File::open(format!("/proc/{thread}/mem")).ok()?;
    memory.read_exact_at(bytes, address).ok()
}

/// Whether a process still has its memory, which it gives up early in its exit.
pub(crate) fn has_memory(pid: i32) -> bool {
    fs::read_link(format!("/proc/{pid}/exe")).is_ok()
}

pub(crate) fn threads_of(process: i32) -> impl Iterator<Item = i32> {
    let entries = fs::read_dir(format!("/proc/{process}/task")).into_iter();
    (entries.flatten().flatten()).filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Whether no thread of these processes is running, or waiting for a processor or a disk.
pub fn are_asleep(processes: &[i32]) -> bool {
    let threads = processes.iter().flat_map(|process| threads_of(*process));
    (threads.filter_map(Status::of)).all(|status| !matches!(status.state, b'R' | b'D'))
}
