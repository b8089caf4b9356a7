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

use super::journal::{self, DirChange, Journal};
use super::rule::Lost;

const PAGE: u64 = 4096;
const SECTOR: u64 = 512;
/// By default, Linux looks every 5 s for changes that are 30 s old, and writes them back.
const WRITEBACK: Duration = Duration::from_secs(35);
/// Follows the description of a loss that ext4 prevents.
const ONLY_POSIX: &str = " (a loss that POSIX allows, but ext4 prevents after a rename)";

/// What survives a power cut although it was not synced.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Survivors {
    /// The contents of a file that has replaced another, because ext4 writes them out at the
    /// rename. With a seed, a random part of the other changes survives too.
    Ext4 { seed: Option<u64> },
    /// Nothing.
    Posix,
}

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

    /// Whether the changes have only replaced data in blocks that the file already had. A page of
    /// zeros may have been a hole, or space that was only reserved.
    fn is_overwritten_in_place(&self) -> io::Result<bool> {
        let has_data = |page: &Vec<u8>| page.iter().any(|byte| *byte != 0);
        Ok(self.file.metadata()?.len() == self.size
            && self.shortest == self.size
            && !self.pages.is_empty()
            && self.pages.values().all(has_data))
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
    /// The changes that a file had when it replaced another by a rename. They precede any in
    /// `files`.
    replacements: Mutex<BTreeMap<u64, Durable>>,
    /// It must be locked before the other two.
    journal: Mutex<Journal>,
}

impl UndoLog {
    /// Changes a directory with `apply`, and records that change in its order.
    pub(super) fn journal<T>(
        &self,
        change: DirChange,
        apply: impl FnOnce() -> io::Result<T>,
    ) -> io::Result<T> {
        let (mut journal, now) = (self.journal.lock(), Instant::now());
        self.commit_if_due(&mut journal, now);
        let applied = apply()?;

        let unsynced = change
            .replacement()
            .and_then(|ino| self.files.lock().remove_entry(&ino));
        self.replacements.lock().extend(unsynced);

        let must_commit = !change.can_be_undone() || journal.changes.len() == journal::LONGEST;
        journal.opened.get_or_insert(now);
        journal.changes.push(change);
        if must_commit {
            self.commit(&mut journal);
        }
        Ok(applied)
    }

    fn commit_if_due(&self, journal: &mut Journal, now: Instant) {
        if journal
            .opened
            .is_some_and(|at| now >= at + journal::COMMIT_WITHIN)
        {
            self.commit(journal);
        }
    }

    fn commit(&self, journal: &mut Journal) {
        for change in std::mem::take(journal).changes {
            if let Some(gone) = change.unlinked().filter(|file| file.nlink() == 0) {
                self.flushed(gone.ino());
            }
        }
    }

    /// Marks a file's current contents as durable, but not its name.
    fn flushed(&self, ino: u64) {
        self.files.lock().remove(&ino);
        self.replacements.lock().remove(&ino);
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

    pub(crate) fn has_changes(&self, file: &File) -> io::Result<bool> {
        Ok(self.files.lock().contains_key(&file.metadata()?.ino()))
    }

    /// Marks the file's current contents as durable. That commits all changes to directories too,
    /// unless it is an `fdatasync` that has no metadata to store.
    ///
    /// # Errors
    /// If the file's metadata cannot be read.
    pub(crate) fn synced(&self, file: &File, is_data_only: bool) -> io::Result<()> {
        let ino = file.metadata()?.ino();
        let is_in_place = self
            .files
            .lock()
            .get(&ino)
            .map(Durable::is_overwritten_in_place);
        if !is_data_only || is_in_place.transpose()? != Some(true) {
            self.commit(&mut self.journal.lock());
        }
        self.flushed(ino);
        Ok(())
    }

    /// Marks the changes as durable that Linux would have written by `now` without a sync.
    pub(super) fn write_back(&self, now: Instant) {
        self.commit_if_due(&mut self.journal.lock(), now);
        for files in [&self.files, &self.replacements] {
            let mut files = files.lock();
            files.retain(|_, durable| now < durable.last_change + WRITEBACK);
        }
    }

    /// Marks everything as durable.
    pub(crate) fn keep(&self) {
        *self.journal.lock() = Journal::default();
        self.files.lock().clear();
        self.replacements.lock().clear();
    }

    /// Reverts one file to its last durable contents.
    ///
    /// # Errors
    /// If the file cannot be restored.
    pub(crate) fn revert(&self, ino: u64) -> io::Result<()> {
        let durable = self.files.lock().remove(&ino);
        durable.map_or(Ok(()), |durable| durable.restore().map(drop))
    }

    /// Simulates a power cut of a disk that ignores syncs. The files keep their names.
    pub(super) fn lose_all_contents(&self) -> io::Result<(Lost, Vec<String>)> {
        *self.journal.lock() = Journal::default();
        self.cut_power(Survivors::Posix)
    }

    /// Simulates a power cut, and returns what was lost, as counts and as phrases.
    pub(super) fn cut_power(&self, survivors: Survivors) -> io::Result<(Lost, Vec<String>)> {
        let mut journal = std::mem::take(&mut *self.journal.lock()).changes;
        let mut replacements = std::mem::take(&mut *self.replacements.lock());
        let mut rng = None;
        if let Survivors::Ext4 { seed } = survivors {
            replacements.clear();
            rng = seed.map(ChaCha8Rng::seed_from_u64);
        }

        // Half of the draws keep the whole journal.
        let committed = rng
            .as_mut()
            .map_or(0, |rng| rng.random_range(0..=2 * journal.len()));
        let undone = journal.split_off(committed.min(journal.len()));

        let files = std::mem::take(&mut *self.files.lock()).into_values();
        let losses = files.map(|durable| (durable, ""));
        let losses = losses.chain(
            replacements
                .into_values()
                .map(|durable| (durable, ONLY_POSIX)),
        );
        let (mut lost, mut phrases) = (Lost::default(), Vec::new());
        for (mut durable, remark) in losses {
            // A file's size is in the journal too, so it must not be ahead of a lost change.
            if let Some(rng) = rng.as_mut().filter(|_| undone.is_empty()) {
                durable.persist_some(rng)?;
            }
            let bytes = durable.restore()?;
            if bytes > 0 {
                lost.files += 1;
                lost.bytes += bytes;
                phrases.push(durable.describe_loss(bytes) + remark);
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
    use crate::fuse_disk::inodes::Place;
    use crate::fuse_disk::journal::DirEntry;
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

    fn lose(undo_log: &UndoLog) -> Lost {
        undo_log
            .cut_power(Survivors::Ext4 { seed: None })
            .unwrap()
            .0
    }

    /// Renames a file with unsynced contents over a durable one, and calls `then` with a durable
    /// log. Returns what a power cut leaves of the first file, and what it says.
    fn after_replacing(survivors: Survivors, then: fn(&UndoLog, &File)) -> (String, String) {
        let (undo_log, dir, (log, _path)) =
            (UndoLog::default(), tempfile::tempdir().unwrap(), file());
        let entry = |name: &str| DirEntry {
            dir: Place::of(dir.path()).unwrap(),
            name: name.into(),
        };
        let (from, to) = (entry("new"), entry("state"));
        log.write_all_at(b"entry", 0).unwrap();
        std::fs::write(to.path(), "old").unwrap();
        write(
            &undo_log,
            &File::create_new(from.path()).unwrap(),
            0,
            b"new",
        );

        let rename = DirChange::Rename {
            from: from.clone(),
            to: to.clone(),
            replaced: Place::of(&to.path()).ok(),
        };
        undo_log
            .journal(rename, || std::fs::rename(from.path(), to.path()))
            .unwrap();
        then(&undo_log, &log);
        let (_, phrases) = undo_log.cut_power(survivors).unwrap();
        (
            std::fs::read_to_string(to.path()).unwrap(),
            phrases.concat(),
        )
    }

    #[test]
    fn a_rename_is_committed_by_time_or_by_a_sync_of_metadata() {
        let left = |then| after_replacing(Survivors::Ext4 { seed: None }, then).0;
        assert_eq!(
            left(|undo_log, _| undo_log.write_back(Instant::now() + journal::COMMIT_WITHIN)),
            "new"
        );
        let append = |undo_log: &UndoLog, log: &File| {
            write(undo_log, log, 5, b"x");
            undo_log.synced(log, true).unwrap();
        };
        assert_eq!(left(append), "new");
        let overwrite = |undo_log: &UndoLog, log: &File| {
            write(undo_log, log, 0, b"x");
            undo_log.synced(log, true).unwrap();
        };
        assert_eq!(left(overwrite), "old");
    }

    #[test]
    fn a_loss_that_ext4_prevents_is_named() {
        let commit = |undo_log: &UndoLog, log: &File| undo_log.synced(log, false).unwrap();
        let (left, said) = after_replacing(Survivors::Posix, commit);
        assert!(left.is_empty() && said.contains("POSIX"), "{said}");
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
        undo_log.synced(&log, false).unwrap();
        write(&undo_log, &log, 0, b"D");
        write(&undo_log, &log, 13, b" second");
        let lost = lose(&undo_log);
        assert_eq!(all(&log), b"durable first");
        assert_eq!(lost, Lost { files: 1, bytes: 8 });
        assert_eq!(lose(&undo_log), Lost::default());
        write(&undo_log, &log, 0, b"D");
        undo_log.keep();
        assert_eq!(lose(&undo_log), Lost::default());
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
        lose(&undo_log);
        assert_eq!((all(&old), all(&busy)), (b"old".into(), Vec::new()));
    }

    #[test]
    fn a_file_that_was_removed_is_no_loss() {
        let (undo_log, (log, path)) = (UndoLog::default(), file());
        write(&undo_log, &log, 0, b"spare");
        path.close().unwrap();
        assert_eq!(lose(&undo_log), Lost::default());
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
                let (_, phrases) = undo_log
                    .cut_power(Survivors::Ext4 { seed: Some(seed) })
                    .unwrap();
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
            let lost = lose(&undo_log);
            assert!(all(&log) == data);
            assert_eq!(lost.bytes > 0, differs);
        }
    }
}
