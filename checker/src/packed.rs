//! A list for the records that must be kept for every operation or grant of a history. It encodes
//! and compresses them in blocks, so a record takes a few dozen bytes. A second thread does the
//! compression, because the thread that checks is the busiest one.

use std::cell::RefCell;
use std::marker::PhantomData;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};

use serde::Serialize;
use serde::de::DeserializeOwned;
use zstd::bulk::{Compressor, Decompressor};

/// The size from which a block is compressed, in bytes. Reading one record decompresses its whole
/// block, but a larger block compresses better.
const BLOCK_FOR_LOOKUPS: usize = 8 << 10;
const BLOCK_FOR_ITERATION: usize = 64 << 10;
/// The fastest level that does more than remove repetitions.
const LEVEL: i32 = 1;

/// The most blocks that may wait for their compression.
const WAITING: usize = 64;

const SYMMETRIC: &str = "invariant: a record decodes as it was encoded";

pub struct Packed<T> {
    block_size: usize,
    blocks: Vec<Block>,
    /// The records that follow the last block. Each begins with its length, so that it can be
    /// skipped.
    tail: Vec<u8>,
    len: usize,
    compressor: Option<SyncSender<(Vec<u8>, Compressed)>>,
    last_read: RefCell<Option<Unpacked>>,
    records: PhantomData<T>,
}

struct Block {
    /// The position after its last record.
    end: usize,
    size: usize,
    compressed: Compressed,
}

type Compressed = Arc<OnceLock<Box<[u8]>>>;

/// The decompressed bytes of one block.
#[derive(Default)]
struct Unpacked {
    decompressor: Decompressor<'static>,
    block: Option<usize>,
    bytes: Vec<u8>,
}

impl<T> Default for Packed<T> {
    fn default() -> Self {
        Packed {
            block_size: BLOCK_FOR_LOOKUPS,
            blocks: Vec::new(),
            tail: Vec::new(),
            len: 0,
            compressor: None,
            last_read: RefCell::default(),
            records: PhantomData,
        }
    }
}

impl<T: Serialize + DeserializeOwned> Packed<T> {
    /// A list that takes less memory than the default one, but in which [`Packed::get`] is slow.
    pub fn for_iteration() -> Self {
        Packed {
            block_size: BLOCK_FOR_ITERATION,
            ..Packed::default()
        }
    }

    /// Appends a record, and returns its position.
    pub fn push(&mut self, record: &T) -> usize {
        let start = self.tail.len();
        self.tail.extend(0u32.to_le_bytes());
        postcard::to_extend(record, &mut self.tail).expect(SYMMETRIC);
        let (length, record) = self.tail[start..].split_at_mut(size_of::<u32>());
        length.copy_from_slice(&(record.len() as u32).to_le_bytes());
        self.len += 1;

        if self.tail.len() >= self.block_size {
            self.compress_tail();
        }
        self.len - 1
    }

    fn compress_tail(&mut self) {
        let compressed = Compressed::default();
        self.blocks.push(Block {
            end: self.len,
            size: self.tail.len(),
            compressed: compressed.clone(),
        });

        let empty = Vec::with_capacity(self.tail.capacity());
        let bytes = std::mem::replace(&mut self.tail, empty);
        let compressor = self.compressor.get_or_insert_with(start_compressor);
        let sent = compressor.send((bytes, compressed));
        sent.expect("invariant: the thread runs as long as its list exists");
    }

    pub fn get(&self, position: usize) -> Option<T> {
        let block = self.blocks.partition_point(|block| block.end <= position);
        let start = block.checked_sub(1).map_or(0, |last| self.blocks[last].end);
        self.read(block, |bytes| {
            encoded_records(bytes).nth(position - start).map(decode)
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = T> {
        let decode_all = |bytes: &[u8]| Vec::from_iter(encoded_records(bytes).map(decode));
        (0..=self.blocks.len()).flat_map(move |block| self.read(block, decode_all))
    }

    /// Gives `read` the bytes of a block. The tail counts as the last one.
    fn read<R>(&self, number: usize, read: impl FnOnce(&[u8]) -> R) -> R {
        let Some(block) = self.blocks.get(number) else {
            return read(&self.tail);
        };

        let mut last_read = self.last_read.borrow_mut();
        let unpacked = last_read.get_or_insert_default();
        if unpacked.block != Some(number) {
            let bytes = (unpacked.decompressor).decompress(block.compressed.wait(), block.size);
            (unpacked.block, unpacked.bytes) = (Some(number), bytes.expect(SYMMETRIC));
        }
        read(&unpacked.bytes)
    }
}

/// Starts a thread that compresses blocks until the sender is dropped.
fn start_compressor() -> SyncSender<(Vec<u8>, Compressed)> {
    let (sender, blocks) = sync_channel::<(Vec<u8>, Compressed)>(WAITING);
    let mut compressor = Compressor::new(LEVEL).expect("invariant: a valid level");

    std::thread::spawn(move || {
        for (bytes, place) in blocks {
            let compressed = compressor.compress(&bytes).expect(SYMMETRIC);
            place.get_or_init(|| compressed.as_slice().into());
        }
    });
    sender
}

fn encoded_records(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (length, rest) = bytes.split_first_chunk()?;
        let record;
        (record, bytes) = rest.split_at(u32::from_le_bytes(*length) as usize);
        Some(record)
    })
}

fn decode<T: DeserializeOwned>(record: &[u8]) -> T {
    postcard::from_bytes(record).expect(SYMMETRIC)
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
