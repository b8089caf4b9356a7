//! Cuts a byte stream into lines and blocks, whatever the boundaries of its reads.

/// Bytes that are kept of a line, block or message. The rest is skipped.
pub(super) const KEPT: usize = 16 << 10;

/// Why a protocol cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The read is used up.
    Incomplete,
    /// The stream is encrypted or does not follow the protocol.
    Undecodable,
}

/// Gives up on the connection unless `condition` holds.
pub(super) fn require(condition: bool) -> Result<(), Stop> {
    condition.then_some(()).ok_or(Stop::Undecodable)
}

/// Appends as much of `bytes` as fits within [`KEPT`].
pub(super) fn keep(kept: &mut Vec<u8>, bytes: &[u8]) {
    kept.extend_from_slice(&bytes[..bytes.len().min(KEPT.saturating_sub(kept.len()))]);
}

/// The piece of a stream that earlier reads left incomplete.
#[derive(Default)]
pub(super) struct Partial {
    start: u64,
    length: usize,
    kept: Vec<u8>,
}

/// One read of a stream.
pub(super) struct Input<'a> {
    rest: &'a [u8],
    partial: &'a mut Partial,
}

impl<'a> Input<'a> {
    pub(super) fn new(rest: &'a [u8], partial: &'a mut Partial) -> Self {
        Input { rest, partial }
    }

    /// The position in the stream at which the next piece starts.
    pub(super) fn position(&self) -> u64 {
        self.partial.start
    }

    /// Consumes `length` bytes, and returns the first [`KEPT`] of them.
    pub(super) fn block(&mut self, length: usize) -> Result<Vec<u8>, Stop> {
        let missing = length.saturating_sub(self.partial.length);
        self.consume(Some(missing).filter(|missing| *missing <= self.rest.len()))
    }

    /// Consumes a line, and returns it without its line ending.
    pub(super) fn line(&mut self) -> Result<Vec<u8>, Stop> {
        let mut line = self.consume(memchr::memchr(b'\n', self.rest).map(|at| at + 1))?;
        line.pop_if(|byte| *byte == b'\n');
        line.pop_if(|byte| *byte == b'\r');
        Ok(line)
    }

    /// `end` is where the piece ends, if it ends in this read.
    fn consume(&mut self, end: Option<usize>) -> Result<Vec<u8>, Stop> {
        let (taken, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        keep(&mut self.partial.kept, taken);
        self.partial.length += taken.len();
        end.ok_or(Stop::Incomplete)?;
        self.partial.start += std::mem::take(&mut self.partial.length) as u64;
        Ok(std::mem::take(&mut self.partial.kept))
    }
}
