//! Reads byte ranges of a file for the decoder of Fressian, the binary encoding of Jepsen's store
//! file. It tracks the current offset, so that an error can give its position.

use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};

/// An error in decoding: malformed data at an offset, or an I/O error.
#[derive(Debug)]
pub(crate) enum Bad {
    At(u64, String),
    Io(io::Error),
}

impl Bad {
    pub(crate) fn at(at: u64, what: impl Into<String>) -> Bad {
        Bad::At(at, what.into())
    }
}

pub(crate) type Parsed<T> = Result<T, Bad>;

pub(crate) trait Seekable: Read + Seek + Send {}

impl<T: Read + Seek + Send> Seekable for T {}

/// A sequential reader for one byte range of a file.
pub(crate) struct Bytes {
    file: BufReader<Box<dyn Seekable>>,
    at: u64,
    end: u64,
}

impl Bytes {
    pub(crate) fn new(file: Box<dyn Seekable>) -> Bytes {
        Bytes {
            file: BufReader::with_capacity(64 * 1024, file),
            at: 0,
            end: 0,
        }
    }

    /// The size of the file in bytes.
    pub(crate) fn size(&mut self) -> io::Result<u64> {
        self.file.seek(SeekFrom::End(0))
    }

    /// Starts reading the range from `at` to `end`.
    pub(crate) fn go(&mut self, at: u64, end: u64) -> Parsed<()> {
        self.file.seek(SeekFrom::Start(at)).map_err(Bad::Io)?;
        (self.at, self.end) = (at, end.max(at));
        Ok(())
    }

    pub(crate) fn at(&self) -> u64 {
        self.at
    }

    pub(crate) fn left(&self) -> u64 {
        self.end - self.at
    }

    /// Returns the next byte without consuming it, or `None` at the end of the range.
    pub(crate) fn peek(&mut self) -> Parsed<Option<u8>> {
        if self.left() == 0 {
            return Ok(None);
        }
        match self.file.fill_buf().map_err(Bad::Io)?.first() {
            Some(b) => Ok(Some(*b)),
            None => self.short(),
        }
    }

    pub(crate) fn byte(&mut self) -> Parsed<u8> {
        let mut one = [0];
        self.fill(&mut one)?;
        Ok(one[0])
    }

    pub(crate) fn fill(&mut self, buf: &mut [u8]) -> Parsed<()> {
        if (buf.len() as u64) > self.left() {
            return self.short();
        }
        match self.file.read_exact(buf) {
            Ok(()) => self.at += buf.len() as u64,
            Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return self.short(),
            Err(e) => return Err(Bad::Io(e)),
        }
        Ok(())
    }

    /// Reads `n` bytes, at most eight, as a big-endian number.
    pub(crate) fn number(&mut self, n: usize) -> Parsed<u64> {
        let mut all = [0; 8];
        self.fill(&mut all[8 - n..])?;
        Ok(u64::from_be_bytes(all))
    }

    fn short<T>(&self) -> Parsed<T> {
        Err(Bad::at(
            self.at,
            "a value extends past the end of its block",
        ))
    }
}
