//! Reads the history from `test.jepsen`, the binary store file in which Jepsen saves a test. The
//! file consists of blocks of five kinds. An index gives the offset of each block by its id. Values
//! are encoded in Fressian, a binary format for Clojure data. Sizes in brackets are in bytes:
//!
//! ```text
//! file:   JEPSEN | version [4] | offset of the index [8] | block | block | …
//! block:  length [8] | CRC32 [4] | kind [2] | zeros [14] | data
//!
//! kind        data
//! 1 index     id of the root block [4] | (block id [4] | offset [8])…
//! 2 Fressian  one value
//! 3 map       id of the block with the rest of the map, or 0 if none [4] | one map
//! 4 stream    values, one after the other
//! 5 vector    length [8] | (position of a block's first element [8] | that block's id [4])…
//! ```
//!
//! The root is a map whose `history` names a block: a list of events (version 0), or a vector of
//! streams (version 1). Each block is read twice, first to verify its checksum, so that it never
//! has to be held in memory.
//!
//! Source: jepsen.store.format and jepsen.store.fressian (github.com/jepsen-io/jepsen).

use hashbrown::HashMap;

use super::edn;
use super::format::{Events, Next};
use super::shape::{Found, Shape};
use super::source::{STORE, Stop};
use crate::error::Warnings;
use crate::fressian::{Bad, Bytes, Fressian, List, Parsed, Seekable};
use crate::raw::Members;
use crate::{ReadError, Value};

const FIRST_BLOCK: u64 = 18;
const HEADER: u64 = 28;
const VECTORS_IN_VECTORS: usize = 8;
const MAPS_IN_A_ROW: usize = 64;

/// Reads the events of a store file one at a time.
pub(crate) struct StoreEvents {
    fressian: Fressian,
    size: u64,
    blocks: HashMap<u32, u64>,
    /// The stack of nested vectors that are being read.
    vectors: Vec<Vector>,
    /// The block whose events come next.
    elements: Option<Elements>,
    /// The number of events read. The file has no lines, so errors report this number instead.
    read: u64,
    shape: Shape,
    /// Whether the file has data after its last indexed block.
    pub unindexed: bool,
}

struct Block {
    at: u64,
    kind: u64,
    data: u64,
    end: u64,
}

struct Vector {
    next: u64,
    end: u64,
    /// The declared number of elements, and the number of events before this vector.
    count: u64,
    before: u64,
}

enum Elements {
    Stream,
    Listed(List),
}

const INDEX: u64 = 1;
const FRESSIAN: u64 = 2;
const MAP: u64 = 3;
const STREAM: u64 = 4;
const VECTOR: u64 = 5;

impl Events for StoreEvents {
    fn next(&mut self, _: &mut Warnings) -> Next {
        match self.step() {
            Ok(Some((members, at))) => {
                self.read += 1;
                let members = self.shape.renamed(members, &mut Found::default());
                match edn::event(members, self.read) {
                    Ok(event) => Ok(Some((event, self.read))),
                    Err(ReadError::Malformed { line, what }) => {
                        let what = format!("byte {at}: {what}");
                        Err(Stop::Read(ReadError::malformed(line, what)))
                    }
                    Err(e) => Err(Stop::Read(e)),
                }
            }
            Ok(None) => Ok(None),
            Err(bad) => {
                self.read += 1;
                Err(self.stop(bad))
            }
        }
    }
}

impl StoreEvents {
    pub(crate) fn open(
        file: Box<dyn Seekable>,
        longest: usize,
        shape: Shape,
    ) -> Result<Self, Stop> {
        let mut bytes = Bytes::new(file);
        let size = bytes.size().map_err(Stop::Io)?;
        let mut store = StoreEvents {
            fressian: Fressian::new(bytes, longest),
            size,
            blocks: HashMap::new(),
            vectors: Vec::new(),
            elements: None,
            read: 0,
            shape,
            unindexed: false,
        };
        match store.begin(longest) {
            Ok(()) => Ok(store),
            Err(bad) => Err(store.stop(bad)),
        }
    }

    fn stop(&self, bad: Bad) -> Stop {
        match bad {
            Bad::Io(e) => Stop::Io(e),
            Bad::At(at, what) => {
                let what = format!("byte {at}: {what}");
                Stop::Read(ReadError::malformed(self.read.max(1), what))
            }
        }
    }

    fn begin(&mut self, longest: usize) -> Parsed<()> {
        let size = self.size;
        let bytes = &mut self.fressian.bytes;
        bytes.go(STORE.len() as u64, size.min(FIRST_BLOCK))?;
        let version = bytes.number(4)?;
        if version > 1 {
            let what = format!(
                "version {version} of this format is not supported; only versions 0 and 1 are"
            );
            return Err(Bad::at(6, what));
        }
        let offset = bytes.number(8)?;
        if offset == 0 {
            let what = "no index was written: the test ended before anything was saved";
            return Err(Bad::at(10, what));
        }
        let index = self.block(offset)?;
        let root = self.index(&index, longest)?;
        let history = self.history(root)?;
        self.begin_block(history)
    }

    /// Reads the header of the block at `at`, and verifies its checksum.
    fn block(&mut self, at: u64) -> Parsed<Block> {
        let bytes = &mut self.fressian.bytes;
        let fits = |length: u64| at.checked_add(length).filter(|end| *end <= self.size);
        let (true, Some(data)) = (at >= FIRST_BLOCK, fits(HEADER)) else {
            return Err(Bad::at(
                at,
                "expected a block at this offset, but the file has none",
            ));
        };
        let mut header = [0; HEADER as usize];
        bytes.go(at, data)?;
        bytes.fill(&mut header)?;
        let number =
            |r: std::ops::Range<usize>| header[r].iter().fold(0, |n, b| n << 8 | u64::from(*b));
        let (length, told, kind) = (number(0..8), number(8..12), number(12..14));
        let Some(end) = fits(length).filter(|_| length >= HEADER) else {
            let what = format!(
                "a block of {length} bytes does not fit the file: the file is truncated or \
                     damaged"
            );
            return Err(Bad::at(at, what));
        };
        let mut sum = crc32fast::Hasher::new();
        let mut piece = [0; 16 * 1024];
        bytes.go(data, end)?;
        while bytes.left() > 0 {
            let n = bytes.left().min(piece.len() as u64) as usize;
            bytes.fill(&mut piece[..n])?;
            sum.update(&piece[..n]);
        }
        header[8..12].fill(0);
        sum.update(&header);
        if u64::from(sum.finalize()) != told {
            return Err(Bad::at(
                at,
                "the checksum of this block is wrong: it is damaged",
            ));
        }
        Ok(Block {
            at,
            kind,
            data,
            end,
        })
    }

    fn block_of(&mut self, id: u32, from: u64) -> Parsed<Block> {
        match self.blocks.get(&id) {
            Some(at) => self.block(*at),
            None => Err(Bad::at(from, format!("block {id} is not in the index"))),
        }
    }

    /// Reads the offset of each block from the index, and returns the id of the root.
    fn index(&mut self, block: &Block, longest: usize) -> Parsed<u32> {
        let length = block.end - block.data;
        if block.kind != INDEX || length % 12 != 4 {
            return Err(Bad::at(block.at, "expected the index of the blocks"));
        }
        if length > longest as u64 {
            let what = format!("an index of {length} bytes exceeds the size limit for one value");
            return Err(Bad::at(block.at, what));
        }
        let bytes = &mut self.fressian.bytes;
        bytes.go(block.data, block.end)?;
        let root = bytes.number(4)? as u32;
        let mut last = block.at;
        while bytes.left() > 0 {
            let at = bytes.at();
            let id = bytes.number(4)? as u32;
            let offset = bytes.number(8)?;
            last = last.max(offset);
            if self.blocks.insert(id, offset).is_some() {
                return Err(Bad::at(at, format!("block {id} is in the index twice")));
            }
        }
        // Blocks do not overlap, so the one that begins last also ends last.
        if let Some(data) = last.checked_add(HEADER).filter(|d| *d <= self.size) {
            bytes.go(last, data)?;
            let end = last.saturating_add(bytes.number(8)?);
            self.unindexed = end < self.size;
        }
        Ok(root)
    }

    /// The id of the history's block, or 0 if the test has no history.
    fn history(&mut self, root: u32) -> Parsed<u32> {
        let mut id = root;
        for _ in 0..MAPS_IN_A_ROW {
            if id == 0 {
                return Ok(0);
            }
            let block = self.block_of(id, FIRST_BLOCK)?;
            self.fressian.go(block.data, block.end, true)?;
            id = match block.kind {
                FRESSIAN => 0,
                MAP => self.fressian.bytes.number(4)? as u32,
                _ => return Err(Bad::at(block.at, "the test is not a map")),
            };
            if let Some(found) = self.in_map()? {
                return Ok(found);
            }
        }
        Err(Bad::at(
            FIRST_BLOCK,
            "the test's map is split into too many blocks",
        ))
    }

    /// Looks for the key `history` in the current map. Its value is a block id, or 0 for null.
    fn in_map(&mut self) -> Parsed<Option<u32>> {
        let f = &mut self.fressian;
        let mut list = f.map()?;
        while f.more(&mut list)? {
            let name = f.next()?;
            if !f.more(&mut list)? {
                return Err(Bad::at(f.bytes.at(), "a map has a key with no value"));
            }
            if name.as_str() != Some("history") {
                f.next()?;
                continue;
            }
            let at = f.bytes.at();
            let tag = f.tag_ahead()?;
            return match (tag.as_deref(), f.next()?) {
                (Some("block-ref"), Value::Int(i)) if u32::try_from(i).is_ok() => {
                    Ok(u32::try_from(i).ok())
                }
                (None, Value::Null) => Ok(Some(0)),
                _ => Err(Bad::at(at, "the history is not in a block of its own")),
            };
        }
        Ok(None)
    }

    fn begin_block(&mut self, id: u32) -> Parsed<()> {
        if id == 0 {
            return Ok(());
        }
        let block = self.block_of(id, self.fressian.bytes.at())?;
        self.fressian.go(block.data, block.end, false)?;
        match block.kind {
            STREAM => self.elements = Some(Elements::Stream),
            FRESSIAN => self.elements = self.fressian.list()?.map(Elements::Listed),
            VECTOR if self.vectors.len() < VECTORS_IN_VECTORS => {
                let count = self.fressian.bytes.number(8)?;
                self.vectors.push(Vector {
                    next: block.data + 8,
                    end: block.end,
                    count,
                    before: self.read,
                });
            }
            VECTOR => return Err(Bad::at(block.at, "vectors nested too deeply")),
            kind => {
                let what = format!("a block of kind {kind} has no events");
                return Err(Bad::at(block.at, what));
            }
        }
        Ok(())
    }

    /// Returns the next event's fields and its offset.
    fn step(&mut self) -> Parsed<Option<(Members, u64)>> {
        loop {
            if let Some(elements) = &mut self.elements {
                let f = &mut self.fressian;
                let more = match elements {
                    Elements::Stream => f.bytes.left() > 0,
                    Elements::Listed(list) => f.more(list)?,
                };
                let at = f.bytes.at();
                if more {
                    return match f.next()? {
                        Value::Map(members) => Ok(Some((members, at))),
                        _ => Err(Bad::at(at, "expected a map for each event")),
                    };
                }
                self.elements = None;
                if f.bytes.left() > 0 {
                    return Err(Bad::at(at, "unexpected data after the end of the history"));
                }
            }
            let Some(vector) = self.vectors.last_mut() else {
                return Ok(None);
            };
            let (at, had) = (vector.next, self.read - vector.before);
            if at == vector.end {
                if vector.count != had {
                    let what = format!(
                        "the history declares {} events, but contains {had}",
                        vector.count
                    );
                    return Err(Bad::at(at, what));
                }
                self.vectors.pop();
                continue;
            }
            vector.next += 12;
            let bytes = &mut self.fressian.bytes;
            bytes.go(at, vector.end)?;
            let first = bytes.number(8)?;
            let id = bytes.number(4)? as u32;
            if first != had {
                let what =
                    format!("a chunk begins at event {first}, but {had} events came before it");
                return Err(Bad::at(at, what));
            }
            if id == 0 {
                return Err(Bad::at(at, "0 is not a valid block id"));
            }
            self.begin_block(id)?;
        }
    }
}
