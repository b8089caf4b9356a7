//! Lets a decoder consume a byte stream as whole lines and fixed-length blocks, even if one of them
//! arrives in several socket reads.

/// How many bytes of a line, block or message the decoder keeps. The rest is skipped.
pub(super) const KEPT: usize = 16 << 10;

/// Why a protocol's decoder cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The bytes of this read are used up, and more are needed.
    Incomplete,
    /// The stream is encrypted or does not follow the protocol.
    Undecodable,
}

/// Stops decoding the connection unless `condition` holds.
pub(super) fn require(condition: bool) -> Result<(), Stop> {
    condition.then_some(()).ok_or(Stop::Undecodable)
}

/// Appends as much of `bytes` as fits within [`KEPT`].
pub(super) fn keep(kept: &mut Vec<u8>, bytes: &[u8]) {
    kept.extend_from_slice(&bytes[..bytes.len().min(KEPT.saturating_sub(kept.len()))]);
}

/// The line or block that earlier reads from a stream left incomplete.
#[derive(Default)]
pub(super) struct Partial {
    start: u64,
    length: usize,
    kept: Vec<u8>,
}

/// The bytes of one read from a stream, which a decoder consumes piece by piece.
pub(super) struct Input<'a> {
    rest: &'a [u8],
    partial: &'a mut Partial,
}

impl<'a> Input<'a> {
    pub(super) fn new(rest: &'a [u8], partial: &'a mut Partial) -> Self {
        Input { rest, partial }
    }

    /// The position in the stream at which the next line or block starts.
    pub(super) fn position(&self) -> u64 {
        self.partial.start
    }

    /// The next byte of this read, which is not consumed.
    pub(super) fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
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

    /// Consumes the current line or block up to `end`. `None` means that it continues in a later
    /// read.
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

/// The value of a big-endian unsigned integer.
pub(super) fn big_endian(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .fold(0, |value, byte| value << 8 | usize::from(*byte))
}

pub(super) fn little_endian(bytes: &[u8]) -> usize {
    (bytes.iter().rev()).fold(0, |value, byte| value << 8 | usize::from(*byte))
}

/// Reads the fields of a message in order. A message longer than [`KEPT`] lacks its end.
pub(super) struct Fields<'a>(pub &'a [u8]);

impl<'a> Fields<'a> {
    pub(super) fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.0.split_off(..length)
    }

    pub(super) fn little_endian(&mut self, length: usize) -> Option<usize> {
        self.take(length).map(little_endian)
    }

    /// Takes the next `length` bytes, or fewer if the message was truncated.
    pub(super) fn take_kept(&mut self, length: usize) -> &'a [u8] {
        self.take(length.min(self.0.len())).unwrap_or_default()
    }

    pub(super) fn u16(&mut self) -> Option<usize> {
        self.take(2).map(big_endian)
    }

    pub(super) fn i32(&mut self) -> Option<i32> {
        self.take(4).map(|bytes| big_endian(bytes) as i32)
    }

    /// Reads a length-prefixed string, which may be truncated. A negative length means null.
    pub(super) fn nullable(&mut self) -> Option<Option<&'a [u8]>> {
        let length = usize::try_from(self.i32()?).ok();
        Some(length.and_then(|length| self.take(length.min(self.0.len()))))
    }

    /// Reads a length-prefixed string. A null string is returned as empty.
    pub(super) fn string(&mut self) -> Option<&'a [u8]> {
        self.nullable().map(Option::unwrap_or_default)
    }

    /// Reads a zero-terminated string, which may be truncated.
    pub(super) fn c_string(&mut self) -> &'a [u8] {
        let end = memchr::memchr(0, self.0).unwrap_or(self.0.len());
        let string = &self.0[..end];
        self.0 = self.0.get(end + 1..).unwrap_or_default();
        string
    }
}
