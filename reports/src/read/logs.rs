//! Selects the lines of server and worker logs from the time of a violation, by their timestamps.
//! It knows no service's wording, and prefers the lines that are rare at other times.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::ops::RangeInclusive;
use std::path::Path;

use fencepost_checker::json_log;

use crate::words::clip;

const MAX_FILES: usize = 40;
/// The most lines that are kept from one log. The rest are only counted.
const MAX_LINES: usize = 8;
/// The most shapes of line that are told apart in one log.
const MAX_SHAPES: usize = 10_000;
const MAX_LINE: u64 = 64 << 10;
const MAX_TEXT: usize = 400;
const SERVER_LOG: &str = "node-";
const DAY: i64 = 86_400_000;

/// The lines of one log within a time range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Log {
    pub name: String,
    pub lines: Vec<String>,
    pub more: u64,
    /// The positions in `lines`, beginning with that of the line that is rarest in its log.
    by_rarity: Vec<usize>,
}

impl Log {
    pub(crate) fn is_of_server(&self) -> bool {
        self.name.starts_with(SERVER_LOG)
    }

    /// Names the log after its server, as the rest of a finding does: `server 0` for `node-0`.
    pub(crate) fn writer(&self) -> String {
        match self.name.strip_prefix(SERVER_LOG) {
            Some(number) if number.parse::<u32>().is_ok() => format!("server {number}"),
            _ => self.name.clone(),
        }
    }

    /// The `count` rarest lines, in their order in the log.
    pub(crate) fn rarest(&self, count: usize) -> impl Iterator<Item = &String> {
        let mut positions = Vec::from_iter(self.by_rarity.iter().take(count));
        positions.sort_unstable();
        positions.into_iter().map(|position| &self.lines[*position])
    }
}

/// What the lines of one logging statement have in common: their first words without a digit.
pub(crate) fn shape(line: &str) -> String {
    const WORDS: usize = 14;
    let words = line.split(|c: char| !c.is_alphanumeric());
    let words = words.filter(|word| !word.is_empty() && !word.contains(char::is_numeric));
    Vec::from_iter(words.take(WORDS)).join(" ")
}

/// What one log has of one shape.
#[derive(Default)]
struct Statement {
    /// How many of its lines lie outside the time range.
    elsewhere: u64,
    /// The number and the text of its last line within the range.
    last: Option<(u64, String)>,
}

/// Recognises the lines that a server prints whenever it starts, which explain no violation. They
/// are those that the log has once at its very beginning, and again directly after its first line.
#[derive(Default)]
struct Banner {
    /// The shape and the time of the log's first line.
    first: Option<(String, i64)>,
    /// How often each shape occurs at the beginning.
    shapes: HashMap<String, usize>,
    last_start: i64,
}

impl Banner {
    /// A banner is printed within this many milliseconds, and has at least this many lines.
    const DURATION: i64 = 500;
    const LINES: usize = 3;

    /// Takes the lines in order. `at` is the time of the line in milliseconds.
    fn has(&mut self, shape: &str, at: i64) -> bool {
        let (first, began) = self.first.get_or_insert_with(|| (shape.into(), at));
        let is_soon_after = |start: i64| (at - start).rem_euclid(DAY) <= Banner::DURATION;
        if shape == first {
            self.last_start = at;
        }
        if is_soon_after(*began) && self.shapes.len() < MAX_SHAPES {
            *self.shapes.entry(shape.into()).or_default() += 1;
        }

        let is_once = |shape: &str| self.shapes.get(shape) == Some(&1);
        let is_banner =
            is_once(first) && (is_soon_after(*began) || self.shapes.len() >= Banner::LINES);
        is_banner && is_once(shape) && is_soon_after(self.last_start)
    }
}

/// Reads the log lines between `from` and `to`, in nanoseconds since the RFC 3339 time `started`.
/// A log's times may have whole seconds, so the range is widened. Lines without a time are skipped.
pub(crate) fn between(folder: &Path, started: &str, from: i64, to: i64) -> Vec<Log> {
    let Some(began) = time_of_day(started) else {
        return Vec::new();
    };
    let (from, to) = (from / 1_000_000 - 500, to / 1_000_000 + 1_500);
    let entries = std::fs::read_dir(folder.join("logs")).into_iter().flatten();
    let mut files: Vec<_> = entries.flatten().map(|e| e.path()).collect();
    files.sort();

    let logs = files.iter().take(MAX_FILES);
    logs.filter_map(|path| select(path, began, from..=to))
        .collect()
}

/// The rarest lines of one log within `range`, which counts milliseconds from the time of day
/// `began`.
fn select(path: &Path, began: i64, range: RangeInclusive<i64>) -> Option<Log> {
    let mut input = BufReader::new(File::open(path).ok()?);
    let mut statements: HashMap<String, Statement> = HashMap::new();
    let (mut line, mut in_range, mut banner) = (Vec::new(), 0, Banner::default());
    let is_of_server = path.file_name()?.to_string_lossy().starts_with(SERVER_LOG);
    while let Ok(1..) = (&mut input).take(MAX_LINE).read_until(b'\n', &mut line) {
        let text = String::from_utf8_lossy(&line);
        if let Some(at) = time_of_day(&text).map(|time| (time - began).rem_euclid(DAY)) {
            let has_room = statements.len() < MAX_SHAPES;
            let shape = if has_room {
                shape(&text)
            } else {
                String::new()
            };
            let is_banner = is_of_server && banner.has(&shape, at);
            let statement = statements.entry(shape).or_default();
            if range.contains(&at) && !is_banner {
                in_range += 1;
                statement.last = Some((in_range, quoted(&text, (began + at) % DAY)));
            } else {
                statement.elsewhere += 1;
            }
        }
        line.clear();
    }

    let statements = statements.into_values();
    let mut chosen: Vec<_> = statements
        .filter_map(|s| Some((s.elsewhere, s.last?)))
        .collect();
    chosen.sort_by_key(|(elsewhere, (number, _))| (*elsewhere, Reverse(*number)));
    chosen.truncate(MAX_LINES);

    let mut ranked = Vec::from_iter(chosen.into_iter().map(|(_, line)| line).enumerate());
    ranked.sort_by_key(|(_, (number, _))| *number);
    let mut by_rarity = Vec::from_iter(0..ranked.len());
    by_rarity.sort_by_key(|position| ranked[*position].0);
    (in_range > 0).then(|| Log {
        name: clip(&path.file_stem().unwrap_or_default().to_string_lossy(), 60),
        more: in_range - ranked.len() as u64,
        lines: ranked.into_iter().map(|(_, (_, text))| text).collect(),
        by_rarity,
    })
}

/// A line as the report shows it. `at` is its time in milliseconds since midnight.
fn quoted(line: &str, at: i64) -> String {
    let (hour, minute, second) = (at / 3_600_000, at / 60_000 % 60, at / 1_000 % 60);
    let time = format!("{hour:02}:{minute:02}:{second:02}.{:03}", at % 1_000);
    let record = json_log::readable(line).map(|text| format!("{time}  {text}"));
    clip(record.as_deref().unwrap_or(line.trim_end()), MAX_TEXT)
}

/// Parses the first `hh:mm:ss` of a line, with any fraction, as milliseconds since midnight.
fn time_of_day(line: &str) -> Option<i64> {
    let bytes = line.as_bytes();
    let two = |at: usize| -> Option<i64> {
        let (a, b) = (bytes.get(at)?, bytes.get(at + 1)?);
        (a.is_ascii_digit() && b.is_ascii_digit())
            .then(|| i64::from(a - b'0') * 10 + i64::from(b - b'0'))
    };
    for at in 0..bytes.len().min(200) {
        let colons = bytes.get(at + 2) == Some(&b':') && bytes.get(at + 5) == Some(&b':');
        if !colons {
            continue;
        }
        if let (Some(h), Some(m), Some(s)) = (two(at), two(at + 3), two(at + 6))
            && h < 24
            && m < 60
        {
            let fraction = bytes.get(at + 8).filter(|b| matches!(b, b'.' | b','));
            let digit = |n: usize| {
                let digit = fraction
                    .and(bytes.get(at + 9 + n))
                    .filter(|b| b.is_ascii_digit());
                digit.map_or(0, |d| i64::from(d - b'0'))
            };
            let ms = digit(0) * 100 + digit(1) * 10 + digit(2);
            return Some(((h * 60 + m) * 60 + s) * 1_000 + ms);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_json_record_keeps_a_time() {
        let record = r#"{"ts":"13:50:16","msg":"lost","term":2}"#;
        assert_eq!(quoted(record, 49_816_000), "13:50:16.000  lost term=2");
    }

    #[test]
    fn every_service_writes_the_time_in_its_own_way() {
        let wanted = ((13 * 60 + 50) * 60 + 16) * 1_000 + 790;
        for line in [
            "29836:M 17 Dec 2026 13:50:16.790 # Server initialized",
            r#"{"level":"warn","ts":"2026-12-17T13:50:16.790Z","msg":"lost"}"#,
            "2026-12-17 13:50:16,790 [myid:1] - INFO",
        ] {
            assert_eq!(time_of_day(line), Some(wanted), "{line}");
        }
        assert_eq!(time_of_day("2026-12-17T13:50:16Z"), Some(wanted - 790));
        for line in ["", "listening on 10.0.0.1:80:90:99", "no time"] {
            assert_eq!(time_of_day(line), None, "{line}");
        }
    }

    #[test]
    fn banner_of_a_restart_is_not_quoted() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("logs")).unwrap();
        let banner = |time: &str| format!("{time} starting\n{time} configured\n{time} ready\n");
        let text = banner("10:00:00") + &banner("10:00:09") + "10:00:09 lost its data\n";
        std::fs::write(folder.path().join("logs/node-0.log"), text).unwrap();

        let logs = between(folder.path(), "2026-12-17T10:00:00Z", 0, 9_000_000_000);

        assert_eq!(logs[0].lines, ["10:00:09 lost its data"]);
    }

    #[test]
    fn rare_lines_of_the_time_range_are_quoted() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("logs")).unwrap();
        let mut text = String::from("23:59:50.000 line 1\nno time\n00:00:00.500 revoked\n");
        text.extend((0..12).map(|n| format!("00:00:0{}.000 line {n}\n", n % 3)));
        std::fs::write(folder.path().join("logs/node-0.log"), text).unwrap();
        // Ten seconds before midnight.
        let logs = between(
            folder.path(),
            "2026-12-17T23:59:50Z",
            10_000_000_000,
            12_000_000_000,
        );
        assert_eq!(
            logs[0].lines,
            ["00:00:00.500 revoked", "00:00:02.000 line 11"]
        );
        assert_eq!(logs[0].more, 11);
        assert!(logs[0].rarest(1).eq(&logs[0].lines[..1]));
    }
}
