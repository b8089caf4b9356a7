//! Reads and sets the registers of a thread that is stopped under ptrace, to make it call a
//! function or the kernel. `readback.rs` uses this to make a process read its own skewed clock.
//!
//! This runs in a forked child, so it must not allocate or panic. Errors are errno values.

use libc::{c_int, user_regs_struct};
use nix::errno::Errno;

/// Reads or writes the first `len` bytes of a register set (ptrace(2)), and returns how many were
/// transferred.
fn transfer<T>(
    request: u32,
    pid: c_int,
    set: c_int,
    data: &mut T,
    len: usize,
) -> Result<usize, c_int> {
    let mut io = libc::iovec {
        iov_base: std::ptr::from_mut(data).cast(),
        iov_len: len.min(size_of::<T>()),
    };
    // SAFETY: the kernel stays within `io`, which is plain data.
    match unsafe { libc::ptrace(request, pid, set as usize, &raw mut io) } {
        -1 => Err(Errno::last_raw()),
        _ => Ok(io.iov_len),
    }
}

/// The general registers.
#[derive(Clone, Copy)]
pub(crate) struct Registers(user_regs_struct);

impl Registers {
    pub(crate) fn zeroed() -> Registers {
        // SAFETY: plain data.
        Registers(unsafe { std::mem::zeroed() })
    }

    pub(crate) fn of(pid: c_int) -> Result<Registers, c_int> {
        let mut r = Registers::zeroed();
        transfer(
            libc::PTRACE_GETREGSET,
            pid,
            libc::NT_PRSTATUS,
            &mut r.0,
            usize::MAX,
        )?;
        Ok(r)
    }

    pub(crate) fn put(mut self, pid: c_int) -> Result<(), c_int> {
        transfer(
            libc::PTRACE_SETREGSET,
            pid,
            libc::NT_PRSTATUS,
            &mut self.0,
            usize::MAX,
        )
        .map(drop)
    }
}

#[cfg(target_arch = "x86_64")]
impl Registers {
    /// Address of the next instruction.
    pub(crate) fn pc(&self) -> u64 {
        self.0.rip
    }

    /// What a function or a system call returned.
    pub(crate) fn result(&self) -> u64 {
        self.0.rax
    }

    fn at(mut self, pc: u64) -> Registers {
        self.0.rip = pc;
        // A system call that was interrupted must not be restarted from our registers.
        self.0.orig_rax = u64::MAX;
        self
    }

    /// Sets up the registers to make a system call with the instruction at `pc`.
    pub(crate) fn system_call(mut self, pc: u64, number: u64, args: [u64; 6]) -> Registers {
        let r = &mut self.0;
        r.rax = number;
        [r.rdi, r.rsi, r.rdx, r.r10, r.r8, r.r9] = args;
        self.at(pc)
    }

    /// Sets up the registers to call the function at `pc`, which will return to address 0. `stack`
    /// must be a multiple of 16 and point into zeroed memory.
    pub(crate) fn call(mut self, pc: u64, args: [u64; 2], stack: u64) -> Registers {
        self.0.rsp = stack - 8;
        [self.0.rdi, self.0.rsi] = args;
        self.at(pc)
    }
}

#[cfg(target_arch = "aarch64")]
impl Registers {
    pub(crate) fn pc(&self) -> u64 {
        self.0.pc
    }

    pub fn result(&self) -> u64 {
        self.0.regs[0]
    }

    fn at(mut self, pc: u64) -> Registers {
        self.0.pc = pc;
        // Clear BTYPE. Otherwise a thread that was stopped right after a branch needs a landing pad
        // here.
        self.0.pstate &= !(0b11 << 10);
        self
    }

    pub(crate) fn system_call(mut self, pc: u64, number: u64, args: [u64; 6]) -> Registers {
        self.0.regs[8] = number;
        self.0.regs[..6].copy_from_slice(&args);
        self.at(pc)
    }

    pub fn call(mut self, pc: u64, args: [u64; 2], stack: u64) -> Registers {
        self.0.sp = stack;
        self.0.regs[30] = 0;
        self.0.regs[..2].copy_from_slice(&args);
        self.at(pc)
    }
}

/// The scalable vector registers of AArch64. Every system call discards them, including one that we
/// inject during a `memcpy` (Linux, Documentation/arch/arm64/sve.rst).
pub(crate) struct Vectors {
    /// Enough for the longest vectors, of 2,048 bits.
    bytes: [u8; 9 * 1024],
    len: usize,
}

impl Vectors {
    const NT_ARM_SVE: c_int = 0x405;
    /// The offset of the header's flags. The lowest bit is set if the registers are in use.
    const FLAGS: usize = 12;

    /// Saves the registers. Returns `None` if the processor has none or the thread is not using
    /// them.
    pub(crate) fn of(pid: c_int) -> Option<Vectors> {
        let mut bytes = [0; _];
        let len = transfer(
            libc::PTRACE_GETREGSET,
            pid,
            Self::NT_ARM_SVE,
            &mut bytes,
            usize::MAX,
        )
        .ok()?;
        Some(Vectors { bytes, len }).filter(|v| v.bytes[Self::FLAGS] & 1 == 1)
    }

    pub(crate) fn put(&mut self, pid: c_int) -> Result<(), c_int> {
        transfer(
            libc::PTRACE_SETREGSET,
            pid,
            Self::NT_ARM_SVE,
            &mut self.bytes,
            self.len,
        )
        .map(drop)
    }
}
