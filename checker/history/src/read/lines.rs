//! Splits a byte stream into lines, reusing one buffer.

use std::io::{self, Read};

use super::source::{Source, damage};

const CHUNK: usize = 256 * 1024;

pub(crate) struct Lines {
    source: Source,
    buf: Vec<u8>,
    /// Unread bytes are `buf[start..end]`.
    start: usize,
    end: usize,
    done: bool,
    /// The maximum length of a line, in bytes.
    longest: usize,
    pub number: u64,
}

pub(crate) struct Line<'a> {
    pub bytes: &'a [u8],
    /// False for a last line that has no newline, and so may be truncated.
    pub terminated: bool,
}

impl Lines {
    pub(crate) fn new(source: Source, longest: usize) -> Self {
        Lines {
            source,
            buf: vec![0; CHUNK],
            start: 0,
            end: 0,
            done: false,
            longest,
            number: 0,
        }
    }

    /// Returns the next line without its newline, and increments `number`.
    pub(crate) fn next(&mut self) -> io::Result<Option<Line<'_>>> {
        let mut searched = self.start;
        loop {
            if let Some(n) = memchr::memchr(b'\n', &self.buf[searched..self.end]) {
                let (from, to) = (self.start, searched + n);
                self.start = to + 1;
                self.number += 1;
                return Ok(Some(Line {
                    bytes: &self.buf[from..to],
                    terminated: true,
                }));
            }
            if self.done {
                if self.start == self.end {
                    return Ok(None);
                }
                let (from, to) = (self.start, self.end);
                self.start = self.end;
                self.number += 1;
                return Ok(Some(Line {
                    bytes: &self.buf[from..to],
                    terminated: false,
                }));
            }
            let kept = self.end - self.start;
            self.fill()?;
            searched = self.start + kept;
        }
    }

    /// Reports any damage in the rest of a compressed stream.
    pub(crate) fn damage(&mut self) -> Option<String> {
        damage(&mut self.source)
    }

    fn fill(&mut self) -> io::Result<()> {
        self.buf.copy_within(self.start..self.end, 0);
        self.end -= self.start;
        self.start = 0;
        if self.end == self.buf.len() {
            if self.buf.len() >= self.longest.max(CHUNK) {
                let what = format!("it is longer than {} bytes", self.buf.len());
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            }
            let larger = (self.buf.len() * 2).min(self.longest.max(CHUNK));
            self.buf.resize(larger, 0);
        }
        match self.source.read(&mut self.buf[self.end..]) {
            Ok(0) => self.done = true,
            Ok(n) => self.end += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn split(text: Vec<u8>) -> Vec<(Vec<u8>, bool)> {
        let mut lines = Lines::new(Box::new(io::Cursor::new(text)), 64 << 20);
        let mut out = Vec::new();
        while let Some(l) = lines.next().unwrap() {
            out.push((l.bytes.to_vec(), l.terminated));
        }
        out
    }

    #[test]
    fn splits_across_chunks() {
        let long = vec![b'x'; CHUNK * 3 + 7];
        let text = [b"a\n\n".as_slice(), &long, b"\nend"].concat();
        assert_eq!(
            split(text),
            vec![
                (b"a".to_vec(), true),
                (vec![], true),
                (long, true),
                (b"end".to_vec(), false)
            ]
        );
        assert!(split(vec![]).is_empty());
    }
}
