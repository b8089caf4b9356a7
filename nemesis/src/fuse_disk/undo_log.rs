//! An undo log that lets the FUSE file system lose what is not synced. It keeps each file's
//! previous contents and the last changes to directories, and restores them in a power cut.

use std::collections::{BTreeMap, btree_map};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::unistd::{Whence, lseek};
use parking_lot::Mutex;
use rand::{Rng, RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::journal::{self, DirChange};
use super::rule::Lost;

const PAGE: u64 = 4096;
const SECTOR: u64 = 512;
/// By default, Linux looks every 5 s for changes that are 30 s old, and writes them back.
const WRITEBACK: Duration = Duration::from_secs(35);

/// The last durable contents of one file.
struct Durable {
    file: File,
    size: u64,
    /// The least size to which the file has been truncated since, or else `size`.
    shortest: u64,
    /// The old contents of the pages that have changed since, by page number.
    pages: BTreeMap<u64, Vec<u8>>,
    last_change: Instant,
}

impl Durable {
    fn of(file: &File) -> io::Result<Self> {
        let size = file.metadata()?.len();
        Ok(Durable {
            size,
            shortest: size,
            file: file.try_clone()?,
            pages: BTreeMap::new(),
            last_change: Instant::now(),
        })
    }

    /// Saves the pages between two offsets before they are changed.
    fn save(&mut self, from: u64, to: u64) -> io::Result<()> {
        let to = to.min(self.size);
        if from >= to {
            return Ok(());
        }
        for number in from / PAGE..to.div_ceil(PAGE) {
            if let btree_map::Entry::Vacant(page) = self.pages.entry(number) {
                page.insert(read_page(&self.file, number, self.size)?);
            }
        }
        Ok(())
    }

    /// Draws which of the changes have reached the disk: none, all, or those before a sector.
    fn persist_some(&mut self, rng: &mut impl Rng) -> io::Result<()> {
        let size = self.file.metadata()?.len();
        let starts = self.pages.keys().map(|number| number * PAGE);
        let first = starts.clone().fold(self.shortest, u64::min);
        let last = match starts.max() {
            Some(start) if size == self.shortest => size.min(start + PAGE),
            _ => size,
        };
        let end = match rng.random_range(0..3) {
            0 => return Ok(()),
            1 => size,
            _ => rng.random_range(first..=last.max(first)) / SECTOR * SECTOR,
        };
        self.size = self.shortest.max(end);
        self.pages.retain(|number, _| number * PAGE < self.shortest);
        for (number, old) in &mut self.pages {
            let new = read_page(&self.file, *number, end)?;
            old.truncate((self.shortest - number * PAGE) as usize);
            old.splice(..new.len().min(old.len()), new);
        }
        Ok(())
    }

    fn describe_loss(&self, bytes: u64) -> String {
        let link = format!("/proc/self/fd/{}", self.file.as_raw_fd());
        let path = std::fs::read_link(link).unwrap_or_default();
        format!(
            "{bytes} bytes of {}",
            path.file_name().unwrap_or_default().display()
        )
    }

    /// Restores the file, and returns how many bytes that changed. Returns 0 for an unlinked file.
    fn restore(&self) -> io::Result<u64> {
        let now = self.file.metadata()?;
        let size = now.len();
        let mut changed = size.abs_diff(self.size);
        self.file.set_len(self.size)?;
        for (number, page) in &self.pages {
            let now = read_page(&self.file, *number, self.size.min(size))?;
            let same = page.iter().zip(&now).filter(|(old, new)| old == new);
            changed += (now.len() - same.count()) as u64;
            self.file.write_all_at(page, number * PAGE)?;
        }
        Ok(if now.nlink() == 0 { 0 } else { changed })
    }
}

fn read_page(file: &File, number: u64, size: u64) -> io::Result<Vec<u8>> {
    let from = number * PAGE;
    let mut page = vec![0; size.saturating_sub(from).min(PAGE) as usize];
    // A page beyond the end of the file was a hole, or it would have been saved when it was cut
    // off.
    let present = file
        .metadata()?
        .len()
        .saturating_sub(from)
        .min(page.len() as u64);
    file.read_exact_at(&mut page[..present as usize], from)?;
    Ok(page)
}

/// The undo log of one disk.
#[derive(Default)]
pub(crate) struct UndoLog {
    /// The files with unsynced changes, by inode number.
    files: Mutex<BTreeMap<u64, Durable>>,
    /// It must be locked before `files`.
    journal: Mutex<Vec<DirChange>>,
}

impl UndoLog {
    /// Changes a directory with `apply`, and records that change in its order.
    pub(super) fn journal<T>(
        &self,
        change: DirChange,
        apply: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let mut journal = self.journal.lock();
        let applied = apply()?;
        let must_commit = !change.can_be_undone() || journal.len() == journal::LONGEST;
        journal.push(change);
        if must_commit {
            self.commit(&mut journal);
        }
        Ok(applied)
    }

    fn commit(&self, journal: &mut Vec<DirChange>) {
        for change in journal.drain(..) {
            if let Some(gone) = change.unlinked().filter(|file| file.nlink() == 0) {
                self.flushed(gone.ino());
            }
        }
    }

    /// Marks a file's current contents as durable, but not its name.
    fn flushed(&self, ino: u64) {
        self.files.lock().remove(&ino);
    }

    /// Call this before the size of a file is set.
    pub(super) fn before_resizing(&self, file: &File, size: u64) -> io::Result<()> {
        self.before_clearing(file, size, u64::MAX)?;
        if let Some(durable) = self.files.lock().get_mut(&file.metadata()?.ino()) {
            durable.shortest = durable.shortest.min(size);
        }
        Ok(())
    }

    /// Saves the range `from..to` of a file. Call this before the range is overwritten or
    /// truncated.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn before(&self, file: &File, from: u64, to: u64) -> io::Result<()> {
        let mut all = self.files.lock();
        let durable = match all.entry(file.metadata()?.ino()) {
            btree_map::Entry::Occupied(known) => known.into_mut(),
            btree_map::Entry::Vacant(new) => new.insert(Durable::of(file)?),
        };
        durable.last_change = Instant::now();
        durable.save(from, to)
    }

    /// The same for a range that is about to be truncated, zeroed or allocated. Its holes stay
    /// zero, so they are not copied.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(crate) fn before_clearing(&self, file: &File, mut from: u64, to: u64) -> io::Result<()> {
        // This saves the file's size.
        self.before(file, 0, 0)?;
        while from < to {
            let data = match lseek(file, from.cast_signed(), Whence::SeekData) {
                Err(Errno::ENXIO) => break,
                found => found?,
            };
            from = lseek(file, data, Whence::SeekHole)?.cast_unsigned();
            self.before(file, data.cast_unsigned(), from.min(to))?;
        }
        Ok(())
    }

    /// Marks the file's current contents and all changes to directories as durable.
    ///
    /// # Errors
    /// If the file's metadata cannot be read.
    pub(crate) fn synced(&self, file: &File) -> io::Result<()> {
        self.commit(&mut self.journal.lock());
        self.flushed(file.metadata()?.ino());
        Ok(())
    }

    /// Marks the files as durable that Linux would have written back by `now`.
    pub(super) fn write_back(&self, now: Instant) {
        self.files
            .lock()
            .retain(|_, durable| now < durable.last_change + WRITEBACK);
    }

    /// Marks everything as durable.
    pub(crate) fn keep(&self) {
        self.journal.lock().clear();
        self.files.lock().clear();
    }

    /// Simulates a power cut by reverting all files, or just the inode `only`, to their last
    /// durable contents.
    ///
    /// # Errors
    /// If a file cannot be restored.
    pub(crate) fn lose(&self, only: Option<u64>) -> io::Result<Lost> {
        let Some(ino) = only else {
            self.journal.lock().clear();
            return Ok(self.cut_power(None)?.0);
        };
        let durable = self.files.lock().remove(&ino);
        durable.map(|durable| durable.restore()).transpose()?;
        Ok(Lost::default())
    }

    /// Simulates a power cut, and returns what was lost, as counts and as phrases. `seed` draws
    /// what had reached the disk without a sync. If it is `None`, nothing had.
    pub(super) fn cut_power(&self, seed: Option<u64>) -> io::Result<(Lost, Vec<String>)> {
        let mut journal = std::mem::take(&mut *self.journal.lock());
        let mut rng = seed.map(ChaCha8Rng::seed_from_u64);
        // Half of the draws keep the whole journal.
        let committed = rng
            .as_mut()
            .map_or(0, |rng| rng.random_range(0..=2 * journal.len()));
        let undone = journal.split_off(committed.min(journal.len()));
        let (mut lost, mut phrases) = (Lost::default(), Vec::new());
        for mut durable in std::mem::take(&mut *self.files.lock()).into_values() {
            // A file's size is in the journal too, so it must not be ahead of a lost change.
            if let Some(rng) = rng.as_mut().filter(|_| undone.is_empty()) {
                durable.persist_some(rng)?;
            }
            let bytes = durable.restore()?;
            if bytes > 0 {
                lost.files += 1;
                lost.bytes += bytes;
                phrases.push(durable.describe_loss(bytes));
            }
        }
        undone.iter().rev().try_for_each(DirChange::undo)?;
        phrases.extend(undone.iter().map(DirChange::to_string));
        Ok((lost, phrases))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::order::Order;

    /// Creates a temporary file, which stays linked as long as the returned path lives.
    fn file() -> (File, tempfile::TempPath) {
        tempfile::NamedTempFile::new().unwrap().into_parts()
    }

    fn write(undo_log: &UndoLog, file: &File, at: u64, data: &[u8]) {
        undo_log.before(file, at, at + data.len() as u64).unwrap();
        file.write_all_at(data, at).unwrap();
    }

    fn cut(undo_log: &UndoLog, file: &File, size: u64) {
        undo_log.before_resizing(file, size).unwrap();
        file.set_len(size).unwrap();
    }

    fn all(file: &File) -> Vec<u8> {
        let mut data = vec![0; file.metadata().unwrap().len() as usize];
        file.read_exact_at(&mut data, 0).unwrap();
        data
    }

    #[test]
    fn what_was_not_synced_is_gone_and_counted() {
        let (undo_log, (log, _path)) = (UndoLog::default(), file());
        log.write_all_at(b"durable", 0).unwrap();
        write(&undo_log, &log, 7, b" first");
        undo_log.synced(&log).unwrap();
        write(&undo_log, &log, 0, b"D");
        write(&undo_log, &log, 13, b" second");
        let lost = undo_log.lose(None).unwrap();
        assert_eq!(all(&log), b"durable first");
        assert_eq!(lost, Lost { files: 1, bytes: 8 });
        assert_eq!(undo_log.lose(None).unwrap(), Lost::default());
        write(&undo_log, &log, 0, b"D");
        undo_log.keep();
        assert_eq!(undo_log.lose(None).unwrap(), Lost::default());
        assert_eq!(all(&log), b"Durable first");
    }

    #[test]
    fn only_a_file_that_has_not_changed_for_long_is_written_back() {
        let (undo_log, (old, _old), (busy, _busy)) = (UndoLog::default(), file(), file());
        write(&undo_log, &old, 0, b"old");
        write(&undo_log, &busy, 0, b"old");
        let due = Instant::now() + WRITEBACK;
        std::thread::sleep(Duration::from_millis(10));
        write(&undo_log, &busy, 3, b"new");
        undo_log.write_back(due);
        undo_log.lose(None).unwrap();
        assert_eq!((all(&old), all(&busy)), (b"old".into(), Vec::new()));
    }

    #[test]
    fn a_file_that_was_removed_is_no_loss() {
        let (undo_log, (log, path)) = (UndoLog::default(), file());
        write(&undo_log, &log, 0, b"spare");
        path.close().unwrap();
        assert_eq!(undo_log.lose(None).unwrap(), Lost::default());
        assert!(all(&log).is_empty());
    }

    #[test]
    fn a_seeded_power_cut_keeps_none_all_or_the_sectors_before_an_offset() {
        // An append, a write in place, and a rewrite after a truncation.
        for (size, at) in [(9000, 9000), (9000, 700), (0, 0)] {
            let mut outcomes = std::collections::BTreeSet::new();
            for seed in 0..30 {
                let (undo_log, (log, _path)) = (UndoLog::default(), file());
                log.write_all_at(&[1; 9000], 0).unwrap();
                cut(&undo_log, &log, size as u64);
                write(&undo_log, &log, at, &[2; 6000]);
                let written = all(&log);
                let (_, phrases) = undo_log.cut_power(Some(seed)).unwrap();
                let left = all(&log);
                let torn_at = |end: usize| {
                    [&written[..end], &vec![1; usize::saturating_sub(size, end)]].concat()
                };
                let is_torn = (0..written.len())
                    .step_by(512)
                    .any(|end| torn_at(end) == left);
                assert!(
                    left == [1; 9000] || left == written || is_torn,
                    "seed {seed}"
                );
                assert_eq!(phrases.is_empty(), left == written, "seed {seed}");
                outcomes.insert((left == [1; 9000], left == written));
            }
            assert_eq!(outcomes.len(), 3);
        }
    }

    /// Compares the result with a copy of the whole file.
    #[test]
    fn whatever_was_written_and_cut_comes_back() {
        let rng = &mut Order::default().rng();
        for _ in 0..200 {
            let (undo_log, (log, _path)) = (UndoLog::default(), file());
            let mut data = vec![0; rng.random_range(0..20_000)];
            rng.fill_bytes(&mut data);
            log.write_all_at(&data, 0).unwrap();
            for _ in 0..rng.random_range(1..12) {
                let at = rng.random_range(0..25_000);
                match rng.random_range(0..3) {
                    0 => cut(&undo_log, &log, at),
                    _ => write(&undo_log, &log, at, &vec![7; rng.random_range(1..9_000)]),
                }
            }
            let differs = all(&log) != data;
            let lost = undo_log.lose(None).unwrap();
            assert!(all(&log) == data);
            assert_eq!(lost.bytes > 0, differs);
        }
    }
}
