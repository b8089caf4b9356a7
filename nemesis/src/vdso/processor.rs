//! `Processor`, which describes what the `clock` fault needs to patch a vDSO on one CPU
//! architecture: the code to inject, and how to encode a jump to it. `x86_64.rs` and `aarch64.rs`
//! each provide one.

use super::bend::Bends;

/// The marker that precedes the injected code, and identifies a patched process.
pub(crate) const MARK: &[u8; 16] = b"fencepost-clock1";
/// The number of bytes before the instructions: the marker and then `Bends`, so that one write
/// changes both clocks.
pub(crate) const HEAD: usize = MARK.len() + Bends::SIZE;

/// The injected code for one architecture, and how to jump to it. All offsets are in bytes.
pub(crate) struct Processor {
    /// Position-independent code, which expects `Bends` directly before it.
    pub instructions: Vec<u8>,
    /// The time functions, starting with `clock_gettime`. Each entry is the vDSO symbol and the
    /// offset of its replacement in `instructions`.
    pub functions: Vec<(&'static str, usize)>,
    /// The instruction that makes a system call.
    pub syscall: &'static [u8],
    /// A one-byte instruction that raises SIGTRAP, if the architecture has one.
    pub breakpoint: Option<u8>,
    /// Instructions begin at multiples of this.
    pub alignment: usize,
    /// Given a function's first bytes, returns how many must be kept before the jump.
    pub kept: fn(&[u8]) -> usize,
    /// Encodes a jump over this distance from its own first byte. Returns `None` if that is out of
    /// range.
    pub jump: fn(i64) -> Option<Vec<u8>>,
}

impl Processor {
    /// Returns the bytes to inject: the marker, the skews and the instructions.
    pub(crate) fn assembled(&self, bends: &Bends) -> Vec<u8> {
        [&MARK[..], &bends.bytes(), &self.instructions].concat()
    }

    /// Returns the offset and bytes of a jump that redirects the function at `from` to `to`, or
    /// `None` if that is impossible.
    pub(crate) fn detour(&self, image: &[u8], from: usize, to: usize) -> Option<(usize, Vec<u8>)> {
        let at = from + (self.kept)(image.get(from..)?);
        let jump = (self.jump)(to as i64 - at as i64)?;
        (at + jump.len() <= image.len()).then_some((at, jump))
    }

    /// Offset of an instruction in an image that makes a system call.
    pub(crate) fn syscall_in(&self, image: &[u8]) -> Option<usize> {
        let mut places = (0..image.len()).step_by(self.alignment);
        places.find(|at| image[*at..].starts_with(self.syscall))
    }

    /// The offset of a byte in an image that acts as a breakpoint if a function returns to it.
    pub(crate) fn breakpoint_in(&self, image: &[u8]) -> Option<usize> {
        let breakpoint = self.breakpoint?;
        image.iter().position(|byte| *byte == breakpoint)
    }
}
