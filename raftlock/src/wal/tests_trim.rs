#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::Arc;

use super::*;

const SEGMENT: u64 = 4096;

fn open(path: &Path) -> (Wal, Vec<Record>) {
    let dir = Arc::new(RealDir::open(path).unwrap());
    let options = WalOptions {
        segment_bytes: SEGMENT,
        sync: true,
    };
    Wal::open(dir, options).unwrap()
}

fn of(group: u32, kind: RecordKind, index: u64) -> Record {
    let payload = match kind {
        RecordKind::Entry => vec![index as u8; 40],
        _ => Vec::new(),
    };
    Record {
        group,
        kind,
        index,
        payload,
    }
}

/// Writes and purges entries of group 0. Group 1 stays idle after its two earlier entries.
fn one_idle(wal: &mut Wal, indexes: std::ops::RangeInclusive<u64>) {
    for index in indexes {
        wal.append(&[
            of(0, RecordKind::Entry, index),
            of(0, RecordKind::Purge, index),
        ])
        .unwrap();
    }
}

fn entries(records: &[Record], group: u32) -> Vec<u64> {
    let entries = records.iter().filter(|record| record.group == group);
    entries
        .filter(|record| record.kind == RecordKind::Entry)
        .map(|record| record.index)
        .collect()
}

#[test]
fn entries_that_are_written_again_keep_no_older_segment() {
    let dir = tempfile::tempdir().unwrap();
    let (mut wal, _) = open(dir.path());
    wal.append(&[of(1, RecordKind::Entry, 0), of(1, RecordKind::Entry, 1)])
        .unwrap();
    one_idle(&mut wal, 1..=300);
    let size = wal.size();
    assert!(size.segments() > 5 && size.must_let_go(1) && !size.must_let_go(0));
    wal.append(&[
        of(1, RecordKind::Truncate, 0),
        of(1, RecordKind::Entry, 0),
        of(1, RecordKind::Entry, 1),
    ])
    .unwrap();
    assert_eq!(size.segments(), 1);
    one_idle(&mut wal, 301..=600);
    assert!(
        size.must_let_go(1),
        "it keeps the segment in which they are now"
    );
    drop(wal);
    let (wal, found) = open(dir.path());
    assert_eq!(entries(&found, 1), [0, 1]);
    assert_eq!(wal.size().segments(), size.segments());
}

#[test]
fn what_is_covered_or_void_takes_no_memory_after_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let (mut wal, _) = open(dir.path());
    wal.append(&[of(1, RecordKind::Entry, 0), of(1, RecordKind::Entry, 1)])
        .unwrap();
    one_idle(&mut wal, 1..=300);
    wal.append(&[of(0, RecordKind::Entry, 301), of(0, RecordKind::Entry, 302)])
        .unwrap();
    wal.append(&[
        of(0, RecordKind::Truncate, 302),
        of(0, RecordKind::Entry, 302),
    ])
    .unwrap();
    drop(wal);
    let (_, found) = open(dir.path());
    assert_eq!(entries(&found, 0), [301, 302]);
    assert_eq!(entries(&found, 1), [0, 1]);
}

#[test]
fn what_is_covered_goes_before_there_must_be_room() {
    let dir = tempfile::tempdir().unwrap();
    let (mut wal, _) = open(dir.path());
    for index in 1..=300 {
        wal.append(&[of(0, RecordKind::Entry, index)]).unwrap();
    }
    let before = wal.size().segments();
    assert!(before > 3);
    drop(wal);
    // Simulate a process that exited before it could delete the segments.
    let keep = dir.path().join("kept");
    std::fs::create_dir(&keep).unwrap();
    for entry in std::fs::read_dir(dir.path()).unwrap() {
        let path = entry.unwrap().path();
        if path.is_file() {
            std::fs::copy(&path, keep.join(path.file_name().unwrap())).unwrap();
        }
    }
    let (mut wal, _) = open(dir.path());
    wal.append(&[of(0, RecordKind::Purge, 300)]).unwrap();
    assert_eq!(wal.size().segments(), 1);
    drop(wal);
    for entry in std::fs::read_dir(&keep).unwrap() {
        let path = entry.unwrap().path();
        let back = dir.path().join(path.file_name().unwrap());
        if !back.exists() {
            std::fs::copy(&path, back).unwrap();
        }
    }
    assert_eq!(open(dir.path()).0.size().segments(), 1);
}

/// A disk without room for another segment.
struct Full(RealDir, &'static str);

impl Dir for Full {
    fn list(&self) -> std::io::Result<Vec<String>> {
        self.0.list()
    }

    fn read(&self, name: &str) -> std::io::Result<Vec<u8>> {
        self.0.read(name)
    }

    fn open(&self, name: &str, size: u64) -> std::io::Result<Box<dyn LogFile>> {
        match size > 0 && name == self.1 {
            true => Err(std::io::ErrorKind::StorageFull.into()),
            false => self.0.open(name, size),
        }
    }

    fn replace(&self, name: &str, bytes: &[u8]) -> std::io::Result<()> {
        self.0.replace(name, bytes)
    }

    fn remove(&self, name: &str) -> std::io::Result<()> {
        self.0.remove(name)
    }
}

#[test]
fn a_segment_that_found_no_room_does_not_hinder_the_start() {
    let dir = tempfile::tempdir().unwrap();
    let (mut wal, _) = open(dir.path());
    wal.append(&[of(0, RecordKind::Entry, 1)]).unwrap();
    drop(wal);
    let second = "log-000000000002.seg";
    std::fs::write(dir.path().join(second), [0; 100]).unwrap();
    let options = WalOptions {
        segment_bytes: SEGMENT,
        sync: true,
    };
    let disk = Full(RealDir::open(dir.path()).unwrap(), second);
    let (mut wal, _) = Wal::open(Arc::new(disk), options).unwrap();
    wal.append(&[of(0, RecordKind::Entry, 2)]).unwrap();
    drop(wal);
    assert!(!dir.path().join(second).exists());
    assert_eq!(entries(&open(dir.path()).1, 0), [1, 2]);
}
