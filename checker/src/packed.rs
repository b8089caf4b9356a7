//! A list for the records that must be kept for every operation or grant of a history. It encodes
//! and compresses them in blocks, so a record takes a few dozen bytes.

use std::cell::RefCell;

use serde::Serialize;
use serde::de::DeserializeOwned;
use zstd::bulk::{Compressor, decompress};

/// The size from which a block is compressed, in bytes. Reading one record decodes its whole block.
const BLOCK: usize = 16 << 10;
const LEVEL: i32 = 1;

const SYMMETRIC: &str = "invariant: a record decodes as it was encoded";

pub struct Packed<T> {
    blocks: Vec<Block>,
    /// The encoded records that follow the last block.
    tail: Vec<u8>,
    len: usize,
    compressor: Option<Compressor<'static>>,
    /// The position of the first record of the block that was read last, and its records.
    decoded: RefCell<(usize, Vec<T>)>,
}

struct Block {
    /// The position after its last record.
    end: usize,
    size: usize,
    compressed: Box<[u8]>,
}

impl<T> Default for Packed<T> {
    fn default() -> Self {
        Packed {
            blocks: Vec::new(),
            tail: Vec::new(),
            len: 0,
            compressor: None,
            decoded: RefCell::default(),
        }
    }
}

impl<T: Clone + Serialize + DeserializeOwned> Packed<T> {
    /// Appends a record, and returns its position.
    pub fn push(&mut self, record: &T) -> usize {
        let encoded = postcard::to_extend(record, std::mem::take(&mut self.tail));
        self.tail = encoded.expect(SYMMETRIC);
        self.len += 1;

        if self.tail.len() >= BLOCK {
            let compressor = (self.compressor)
                .get_or_insert_with(|| Compressor::new(LEVEL).expect("invariant: a valid level"));
            let compressed = compressor.compress(&self.tail).expect(SYMMETRIC);
            self.blocks.push(Block {
                end: self.len,
                size: self.tail.len(),
                compressed: compressed.as_slice().into(),
            });
            self.tail.clear();
        }
        self.len - 1
    }

    pub fn get(&self, position: usize) -> Option<T> {
        let (start, records) = &mut *self.decoded.borrow_mut();
        if !(*start..*start + records.len()).contains(&position) {
            let block = self.blocks.partition_point(|block| block.end <= position);
            *start = block.checked_sub(1).map_or(0, |last| self.blocks[last].end);
            *records = self.decode(block);
        }
        records.get(position - *start).cloned()
    }

    pub fn iter(&self) -> impl Iterator<Item = T> {
        (0..=self.blocks.len()).flat_map(|block| self.decode(block))
    }

    /// The records of a block. The tail counts as the last one.
    fn decode(&self, block: usize) -> Vec<T> {
        let block = self.blocks.get(block);
        let bytes = block.map(|block| decompress(&block.compressed, block.size).expect(SYMMETRIC));
        let mut rest = bytes.as_deref().unwrap_or(&self.tail);

        let mut records = Vec::new();
        while !rest.is_empty() {
            let record;
            (record, rest) = postcard::take_from_bytes(rest).expect(SYMMETRIC);
            records.push(record);
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_every_record() {
        let record = |n: usize| (n, "x".repeat(n % 50));
        let mut packed = Packed::default();

        for n in 0..2_000 {
            assert_eq!(packed.push(&record(n)), n);
            assert_eq!(packed.get(n / 2), Some(record(n / 2)));
        }

        assert!(packed.blocks.len() > 2);
        assert!(packed.iter().eq((0..2_000).map(record)));
        assert_eq!(packed.get(2_000), None);
    }
}
