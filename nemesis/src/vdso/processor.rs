//! `Processor`, which describes what the `clock` fault needs to patch a vDSO on one CPU
//! architecture: the code to inject, and how to encode a jump to it. `x86_64.rs` and `aarch64.rs`
//! each provide one.

use super::bend::Bends;

/// In front of our code in a vDSO: by it a bent process is known.
pub(crate) const MARK: &[u8; 16] = b"fencepost-clock1";
/// Bytes in front of the instructions: the mark, then `Bends`, so that one write changes both
/// clocks.
pub(crate) const HEAD: usize = MARK.len() + Bends::SIZE;

/// Our code for one processor, and the way into it. All offsets are bytes.
pub(crate) struct Processor {
    /// Position-independent; they find `Bends` right in front of them.
    pub instructions: Vec<u8>,
    /// The functions that tell time, `clock_gettime` first: the symbol, and where in
    /// `instructions` ours begins.
    pub functions: Vec<(&'static str, usize)>,
    /// The instruction that makes a system call.
    pub syscall: &'static [u8],
    /// Instructions begin at multiples of this.
    pub alignment: usize,
    /// How much of a function that begins with these bytes has to stay in front of a jump.
    pub kept: fn(&[u8]) -> usize,
    /// A jump so far from its own first byte; `None` beyond its reach.
    pub jump: fn(i64) -> Option<Vec<u8>>,
}

impl Processor {
    /// The code with these bends in it.
    pub(crate) fn assembled(&self, bends: &Bends) -> Vec<u8> {
        [&MARK[..], &bends.bytes(), &self.instructions].concat()
    }

    /// Where to write what, so that the function at `from` in an image goes on at `to`. `None`: it
    /// cannot be done.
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
}
