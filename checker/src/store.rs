//! Reads `store.jsonl`, the store's own log of its operations in serial order.

use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::sync::Arc;

use fencepost_history::Value;
use fencepost_history::json::ValueParser;

use crate::fold::{F, value_hash};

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

impl StoreOp {
    /// Builds an operation from a parsed line.
    ///
    /// # Errors
    /// A lower-case phrase that names the missing field.
    pub fn from_value(v: &Value) -> Result<StoreOp, &'static str> {
        let word = |n: &str| v.get(n).and_then(Value::as_str);
        let f = word("op").ok_or("op is missing")?;
        let f = F::of(f).unwrap_or_default();
        let member = if f == F::Add { "element" } else { "value" };
        Ok(StoreOp {
            seq: v
                .get("seq")
                .and_then(Value::as_u64)
                .ok_or("seq is missing")?,
            f,
            key: word("key").unwrap_or_default().into(),
            resource: word("resource").map(Arc::from),
            fence: v.get("fence").and_then(Value::as_u64),
            owner: v.get("owner").cloned().unwrap_or_default(),
            value: v
                .get(member)
                .or_else(|| v.get("value"))
                .cloned()
                .unwrap_or_default(),
            accepted: v
                .get("accepted")
                .and_then(Value::as_bool)
                .ok_or("accepted is missing")?,
            highest: v.get("highest").and_then(Value::as_u64),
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
pub fn read_store(folder: &Path, mut each: impl FnMut(&StoreOp)) -> io::Result<LogEnd> {
    let mut end = LogEnd::default();
    let file = match File::open(folder.join("store.jsonl")) {
        Ok(file) => file,
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(end),
        Err(e) => return Err(e),
    };
    let mut reader = BufReader::with_capacity(1 << 16, file);
    let mut parser = ValueParser::default();
    let mut line = Vec::new();
    let mut last_seq = None;
    loop {
        line.clear();
        if reader.read_until(b'\n', &mut line)? == 0 {
            return Ok(end);
        }
        let terminated = line.last() == Some(&b'\n');
        end.lines += 1;
        if line.trim_ascii().is_empty() {
            continue;
        }
        let op = parse(&mut parser, &line, last_seq);
        match op {
            Ok(op) => {
                last_seq = Some(op.seq);
                each(&op);
            }
            Err(_) if !terminated => {
                end.torn = true;
                return Ok(end);
            }
            Err(what) => {
                end.malformed = Some(format!("store.jsonl, line {}: {what}", end.lines));
                return Ok(end);
            }
        }
    }
}

fn parse(parser: &mut ValueParser, line: &[u8], last: Option<u64>) -> Result<StoreOp, String> {
    let text = std::str::from_utf8(line).map_err(|_| "not UTF-8".to_owned())?;
    let op = StoreOp::from_value(&parser.parse(text.trim())?)?;
    if last.is_some_and(|l| op.seq <= l) {
        return Err(format!("seq {} does not increase", op.seq));
    }
    Ok(op)
}
