//! UTF-16 text, as PowerShell and Excel write it, read as UTF-8.

use std::io::{self, Cursor, Read};

const CHUNK: u64 = 64 << 10;

/// Decodes a whole UTF-16 text, without its byte order mark.
///
/// # Errors
/// If it is not valid UTF-16.
pub fn from_utf16(bytes: &[u8], big_endian: bool) -> io::Result<String> {
    io::read_to_string(Utf16::new(bytes, big_endian))
}

pub(super) struct Utf16<R> {
    source: R,
    big_endian: bool,
    /// The bytes of a character that is not complete yet.
    partial: Vec<u8>,
    text: Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    pub(super) fn new(source: R, big_endian: bool) -> Self {
        Utf16 {
            source,
            big_endian,
            partial: Vec::new(),
            text: Cursor::default(),
        }
    }

    /// Decodes the next chunk, and returns false at the end.
    fn fill(&mut self) -> io::Result<bool> {
        let invalid = |what| io::Error::new(io::ErrorKind::InvalidData, what);
        if (&mut self.source)
            .take(CHUNK)
            .read_to_end(&mut self.partial)?
            == 0
        {
            if self.partial.is_empty() {
                return Ok(false);
            }
            return Err(invalid("the UTF-16 text ends inside a character"));
        }
        let unit = if self.big_endian {
            u16::from_be_bytes
        } else {
            u16::from_le_bytes
        };
        let mut units: Vec<u16> = self
            .partial
            .as_chunks::<2>()
            .0
            .iter()
            .map(|pair| unit(*pair))
            .collect();
        units.pop_if(|last| (0xd800..0xdc00).contains(&*last));
        self.partial.drain(..2 * units.len());
        let mut text = String::from_utf16(&units).map_err(|_| invalid("it is not valid UTF-16"))?;
        text.retain(|c| c != '\u{feff}');
        self.text = Cursor::new(text.into_bytes());
        Ok(true)
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        loop {
            let n = self.text.read(buf)?;
            if n > 0 || buf.is_empty() || !self.fill()? {
                return Ok(n);
            }
        }
    }
}
