//! Reads the events of a history one at a time, in constant memory.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use super::edn::EdnEvents;
use super::format::{Begun, Events, Format, Reading};
use super::order::{Orderer, Record};
use super::source::{self, Opened, Stop};
use super::store::StoreEvents;
use crate::error::{ReadError, TORN, UNINDEXED, Unread, Warning, Warnings};
use crate::{Event, EventType, Process};

const HEAD: usize = 4096;

/// The first format that recognises a text reads it. Any other text is read as EDN or JSON maps.
const FORMATS: &[Format] = &[
    super::operations::FORMAT,
    super::jsonl::FORMAT,
    super::text::FORMAT,
];

/// Streams the events of a history of any supported format, gzip and zstd included.
///
/// Yields events in the order of the file. If that is not the order of their indexes, or of their
/// times if they have none, the stream ends with [`ReadError::OutOfOrder`]. [`super::read_path`]
/// sorts such a file.
pub struct Reader {
    path: String,
    events: Box<dyn Events>,
    order: Orderer,
    warnings: Warnings,
    previous: Option<u64>,
    /// The clients' invocations so far, minus their completions.
    open_operations: i64,
    sorting: bool,
    ended: bool,
}

impl Reader {
    /// Opens a history file.
    ///
    /// # Errors
    /// If the file cannot be opened, or its compression is damaged.
    pub fn open(path: &Path) -> Result<Reader, ReadError> {
        let name = path.display().to_string();
        let reading = Reading::default();
        Self::over(source::open(path, reading.longest), name, &reading)
    }

    /// Like [`Reader::open`], from an open file's current position. `name` identifies it in errors.
    ///
    /// # Errors
    /// As [`Reader::open`].
    pub fn of_file(file: File, name: &str, reading: &Reading) -> Result<Reader, ReadError> {
        let opened = source::of_file(file, reading.longest);
        Self::over(opened, name.to_owned(), reading)
    }

    /// # Errors
    /// If the bytes start like a compressed file but are not valid.
    pub fn from_bytes(bytes: Vec<u8>) -> Result<Reader, ReadError> {
        let reading = Reading::default();
        let opened = source::of_bytes(bytes, reading.longest);
        Self::over(opened, "input".to_owned(), &reading)
    }

    fn over(
        opened: io::Result<Opened>,
        path: String,
        reading: &Reading,
    ) -> Result<Reader, ReadError> {
        let mut warnings = Warnings::default();
        let events = opened
            .map_err(|e| Stop::of(e, 1))
            .and_then(|o| events(o, reading, &mut warnings))
            .map_err(|stop| stop.at(&path))?;
        Ok(Reader {
            path,
            events,
            order: Orderer::default(),
            warnings,
            previous: None,
            open_operations: 0,
            sorting: false,
            ended: false,
        })
    }

    /// Allows indexes in any order, for a caller that sorts the events.
    pub(crate) fn unsorted(mut self) -> Reader {
        self.sorting = true;
        self
    }

    /// The first further event with this index or a higher one. The lines of a run's history that
    /// come before it are not parsed. Returns `None` at the end of the file, and at an error.
    pub(super) fn next_from(&mut self, index: u64) -> Option<Event> {
        self.events.skip_to(index);
        let mut events = self.map_while(Result::ok).map(|record| record.event);
        events.find(|event| event.index >= index)
    }

    /// The warnings so far.
    pub fn warnings(&self) -> &[Warning] {
        &self.warnings.0
    }

    /// The name of each event field that the reader ignored, and how often it occurred.
    pub fn unread(&self) -> Vec<(String, u64)> {
        self.order.strange.unread()
    }

    /// The process number and name of each client that has a name instead of a number.
    pub fn names(&self) -> Vec<(u64, Arc<str>)> {
        self.order.names.all()
    }

    /// Whether events are ordered by their index rather than their time.
    pub fn indexed(&self) -> bool {
        self.order.indexed()
    }

    /// Whether some invocations so far had a key and others had none.
    pub fn has_partial_keys(&self) -> bool {
        self.order.keyed == [true; 2]
    }

    /// Whether the events have no index, and their time stepped back.
    pub(super) fn back(&self) -> bool {
        self.order.back
    }

    /// Replaces a process name by a client number, if it invoked an operation anywhere in the file.
    pub(super) fn number(&mut self, process: &mut Process, kind: EventType) {
        self.order.names.number(process, kind);
    }

    /// Ends the stream, and returns its last item. Even the end of the file can reveal an error.
    #[cold]
    fn end(&mut self, error: Option<ReadError>) -> Option<Result<Record, ReadError>> {
        self.ended = true;
        if let Some(error) = error {
            return Some(Err(self.blamed(error)));
        }

        // If no operation is open, a torn last event is an invocation, which decides nothing.
        if self.open_operations == 0 && !self.sorting {
            let mut warnings = self.warnings.0.iter_mut();
            if let Some(torn) = warnings.find(|warning| warning.what == TORN) {
                torn.unread.take_if(|unread| *unread == Unread::AtTheEnd);
            }
        }

        let (line, what) = self.order.strange.misspelt()?;
        Some(Err(ReadError::malformed(line, what)))
    }

    /// If the compressed stream is damaged, adds that cause to a syntax error.
    fn blamed(&mut self, e: ReadError) -> ReadError {
        let ReadError::Malformed { line, what } = e else {
            return e;
        };
        let what = match self.damage() {
            Some(damage) if damage != what => format!("{damage}; here: {what}"),
            _ => what,
        };
        ReadError::malformed(line, what)
    }

    /// Reads up to 256 MiB more of a compressed file, and describes any corruption that it finds.
    pub fn damage(&mut self) -> Option<String> {
        self.events.damage()
    }

    fn count_open_operations(&mut self, event: &Event) {
        match (&event.process, event.kind) {
            (Process::Client(_), EventType::Invoke) => self.open_operations += 1,
            (Process::Client(_), _) => self.open_operations -= 1,
            (Process::Named(_), _) => {}
        }
    }

    fn in_order(&mut self, index: u64, line: u64) -> Result<(), ReadError> {
        if self.sorting {
            return Ok(());
        }
        if self.order.back {
            return Err(ReadError::OutOfOrder { line });
        }
        match self.previous.replace(index) {
            Some(previous) if index == previous => Err(ReadError::malformed(
                line,
                format!("index {index} appears twice"),
            )),
            Some(previous) if index < previous => Err(ReadError::OutOfOrder { line }),
            _ => Ok(()),
        }
    }
}

impl Iterator for Reader {
    type Item = Result<Record, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.ended {
            return None;
        }

        let record = match self.events.next(&mut self.warnings) {
            Ok(Some((ref mut raw, line))) => self.order.place(raw, line, &mut self.warnings),
            Ok(None) => return self.end(None),
            Err(stop) => return self.end(Some(stop.at(&self.path))),
        };
        match record {
            Ok(record) => match self.in_order(record.event.index, record.line) {
                Ok(()) => {
                    self.count_open_operations(&record.event);
                    Some(Ok(record))
                }
                Err(error) => self.end(Some(error)),
            },
            Err(error) => self.end(Some(error)),
        }
    }
}

fn events(opened: Opened, reading: &Reading, warnings: &mut Warnings) -> Begun {
    let (longest, shape) = (reading.longest, &reading.shape);
    let source = match opened {
        Opened::Text(source) => source,
        Opened::Store(_) if shape.operations() => {
            let what = "call= in --fields is for lists of operations, and test.jepsen has events";
            return Err(Stop::Read(ReadError::malformed(1, what)));
        }
        Opened::Store(file) => {
            let store = StoreEvents::open(file, longest, shape.clone())?;
            if store.unindexed {
                warnings.add_unread(1, UNINDEXED, Some(Unread::AtTheEnd));
            }
            return Ok(Box::new(store));
        }
    };
    let (head, source) = source::text(source, HEAD).map_err(|e| Stop::of(e, 1))?;
    match FORMATS.iter().find(|f| (f.begins)(&head, shape)) {
        Some(format) => (format.open)(source, reading, warnings),
        None => Ok(Box::new(EdnEvents::new(source, longest, shape.clone()))),
    }
}
