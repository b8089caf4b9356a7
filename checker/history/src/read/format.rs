//! The interface that the reader of a text format for histories implements: it recognises a file by
//! its first bytes, and then returns the events one by one. See docs/internals/adding-a-format.md.

use super::shape::Shape;
use super::source::{Source, Stop};
use crate::error::Warnings;
use crate::raw::RawEvent;

/// How a file is read.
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

/// An event and its line, from 1; `None` at the end.
pub(super) type Next = Result<Option<(RawEvent, u64)>, Stop>;

/// The events of one file, in its order.
pub(super) trait Events: Send {
    fn next(&mut self, warnings: &mut Warnings) -> Next;

    /// What is wrong with a compressed stream behind what was read.
    fn damage(&mut self) -> Option<String> {
        None
    }
}

pub(super) type Begun = Result<Box<dyn Events>, Stop>;

/// A format of texts.
pub(super) struct Format {
    /// Whether a text is of it, by its first 4 KiB: unpacked, without a byte order mark.
    pub begins: fn(&[u8], &Shape) -> bool,
    /// Begins to read such a text from its start.
    pub open: fn(Source, &Reading, &mut Warnings) -> Begun,
}
