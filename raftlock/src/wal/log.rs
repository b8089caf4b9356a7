//! Opens the log, appends to it, starts new segments, and deletes the segments that snapshots
//! cover.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;

use super::scan::Scan;
use super::segments::{GroupMeta, Segment, note, note_entries};
use super::{Dir, LogFile, LogSize, Record, RecordKind, WalError, frame};

/// Settings of the log.
#[derive(Debug, Clone, Copy)]
pub struct WalOptions {
    /// The size of a segment in bytes. Each segment is filled with zeros before use.
    pub segment_bytes: u64,
    /// Whether to sync writes. Without syncs, a power cut loses acknowledged grants. Turn it off
    /// only to measure their cost, or for the simulation's seeded bug.
    pub sync: bool,
}

impl Default for WalOptions {
    fn default() -> Self {
        WalOptions {
            segment_bytes: 16 << 20,
            sync: true,
        }
    }
}

/// The log of one node.
pub struct Wal {
    dir: Arc<dyn Dir>,
    options: WalOptions,
    segments: Vec<Segment>,
    file: Box<dyn LogFile>,
    offset: u64,
    sequence: u64,
    groups: BTreeMap<u32, GroupMeta>,
    buffer: Vec<u8>,
    size: LogSize,
    poisoned: bool,
}

fn segment_name(number: u64) -> String {
    format!("log-{number:012}.seg")
}

fn segment_number(name: &str) -> Option<u64> {
    name.strip_prefix("log-")?
        .strip_suffix(".seg")?
        .parse()
        .ok()
}

impl Wal {
    /// Opens the log in `dir` and discards a torn final write. Also returns all records in the
    /// order written.
    pub fn open(dir: Arc<dyn Dir>, options: WalOptions) -> Result<(Self, Vec<Record>), WalError> {
        let names = dir
            .list()
            .map_err(|error| WalError::io("list", "the log's directory", error))?;
        let mut numbers: Vec<u64> = names
            .iter()
            .filter_map(|name| segment_number(name))
            .collect();
        numbers.sort_unstable();
        let mut scan = Scan::default();
        for (at, number) in numbers.iter().enumerate() {
            let name = segment_name(*number);
            let bytes = dir
                .read(&name)
                .map_err(|error| WalError::io("read", &name, error))?;
            scan.segment(*number, &name, &bytes, at + 1 == numbers.len())?;
            scan.forget_void();
        }
        let mut wal = Wal::begin(dir, options, &mut scan)?;
        // Delete covered segments before allocating space, because they may be filling the disk.
        wal.drop_covered()?;
        wal.make_room(scan.before)?;
        Ok((wal, scan.records))
    }

    /// Builds the log from the scan, and erases a torn final write.
    fn begin(dir: Arc<dyn Dir>, options: WalOptions, scan: &mut Scan) -> Result<Self, WalError> {
        if scan.segments.is_empty() {
            scan.segments.push(Segment {
                number: 1,
                highest: BTreeMap::new(),
            });
        }
        let name = segment_name(scan.segments.last().map_or(1, |segment| segment.number));
        let mut file = dir
            .open(&name, 0)
            .map_err(|error| WalError::io("open", &name, error))?;
        if let Some(torn) = scan.torn {
            // Zero the torn bytes, or a later scan could mistake them for corruption.
            let zeros = vec![0; torn];
            file.write_at(scan.offset, &zeros)
                .map_err(|error| WalError::io("cut", &name, error))?;
            tracing::warn!(
                segment = name,
                offset = scan.offset,
                bytes = torn,
                "cut a torn tail off the log"
            );
        }
        // The process that wrote the last frame may have been killed before its sync. Everything
        // that was read counts as durable from now on, so sync it.
        file.sync()
            .map_err(|error| WalError::io("sync", &name, error))?;
        Ok(Wal {
            dir,
            options,
            segments: std::mem::take(&mut scan.segments),
            file,
            offset: scan.offset,
            sequence: scan.sequence,
            groups: std::mem::take(&mut scan.groups),
            buffer: Vec::new(),
            size: LogSize::default(),
            poisoned: false,
        })
    }

    /// Opens the current segment at its full size. If the segment is empty and the disk is full,
    /// writing continues in the previous segment.
    fn make_room(&mut self, before: u64) -> Result<(), WalError> {
        let open = |number, size| {
            let name = segment_name(number);
            let opened = self.dir.open(&name, size);
            opened.map_err(|error| (name, error))
        };
        let number = self.segments.last().map_or(1, |segment| segment.number);
        let opened = match open(number, self.options.segment_bytes) {
            Err((name, error))
                if error.kind() == ErrorKind::StorageFull
                    && self.offset == 0
                    && self.segments.len() > 1 =>
            {
                tracing::warn!(segment = name, %error, "no disk space for a new segment yet");
                self.dir
                    .remove(&name)
                    .map_err(|error| WalError::io("remove", &name, error))?;
                self.segments.pop();
                self.offset = before;
                self.tell_size();
                open(self.segments.last().map_or(1, |segment| segment.number), 0)
            }
            other => other,
        };
        self.file = opened.map_err(|(name, error)| WalError::io("open", &name, error))?;
        Ok(())
    }

    /// A shared handle that tracks the log's size.
    pub fn size(&self) -> LogSize {
        self.size.clone()
    }

    /// Sequence of the last frame written.
    pub(crate) fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Appends records as one frame and makes them durable. After an error, all further appends
    /// fail. The disk's contents are then unknown, and a second sync could report success for lost
    /// pages.
    pub fn append(&mut self, records: &[Record]) -> Result<(), WalError> {
        if self.poisoned {
            return Err(WalError::Poisoned);
        }
        let done = self.try_append(records);
        self.poisoned = done.is_err();
        done
    }

    fn try_append(&mut self, records: &[Record]) -> Result<(), WalError> {
        let mut freed = false;
        for record in records {
            freed |= matches!(record.kind, RecordKind::Purge | RecordKind::Truncate);
            note(&mut self.groups, record);
        }
        self.sequence += 1;
        let mut buffer = std::mem::take(&mut self.buffer);
        frame::encode(&mut buffer, self.sequence, records);
        if self.offset > 0 && self.offset + buffer.len() as u64 > self.options.segment_bytes {
            self.roll()?;
        }
        // Check on every append, because a crash may have interrupted the start of this segment.
        if self.offset == 0 && self.segments.len() > 1 {
            self.repeat()?;
            frame::encode(&mut buffer, self.sequence, records);
        }
        self.write(&buffer)?;
        if buffer.capacity() > 1 << 20 {
            buffer = Vec::new();
        }
        self.buffer = buffer;
        note_entries(&mut self.segments, records);
        if freed { self.drop_covered() } else { Ok(()) }
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), WalError> {
        let name = segment_name(self.segments.last().map_or(1, |segment| segment.number));
        self.file
            .write_at(self.offset, bytes)
            .map_err(|error| WalError::io("write", &name, error))?;
        self.offset += bytes.len() as u64;
        if self.options.sync {
            self.file
                .sync()
                .map_err(|error| WalError::io("sync", &name, error))?;
        }
        Ok(())
    }

    /// Starts a segment.
    fn roll(&mut self) -> Result<(), WalError> {
        let number = self.segments.last().map_or(1, |segment| segment.number + 1);
        let name = segment_name(number);
        self.file = self
            .dir
            .open(&name, self.options.segment_bytes)
            .map_err(|error| WalError::io("open", &name, error))?;
        self.offset = 0;
        self.segments.push(Segment {
            number,
            highest: BTreeMap::new(),
        });
        self.tell_size();
        Ok(())
    }

    /// Writes each group's vote and positions at the start of a segment, so that older segments can
    /// be deleted.
    fn repeat(&mut self) -> Result<(), WalError> {
        let kept: Vec<Record> = self
            .groups
            .values()
            .flat_map(|meta| [&meta.vote, &meta.purge, &meta.committed])
            .flatten()
            .cloned()
            .collect();
        let mut buffer = Vec::new();
        frame::encode(&mut buffer, self.sequence, &kept);
        self.write(&buffer)?;
        self.sequence += 1;
        Ok(())
    }

    /// Deletes the oldest segments as long as all their entries are covered by snapshots or have
    /// been rewritten.
    fn drop_covered(&mut self) -> Result<(), WalError> {
        while self.segments.len() > 1 && self.keepers(&self.segments[0]).next().is_none() {
            let name = segment_name(self.segments.remove(0).number);
            self.dir
                .remove(&name)
                .map_err(|error| WalError::io("remove", &name, error))?;
        }
        self.tell_size();
        Ok(())
    }

    /// Groups that need an entry of this segment.
    fn keepers(&self, segment: &Segment) -> impl Iterator<Item = u32> {
        segment.highest.iter().filter_map(|(group, highest)| {
            let purge = self.groups.get(group).and_then(|meta| meta.purge.as_ref());
            let covered = purge.is_some_and(|record| record.index >= *highest);
            (!covered).then_some(*group)
        })
    }

    fn tell_size(&self) {
        let first = self.segments.first().map_or(1, |segment| segment.number);
        let segments = self.segments.len() as u64;
        let mut keeping = BTreeMap::new();
        for segment in &self.segments {
            for group in self.keepers(segment) {
                keeping.entry(group).or_insert(segment.number);
            }
        }
        let bytes = self.options.segment_bytes;
        self.size.tell(first, segments, bytes, keeping);
    }
}
