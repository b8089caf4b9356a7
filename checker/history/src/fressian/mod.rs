//! Reads Fressian, the binary encoding of Clojure values in Jepsen's store file. Only the subset
//! that Jepsen writes is supported.
//!
//! The result is the same as if [`crate::edn`] had read the printed form. Keywords and symbols
//! become text. Records and other values with a Jepsen tag become their contents. An unknown code
//! or tag is an error that gives its position.
//!
//! Sources: the codes of Fressian (github.com/Datomic/fressian), the tags of data.fressian
//! (github.com/clojure/data.fressian) and of Jepsen (jepsen.store.fressian, jepsen.store.format).

mod bytes;
mod plain;
mod tags;
mod text;

use std::sync::Arc;

pub(crate) use self::bytes::{Bad, Bytes, Parsed, Seekable};
use crate::Value;
use crate::intern::Interner;

/// The maximum nesting of lists and tags. A map is a tagged list, so it uses two levels.
const DEEPEST: u32 = 192;
/// The memory that a value takes, without its text.
const NODE: usize = size_of::<Value>();

/// Decodes a sequence of values. A value may refer to what earlier values put into the caches.
pub(crate) struct Fressian {
    pub bytes: Bytes,
    /// The cached values. An entry is `None` while its value is being decoded.
    cached: Vec<Option<Kept>>,
    structs: Vec<(Arc<str>, u64)>,
    /// The memory limit in bytes, both for one value and for all cached values together.
    longest: usize,
    left: usize,
    room: usize,
    depth: u32,
    /// Values are decoded only to find their end, so an unknown one is skipped.
    skipping: bool,
    interner: Interner,
    names: plain::Names,
}

struct Kept {
    value: Value,
    /// The memory that a copy takes. Copies share their strings.
    weight: usize,
}

/// How the length of a list is encoded.
pub(crate) enum List {
    Of(u64),
    /// The list has an end marker. If the flag is true, the end of the block also ends it.
    Until(bool),
}

impl Fressian {
    pub(crate) fn new(bytes: Bytes, longest: usize) -> Fressian {
        let mut interner = Interner::default();
        Fressian {
            bytes,
            cached: Vec::new(),
            structs: Vec::new(),
            longest,
            left: longest,
            room: longest,
            depth: 0,
            skipping: false,
            names: plain::Names::new(&mut interner),
            interner,
        }
    }

    /// Moves to another range of the file, and clears the caches.
    pub(crate) fn go(&mut self, at: u64, end: u64, skipping: bool) -> Parsed<()> {
        self.cached.clear();
        self.structs.clear();
        (self.left, self.room) = (self.longest, self.longest);
        self.skipping = skipping;
        self.bytes.go(at, end)
    }

    /// Decodes the next value, subject to the memory limit for one value.
    pub(crate) fn next(&mut self) -> Parsed<Value> {
        (self.left, self.depth) = (self.longest, 0);
        self.value()
    }

    /// Reads the start of a list. The caller decodes each item with its own memory limit.
    pub(crate) fn list(&mut self) -> Parsed<Option<List>> {
        (self.left, self.depth) = (self.longest, 0);
        let at = self.bytes.at();
        let mut code = self.bytes.byte()?;
        while is_tag(code) && &*self.tag(code)?.0 == "vec" {
            code = self.bytes.byte()?;
        }
        match self.begun(code)? {
            Some(list) => Ok(Some(list)),
            None if code == NULL => Ok(None),
            None => Err(Bad::at(at, "expected a list")),
        }
    }

    /// Reads the start of a map, which is a list of alternating keys and values.
    pub(crate) fn map(&mut self) -> Parsed<List> {
        let at = self.bytes.at();
        let expected = || Bad::at(at, "expected a map");
        if self.bytes.byte()? != MAP {
            return Err(expected());
        }
        self.list()?.ok_or_else(expected)
    }

    /// Whether the list has another item. Consumes the end marker if it does not.
    pub(crate) fn more(&mut self, list: &mut List) -> Parsed<bool> {
        match list {
            List::Of(0) => return Ok(false),
            List::Of(n) => *n -= 1,
            List::Until(open) => match self.bytes.peek()? {
                Some(END) => {
                    self.bytes.byte()?;
                    return Ok(false);
                }
                None if *open => return Ok(false),
                _ => {}
            },
        }
        Ok(true)
    }

    /// If a tag comes next, consumes it and returns its name.
    pub(crate) fn tag_ahead(&mut self) -> Parsed<Option<Arc<str>>> {
        Ok(match self.bytes.peek()? {
            Some(code) if is_tag(code) => {
                self.bytes.byte()?;
                Some(self.tag(code)?.0)
            }
            _ => None,
        })
    }

    fn value(&mut self) -> Parsed<Value> {
        let at = self.bytes.at();
        if self.depth == DEEPEST {
            return Err(Bad::at(at, "nested too deeply"));
        }
        self.depth += 1;
        self.charge(NODE)?;
        let code = self.bytes.byte()?;
        let value = self.of(code, at)?;
        self.depth -= 1;
        Ok(value)
    }

    fn of(&mut self, code: u8, at: u64) -> Parsed<Value> {
        Ok(match code {
            0x00..=0x3F => Value::Int(code.into()),
            0x40..=0x7F | 0xF8 | 0xFF => Value::Int(self.whole(code)?.into()),
            0x80..=0x9F => self.kept(at, (code - 0x80).into())?,
            GET_CACHED => {
                let n = self.count()?;
                self.kept(at, n)?
            }
            PUT_CACHED => self.keep()?,
            code if is_tag(code) => {
                let (tag, fields) = self.tag(code)?;
                self.tagged(&tag, Some(fields), at)?
            }
            0xDA..=0xE3 => {
                let text = self.text(code)?;
                Value::Str(self.interner.get(&text))
            }
            0xD0..=0xD9 => Value::Str(plain::hex(&self.octets(code)?).into()),
            TRUE => Value::Bool(true),
            FALSE => Value::Bool(false),
            NULL => Value::Null,
            0xF9 => plain::single(f32::from_bits(self.bytes.number(4)? as u32)),
            0xFA => plain::float(f64::from_bits(self.bytes.number(8)?)),
            0xFB => Value::Float(0.0),
            0xFC => Value::Float(1.0),
            _ => match (plain::of_code(code), self.begun(code)?) {
                (Some(tag), _) => self.tagged(tag, None, at)?,
                (None, Some(list)) => Value::List(self.items(list)?),
                (None, None) => {
                    let what = format!("unknown code 0x{code:02x}");
                    return Err(Bad::at(at, what));
                }
            },
        })
    }

    fn charge(&mut self, bytes: usize) -> Parsed<()> {
        match self.left.checked_sub(bytes) {
            Some(left) => self.left = left,
            None => {
                let what = format!("a value takes more than {} bytes", self.longest);
                return Err(Bad::at(self.bytes.at(), what));
            }
        }
        Ok(())
    }

    fn begun(&mut self, code: u8) -> Parsed<Option<List>> {
        Ok(Some(match code {
            0xE4..=0xEB => List::Of((code - 0xE4).into()),
            0xEC => List::Of(self.count()?),
            0xED => List::Until(false),
            0xEE => List::Until(true),
            _ => return Ok(None),
        }))
    }

    fn items(&mut self, mut list: List) -> Parsed<Vec<Value>> {
        let mut items = Vec::new();
        if let List::Of(n) = list {
            // The count may be corrupt, so limit the allocation by the bytes that are left.
            items.reserve(n.min(self.bytes.left()).min(64) as usize);
        }
        while self.more(&mut list)? {
            items.push(self.value()?);
        }
        Ok(items)
    }

    /// Decodes the integer whose first byte is `code`.
    fn whole(&mut self, code: u8) -> Parsed<i64> {
        let (zero, n) = match code {
            0xFF => return Ok(-1),
            0xF8 => return Ok(self.bytes.number(8)? as i64),
            0x00..=0x3F => return Ok(code.into()),
            0x40..=0x5F => (0x50, 1),
            0x60..=0x6F => (0x68, 2),
            0x70..=0x73 => (0x72, 3),
            0x74..=0x77 => (0x76, 4),
            0x78..=0x7B => (0x7A, 5),
            _ => (0x7E, 6),
        };
        let high = i64::from(code) - zero;
        Ok((high << (8 * n)) | self.bytes.number(n)? as i64)
    }

    fn int(&mut self) -> Parsed<i128> {
        let at = self.bytes.at();
        match self.value()? {
            Value::Int(i) => Ok(i),
            _ => Err(Bad::at(at, "expected a whole number")),
        }
    }

    fn count(&mut self) -> Parsed<u64> {
        let at = self.bytes.at();
        u64::try_from(self.int()?).map_err(|_| Bad::at(at, "a count is negative"))
    }

    /// Appends the next `n` bytes to `into`.
    fn run(&mut self, n: u64, into: &mut Vec<u8>) -> Parsed<()> {
        let at = self.bytes.at();
        if n > self.bytes.left() {
            return Err(Bad::at(at, "a string is longer than its block"));
        }
        let n = n as usize;
        self.charge(n)?;
        let from = into.len();
        into.resize(from + n, 0);
        self.bytes.fill(&mut into[from..])
    }

    fn text(&mut self, code: u8) -> Parsed<String> {
        let at = self.bytes.at();
        let mut all = Vec::new();
        let mut code = code;
        loop {
            let n = match code {
                0xDA..=0xE1 => (code - 0xDA).into(),
                0xE2 | 0xE3 => self.count()?,
                _ => return Err(Bad::at(at, "a chunked string has no final chunk")),
            };
            self.run(n, &mut all)?;
            if code != 0xE2 {
                break;
            }
            code = self.bytes.byte()?;
        }
        text::decoded(all).ok_or_else(|| Bad::at(at, "a string is not UTF-8"))
    }

    fn octets(&mut self, code: u8) -> Parsed<Vec<u8>> {
        let at = self.bytes.at();
        let mut all = Vec::new();
        let mut code = code;
        let mut pieces = false;
        loop {
            let n = match code {
                0xD0..=0xD7 if !pieces => (code - 0xD0).into(),
                0xD8 | 0xD9 => self.count()?,
                _ => return Err(Bad::at(at, "a chunked byte array has no final chunk")),
            };
            self.run(n, &mut all)?;
            if code != 0xD8 {
                return Ok(all);
            }
            pieces = true;
            code = self.bytes.byte()?;
        }
    }

    fn keep(&mut self) -> Parsed<Value> {
        let at = self.bytes.at();
        let place = self.cached.len();
        self.cached.push(None);
        let before = self.left;
        let value = self.value()?;
        let took = before - self.left + size_of::<Kept>();
        self.room = self.room.checked_sub(took).ok_or_else(|| {
            Bad::at(
                at,
                format!("shared values take more than {} bytes", self.longest),
            )
        })?;
        self.cached[place] = Some(Kept {
            weight: weight(&value),
            value: value.clone(),
        });
        Ok(value)
    }

    fn kept(&mut self, at: u64, n: u64) -> Parsed<Value> {
        let slot = usize::try_from(n).ok().and_then(|n| self.cached.get(n));
        let Some(Some(kept)) = slot else {
            return Err(Bad::at(at, format!("no shared value has number {n}")));
        };
        let (value, weight) = (kept.value.clone(), kept.weight);
        self.charge(weight)?;
        Ok(value)
    }

    fn tag(&mut self, code: u8) -> Parsed<(Arc<str>, u64)> {
        let at = self.bytes.at();
        let n = match code {
            STRUCTTYPE => {
                let Value::Str(tag) = self.value()? else {
                    return Err(Bad::at(at, "a tag is not a string"));
                };
                let known = (tag, self.count()?);
                let took = size_of_val(&known) + known.0.len();
                self.room = self.room.checked_sub(took).ok_or_else(|| {
                    Bad::at(at, format!("tags take more than {} bytes", self.longest))
                })?;
                self.structs.push(known.clone());
                return Ok(known);
            }
            STRUCT => self.count()?,
            _ => (code - 0xA0).into(),
        };
        let slot = usize::try_from(n).ok().and_then(|n| self.structs.get(n));
        slot.cloned()
            .ok_or_else(|| Bad::at(at, format!("no tag has number {n}")))
    }
}

const MAP: u8 = 0xC0;
const GET_CACHED: u8 = 0xCC;
const PUT_CACHED: u8 = 0xCD;
const STRUCTTYPE: u8 = 0xEF;
const STRUCT: u8 = 0xF0;
const TRUE: u8 = 0xF5;
const FALSE: u8 = 0xF6;
const NULL: u8 = 0xF7;
const END: u8 = 0xFD;

fn is_tag(code: u8) -> bool {
    matches!(code, STRUCTTYPE | STRUCT | 0xA0..=0xAF)
}

/// The memory that a copy of the value takes.
fn weight(v: &Value) -> usize {
    let inner: usize = match v {
        Value::List(items) | Value::Set(items) => items.iter().map(weight).sum(),
        Value::Map(m) => m.iter().map(|(_, v)| NODE + weight(v)).sum(),
        _ => 0,
    };
    NODE + inner
}
