//! Finds single events in a run's history without reading all of it. The lines of that file begin
//! with their rising indexes, so it can be searched by bisection.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Seek, SeekFrom};
use std::path::Path;

use super::format::Reading;
use super::jsonl::leading_index;
use super::stream::Reader;
use crate::Event;

/// A search ends this many bytes before its event, at most.
const NEAR: u64 = 1 << 16;
/// A new search is faster than passing over this many events.
const FAR: u64 = 4096;

/// The events from this index on. They end at the end of the file, or at an error.
pub fn events_from(path: &Path, index: u64) -> impl Iterator<Item = Event> + use<> {
    let mut reader = open_near(path, index).or_else(|| Reader::open(path).ok());
    std::iter::from_fn(move || reader.as_mut()?.next_from(index))
}

/// The events with these indexes, which must increase, as far as the file can be read.
pub fn select(path: &Path, indexes: impl IntoIterator<Item = u64>) -> impl Iterator<Item = Event> {
    let mut reader = Reader::open(path).ok();
    let mut position = 0;
    let mut ahead: Option<Event> = None;

    indexes.into_iter().filter_map(move |index| {
        if ahead.as_ref().is_none_or(|event| event.index < index) {
            if index.saturating_sub(position) > FAR {
                reader = open_near(path, index).or(reader.take());
            }
            (ahead, position) = (reader.as_mut()?.next_from(index), index);
        }
        ahead.take_if(|event| event.index == index)
    })
}

/// Opens the file shortly before this index. Returns `None` if it cannot be searched, for example
/// because it is compressed.
fn open_near(path: &Path, index: u64) -> Option<Reader> {
    let mut file = File::open(path).ok()?;
    let offset = line_before(&file, index).ok()??;
    file.seek(SeekFrom::Start(offset)).ok()?;
    Reader::of_file(file, &path.display().to_string(), &Reading::default()).ok()
}

/// The offset of a line that is not after the event with this index.
fn line_before(file: &File, index: u64) -> io::Result<Option<u64>> {
    let mut lines = BufReader::new(file);
    if leading_index(lines.fill_buf()?).is_none() {
        return Ok(None);
    }

    let (mut low, mut high) = (0, file.metadata()?.len());
    while high.saturating_sub(low) > NEAR {
        let middle = lines.seek(SeekFrom::Start(low.midpoint(high)))?;
        let start = middle + lines.skip_until(b'\n')? as u64;
        lines.seek(SeekFrom::Start(start))?;

        if leading_index(lines.fill_buf()?).is_some_and(|own| own <= index) {
            low = start;
        } else {
            high = middle;
        }
    }
    Ok(Some(low))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::Write;

    use super::*;

    #[test]
    fn finds_the_same_events_in_a_plain_and_a_compressed_file() {
        let line = |index: u64| {
            let padding = "x".repeat(if index == 30_000 { 200_000 } else { 0 });
            format!(
                "{{\"index\":{index},\"process\":\"w0\",\"type\":\"info\",\"value\":\"{padding}\"}}\n"
            )
        };
        let text = String::from_iter((0..40_000).step_by(2).map(line));
        let compressed = zstd::encode_all(text.as_bytes(), 1).unwrap();

        for bytes in [text.as_bytes(), &compressed] {
            let mut file = tempfile::NamedTempFile::new().unwrap();
            file.write_all(bytes).unwrap();

            let wanted = [0, 7, 8, 12_344, 30_000, 30_002, 39_998, 50_000];
            let found = select(file.path(), wanted).map(|event| event.index);
            assert_eq!(
                Vec::from_iter(found),
                [0, 8, 12_344, 30_000, 30_002, 39_998]
            );

            let rest = events_from(file.path(), 39_995).map(|event| event.index);
            assert_eq!(Vec::from_iter(rest), [39_996, 39_998]);
        }
    }
}
