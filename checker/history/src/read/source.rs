//! Opens a file, and detects its compression and encoding from its first bytes.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read, Seek};
use std::path::Path;

use super::utf16::Utf16;
use crate::ReadError;
use crate::fressian::Seekable;

/// This many bytes identify a compression format, even after the skippable frame that pzstd writes.
const LONGEST_MAGIC: usize = 16;
/// The size of the header with which a tar archive begins.
const TAR_HEADER: usize = 512;
/// At least this many bytes of a text are examined to see how its lines end.
const USUAL_LINES: usize = 4096;
/// The byte order mark, in UTF-8.
pub(super) const MARK: &[u8] = &[0xef, 0xbb, 0xbf];
/// The magic number of Jepsen's store file.
pub(super) const STORE: &[u8] = b"JEPSEN";

pub(crate) type Source = Box<dyn Read + Send>;

/// An error that ends the reading.
pub(super) enum Stop {
    Io(io::Error),
    Read(ReadError),
}

impl Stop {
    /// Classifies an I/O error at this line. Invalid data means that the file is malformed.
    pub(crate) fn of(e: io::Error, line: u64) -> Stop {
        match e.kind() {
            io::ErrorKind::InvalidData => Stop::Read(ReadError::malformed(line, e.to_string())),
            _ => Stop::Io(e),
        }
    }

    pub(crate) fn at(self, path: &str) -> ReadError {
        match self {
            Stop::Read(e) => e,
            Stop::Io(source) => ReadError::Io {
                path: path.to_owned(),
                source,
            },
        }
    }
}

/// An opened file: either a text stream or a binary store.
pub(crate) enum Opened {
    Text(Source),
    /// Jepsen's store file, from its start.
    Store(Box<dyn Seekable>),
}

/// Opens a file. `longest` limits the size of a store file that must be decompressed in memory.
pub(crate) fn open(path: &Path, longest: usize) -> io::Result<Opened> {
    of_file(File::open(path)?, longest)
}

pub(crate) fn of_file(mut file: File, longest: usize) -> io::Result<Opened> {
    if file.metadata()?.is_dir() {
        return Err(io::Error::other("it is a folder, not a history file"));
    }
    let mut head = Vec::new();
    (&mut file)
        .take(STORE.len() as u64)
        .read_to_end(&mut head)?;
    // A pipe has no position, and an open file may not be at its start.
    let from_start = file.stream_position().ok() == Some(head.len() as u64);
    if head == STORE && from_start {
        return Ok(Opened::Store(Box::new(file)));
    }
    streamed(Box::new(Cursor::new(head).chain(file)), longest)
}

pub(crate) fn of_bytes(bytes: Vec<u8>, longest: usize) -> io::Result<Opened> {
    if bytes.starts_with(STORE) {
        return Ok(Opened::Store(Box::new(Cursor::new(bytes))));
    }
    streamed(Box::new(Cursor::new(bytes)), longest)
}

/// Opens a stream. A store file needs random access, so it is loaded into memory if it is
/// compressed or comes from a pipe.
fn streamed(source: Source, longest: usize) -> io::Result<Opened> {
    let (head, source) = peek(decompressed(source)?, TAR_HEADER)?;
    // A text can have the letters of the magic number, but not the padding around them.
    if infer::archive::is_tar(&head) && head.contains(&0) {
        let what = "it is a tar archive: unpack it, and check the files in it";
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    if !head.starts_with(STORE) {
        return Ok(Opened::Text(source));
    }
    let mut all = Vec::new();
    source.take(longest as u64 + 1).read_to_end(&mut all)?;
    if all.len() > longest {
        let what = format!(
            "it has more than {longest} bytes when decompressed: decompress it into a file and \
             read that"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    Ok(Opened::Store(Box::new(Cursor::new(all))))
}

fn decompressed(source: Source) -> io::Result<Source> {
    let (head, source) = peek(source, LONGEST_MAGIC)?;
    match infer::get(&head).map(|format| format.extension()) {
        Some("gz") => {
            let inner = flate2::read::MultiGzDecoder::new(source);
            Ok(Box::new(Unpacked::new("gzip", inner)))
        }
        Some("zst") => {
            let inner = zstd::stream::read::Decoder::new(source)?;
            Ok(Box::new(Unpacked::new("zstd", inner)))
        }
        Some(name @ ("xz" | "bz2" | "zip" | "7z" | "lz4")) => {
            let what = format!(
                "it is compressed with {name}: decompress it first (only gzip and zstd are read \
                 directly)"
            );
            Err(io::Error::new(io::ErrorKind::InvalidData, what))
        }
        _ => Ok(source),
    }
}

/// Wraps a decompressor, so that an error reports how many bytes preceded the damage.
struct Unpacked<R> {
    name: &'static str,
    inner: R,
    bytes: u64,
}

impl<R> Unpacked<R> {
    fn new(name: &'static str, inner: R) -> Self {
        Unpacked {
            name,
            inner,
            bytes: 0,
        }
    }
}

impl<R: Read> Read for Unpacked<R> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        use io::ErrorKind::{Interrupted, InvalidData, UnexpectedEof};
        match self.inner.read(buf) {
            Ok(n) => {
                self.bytes += n as u64;
                Ok(n)
            }
            Err(e) if e.kind() == Interrupted => Err(e),
            Err(e) => {
                let (name, bytes) = (self.name, self.bytes);
                let what = match e.kind() {
                    UnexpectedEof => {
                        format!("the {name} stream is truncated after {bytes} bytes of text")
                    }
                    _ => format!("the {name} stream is damaged after {bytes} bytes of text: {e}"),
                };
                Err(io::Error::new(InvalidData, what))
            }
        }
    }
}

/// The text as UTF-8 without a byte order mark, and at least its first `n` bytes. If its lines end
/// in a carriage return alone, that becomes a newline.
pub(crate) fn text(source: Source, n: usize) -> io::Result<(Vec<u8>, Source)> {
    let n = n.max(USUAL_LINES);
    let (head, source) = peek(utf8(source)?, n)?;

    let lines = head.trim_ascii_end();
    if lines.contains(&b'\r') && !lines.contains(&b'\n') {
        return peek(Box::new(ReturnsAsNewlines(source)), n);
    }
    Ok((head, source))
}

struct ReturnsAsNewlines(Source);

impl Read for ReturnsAsNewlines {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buf)?;
        for byte in buf[..length].iter_mut().filter(|byte| **byte == b'\r') {
            *byte = b'\n';
        }
        Ok(length)
    }
}

fn utf8(source: Source) -> io::Result<Source> {
    let (head, mut source) = peek(source, 5)?;
    if head.starts_with(MARK) {
        source.read_exact(&mut [0; MARK.len()])?;
    }
    let big_endian = match head[..] {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            let what = "it is UTF-32; save it as UTF-8";
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        [0, 0, ..] => return utf8(after_zeros(source)?),
        // Without a mark, each ASCII character has a zero byte next to it.
        [0xfe, 0xff, ..] | [0, _, 0, _, _] => true,
        [0xff, 0xfe, ..] | [_, 0, _, 0, _] => false,
        _ => return Ok(source),
    };
    Ok(Box::new(Utf16::new(source, big_endian)))
}

/// Skips the zeros at the start of a log that was truncated while its writer kept its position.
fn after_zeros(source: Source) -> io::Result<Source> {
    let mut source = BufReader::new(source);
    while let zeros @ 1.. = source.fill_buf()?.iter().take_while(|b| **b == 0).count() {
        source.consume(zeros);
    }
    Ok(Box::new(source))
}

/// Returns the first `n` bytes, or fewer if the input is shorter, and a source that still starts
/// with them.
pub(crate) fn peek(mut source: Source, n: usize) -> io::Result<(Vec<u8>, Source)> {
    let mut head = Vec::with_capacity(n);
    let rest: Source = match (&mut source).take(n as u64).read_to_end(&mut head) {
        Ok(_) => source,
        // The intact start of a damaged stream is still worth reading.
        Err(e) if e.kind() == io::ErrorKind::InvalidData && !head.is_empty() => {
            Box::new(Broken(e.to_string()))
        }
        Err(e) => return Err(e),
    };
    Ok((head.clone(), Box::new(Cursor::new(head).chain(rest))))
}

/// A reader that repeats the error which ended a damaged stream.
struct Broken(String);

impl Read for Broken {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::new(io::ErrorKind::InvalidData, self.0.clone()))
    }
}

/// Reads on, and reports any damage in the rest of a stream. A damaged stream may decompress to
/// plausible text until the checksum at its end.
pub(super) fn damage(source: &mut Source) -> Option<String> {
    const FAR: u64 = 256 << 20;
    let read = io::copy(&mut source.take(FAR), &mut io::sink());
    read.err()
        .filter(|e| e.kind() == io::ErrorKind::InvalidData)
        .map(|e| e.to_string())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Syntax {
    Jsonl,
    Edn,
    Text,
}

/// Detects the syntax of an uncompressed text from its first bytes.
pub(crate) fn syntax_of(head: &[u8]) -> Syntax {
    let mut rest = head.trim_ascii_start();
    while rest.starts_with(b";") {
        let end = rest.iter().position(|b| *b == b'\n').unwrap_or(rest.len());
        rest = rest[end..].trim_ascii_start();
    }
    match rest.first() {
        None => Syntax::Jsonl,
        Some(b'[' | b'(' | b'#' | b'^') => Syntax::Edn,
        Some(b'{') => {
            let inside = rest[1..].trim_ascii_start();
            let blank = &rest[1..rest.len() - inside.len()];
            let lines = || memchr::memchr2(b'\r', b'\n', rest).map(|at| &rest[at..]);
            let returns =
                || lines().is_some_and(|l| l[0] == b'\r' && l.get(1).is_some_and(|b| *b != b'\n'));
            // The EDN parser also handles JSON that is not one object per line: pretty-printed
            // objects, and lines that end in a bare carriage return.
            match blank.contains(&b'\n') || returns() {
                true => Syntax::Edn,
                false => of_map(inside),
            }
        }
        Some(_) => Syntax::Text,
    }
}

/// `{:type` and `{"type" :ok` are EDN, `{"type":` and `{}` JSON.
fn of_map(inside: &[u8]) -> Syntax {
    match inside.first() {
        Some(b':') => Syntax::Edn,
        Some(b'"') => {
            let Some(end) = inside[1..].iter().position(|b| *b == b'"') else {
                return Syntax::Jsonl;
            };
            let after = &inside[end + 2..];
            let next = after.trim_ascii_start();
            let colon = next.first() == Some(&b':');
            let keyword = next.get(1).is_some_and(u8::is_ascii_alphabetic);
            if next.is_empty() || (colon && (after.first() == Some(&b':') || !keyword)) {
                Syntax::Jsonl
            } else {
                Syntax::Edn
            }
        }
        _ => Syntax::Jsonl,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zstd_may_begin_with_a_skippable_frame() {
        let mut bytes = b"\x50\x2a\x4d\x18\x04\0\0\0size".to_vec();
        bytes.extend(zstd::encode_all(&b"text"[..], 0).expect("compresses"));

        let source = decompressed(Box::new(Cursor::new(bytes))).expect("opens");

        assert_eq!(io::read_to_string(source).expect("reads"), "text");
    }

    #[test]
    fn other_compression_is_refused_by_name() {
        for (head, name) in [
            (&b"BZh1"[..], "bz2"),
            (b"\xfd7zXZ\0", "xz"),
            (b"7z\xbc\xaf\x27\x1c", "7z"),
            (b"\x04\x22\x4d\x18", "lz4"),
        ] {
            let error = decompressed(Box::new(head)).err().expect("is refused");
            assert!(error.to_string().contains(name), "{error}");
        }
    }

    #[test]
    fn formats_by_their_first_bytes() {
        for (text, want) in [
            ("", Syntax::Jsonl),
            ("{\"index\":1", Syntax::Jsonl),
            ("{ \"index\" : 1", Syntax::Jsonl),
            ("{\"ind", Syntax::Jsonl),
            ("{\n  \"index\": 1", Syntax::Edn),
            ("{\"index\":null", Syntax::Jsonl),
            ("{:type :ok", Syntax::Edn),
            ("{\"type\" :ok", Syntax::Edn),
            ("{\"type\" \"ok\"", Syntax::Edn),
            ("; said\n[{:type", Syntax::Edn),
            ("(", Syntax::Edn),
            ("#jepsen.history.Op{", Syntax::Edn),
            ("^{:x 1} [", Syntax::Edn),
            ("{\"index\":1}\r{", Syntax::Edn),
            ("{\"index\":1}\r\n{", Syntax::Jsonl),
            ("[{\"index\":1", Syntax::Edn),
            ("INFO  jepsen.util", Syntax::Text),
            ("0\t:invoke", Syntax::Text),
        ] {
            assert_eq!(syntax_of(text.as_bytes()), want, "{text}");
        }
    }
}
