//! Reads `store.jsonl`, the store's own log of its operations in serial order.

use std::fs::File;
use std::hash::BuildHasher;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;
use std::sync::Arc;

use fencepost_history::Value;
use fencepost_history::json::{Fields, ValueParser};

use crate::fold::{F, value_hash};
use crate::read_ahead::read_ahead;

/// The maximum length of a line, in bytes.
const LONGEST_LINE: usize = 64 << 20;

/// One operation as the store saw it, in its serial order.
#[derive(Clone, Debug)]
pub struct StoreOp {
    pub seq: u64,
    pub f: F,
    /// The lock's name, which its register and its set share.
    pub key: Arc<str>,
    pub resource: Option<Arc<str>>,
    pub fence: Option<u64>,
    pub owner: Value,
    /// Written value or added element.
    pub value: Value,
    pub accepted: bool,
    /// The highest fencing token that the store had accepted, including this operation's.
    pub highest: Option<u64>,
}

/// Identifies one change to a key. Written values and added elements are unique.
pub type ChangeId = (F, u64);

/// The locks whose names have the same short hash. The second pass over the log parses only the
/// lines of the groups that a check asks about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LockGroup(u16);

impl LockGroup {
    pub fn of(lock: &str) -> LockGroup {
        LockGroup(foldhash::quality::FixedState::default().hash_one(lock) as u16)
    }
}

/// The fields of one line of the log.
#[derive(Default)]
struct Line {
    seq: Option<u64>,
    f: Option<F>,
    key: Option<Arc<str>>,
    resource: Option<Arc<str>>,
    fence: Option<u64>,
    owner: Value,
    value: Value,
    element: Option<Value>,
    accepted: Option<bool>,
    highest: Option<u64>,
}

impl Fields for Line {
    const EXPECTED: &'static str = "an object, one operation per line";

    #[inline]
    fn set(&mut self, name: &str, value: Value) -> Result<(), &'static str> {
        match (name, value) {
            ("seq", seq) => self.seq = seq.as_u64(),
            ("op", Value::Str(op)) => self.f = Some(F::of(&op).unwrap_or_default()),
            ("key", Value::Str(key)) => self.key = Some(key),
            ("resource", Value::Str(resource)) => self.resource = Some(resource),
            ("fence", fence) => self.fence = fence.as_u64(),
            ("owner", owner) => self.owner = owner,
            ("value", value) => self.value = value,
            ("element", element) => self.element = Some(element),
            ("accepted", accepted) => self.accepted = accepted.as_bool(),
            ("highest", highest) => self.highest = highest.as_u64(),
            _ => {}
        }
        Ok(())
    }

    #[inline]
    fn set_word(&mut self, name: &str, word: &str) -> bool {
        if name == "op" {
            self.f = Some(F::of(word).unwrap_or_default());
        }
        name == "op"
    }
}

impl StoreOp {
    /// Parses one line of the log.
    ///
    /// # Errors
    /// A lower-case phrase that says what is wrong with the line.
    pub fn parse(parser: &mut ValueParser, text: &[u8]) -> Result<StoreOp, String> {
        let mut line = Line::default();
        parser.parse_fields(text, &mut line)?;

        let f = line.f.ok_or("op is missing")?;
        Ok(StoreOp {
            seq: line.seq.ok_or("seq is missing")?,
            f,
            key: line.key.unwrap_or_default(),
            resource: line.resource,
            fence: line.fence,
            owner: line.owner,
            value: line.element.filter(|_| f == F::Add).unwrap_or(line.value),
            accepted: line.accepted.ok_or("accepted is missing")?,
            highest: line.highest,
        })
    }

    /// Identifies the change that this operation made, to match it with the history's operation.
    pub fn change(&self) -> ChangeId {
        (self.f, value_hash(&self.value))
    }
}

/// The result of reading the store's log.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LogEnd {
    /// The number of lines read, which is 0 if there is no log.
    pub lines: u64,
    /// Whether the last line was incomplete and ignored.
    pub torn: bool,
    /// The first malformed line and the reason. The lines after it were not read.
    pub malformed: Option<String>,
}

/// Passes each operation in a run folder's store log to `each`, in the store's order.
///
/// # Errors
/// If the file cannot be read. A missing file counts as an empty log.
pub fn read_store(folder: &Path, each: impl FnMut(&StoreOp)) -> io::Result<LogEnd> {
    read_selected(folder, std::iter::repeat(true), each)
}

/// Like [`read_store`]. `selection` says for each operation in turn whether it is wanted, and the
/// reading ends with it.
pub(crate) fn read_selected(
    folder: &Path,
    selection: impl Iterator<Item = bool> + Send,
    mut each: impl FnMut(&StoreOp),
) -> io::Result<LogEnd> {
    let file = match File::open(folder.join("store.jsonl")) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(LogEnd::default()),
        Err(e) => return Err(e),
    };
    let mut log = Log {
        reader: BufReader::with_capacity(1 << 16, file),
        parser: ValueParser::default(),
        line: Vec::new(),
        selection,
        last_seq: None,
        end: LogEnd::default(),
    };

    let operations = std::iter::from_fn(|| log.next().transpose());
    read_ahead(operations, |operations| {
        for op in operations {
            each(&op?);
        }
        io::Result::Ok(())
    })?;
    Ok(log.end)
}

struct Log<S> {
    reader: BufReader<File>,
    parser: ValueParser,
    line: Vec<u8>,
    selection: S,
    last_seq: Option<u64>,
    end: LogEnd,
}

impl<S: Iterator<Item = bool>> Log<S> {
    /// Reads the next line that is not blank. Returns false at the end of the file, and at a line
    /// that is too long.
    fn read_line(&mut self) -> io::Result<bool> {
        loop {
            self.line.clear();
            let mut limited = (&mut self.reader).take(LONGEST_LINE as u64 + 1);
            if limited.read_until(b'\n', &mut self.line)? == 0 {
                return Ok(false);
            }
            self.end.lines += 1;

            if self.line.len() > LONGEST_LINE {
                self.malformed(&format!("it is longer than {LONGEST_LINE} bytes"));
                return Ok(false);
            }
            if !self.line.trim_ascii().is_empty() {
                return Ok(true);
            }
        }
    }

    fn malformed(&mut self, what: &str) {
        self.end.malformed = Some(format!("store.jsonl, line {}: {what}", self.end.lines));
    }

    /// The next wanted operation, or `None` at the end and at a line that is not valid.
    fn next(&mut self) -> io::Result<Option<StoreOp>> {
        loop {
            match (self.read_line()?, self.selection.next()) {
                (true, Some(true)) => break,
                (true, Some(false)) => {}
                (false, _) | (_, None) => return Ok(None),
            }
        }

        let what = match StoreOp::parse(&mut self.parser, self.line.trim_ascii()) {
            Ok(op) if self.last_seq < Some(op.seq) => {
                self.last_seq = Some(op.seq);
                return Ok(Some(op));
            }
            Ok(op) => format!("seq {} does not increase", op.seq),
            Err(what) => what,
        };
        if self.line.ends_with(b"\n") {
            self.malformed(&what);
        } else {
            self.end.torn = true;
        }
        Ok(None)
    }
}
