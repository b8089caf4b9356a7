//! The interface that the reader of a text format for histories implements: it recognises a file by
//! its first bytes, and then returns the events one by one. See EXTENDING.md.

use super::shape::Shape;
use super::source::{Source, Stop};
use crate::error::Warnings;
use crate::raw::RawEvent;

/// The settings for reading a file.
#[derive(Clone, Debug)]
pub struct Reading {
    /// The maximum size of one event, in bytes.
    pub longest: usize,
    pub shape: Shape,
}

impl Default for Reading {
    fn default() -> Self {
        Reading {
            longest: 64 << 20,
            shape: Shape::default(),
        }
    }
}

/// The next event and its line number, counted from 1. `None` at the end of the file.
pub(super) type Next = Result<Option<(RawEvent, u64)>, Stop>;

/// A reader that returns the events of one file, in file order.
pub(super) trait Events: Send {
    fn next(&mut self, warnings: &mut Warnings) -> Next;

    /// Allows the reader to leave out the events before this index, if that saves time.
    fn skip_to(&mut self, _index: u64) {}

    /// Reports any damage in the rest of a compressed stream.
    fn damage(&mut self) -> Option<String> {
        None
    }
}

pub(super) type Begun = Result<Box<dyn Events>, Stop>;

/// A text format for histories.
pub(super) struct Format {
    /// Whether a text has this format. It gets the first 4 KiB, after decompression and without a
    /// byte order mark.
    pub begins: fn(&[u8], &Shape) -> bool,
    /// Creates a reader at the start of the text.
    pub open: fn(Source, &Reading, &mut Warnings) -> Begun,
}
