//! Writes events in the format of `history.jsonl`, with one JSON object per line.

use std::io::{self, Write};

use crate::Event;
use crate::json::write_event;

/// Writes events as JSON lines. Write them in batches, and call [`flush`](Writer::flush) after
/// each.
pub struct Writer<W: Write> {
    out: W,
    line: Vec<u8>,
}

impl<W: Write> Writer<W> {
    pub fn new(out: W) -> Self {
        Writer {
            out,
            line: Vec::with_capacity(512),
        }
    }

    /// Writes one event.
    ///
    /// # Errors
    /// If the underlying writer fails.
    pub fn write(&mut self, event: &Event) -> io::Result<()> {
        self.line.clear();
        write_event(&mut self.line, event);
        self.out.write_all(&self.line)
    }

    /// Writes a batch of events with one call to the underlying writer, so that the batch is not
    /// split.
    ///
    /// # Errors
    /// If the underlying writer fails.
    pub fn write_all(&mut self, events: &[Event]) -> io::Result<()> {
        self.line.clear();
        for e in events {
            write_event(&mut self.line, e);
        }
        self.out.write_all(&self.line)
    }

    /// Flushes the underlying writer.
    ///
    /// # Errors
    /// If the underlying writer fails.
    pub fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }

    pub fn into_inner(self) -> W {
        self.out
    }
}
