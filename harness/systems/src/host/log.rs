//! Finds and limits the logs of servers and workers, and picks the few lines that an error message
//! quotes, for example to show why a process did not start.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use bytesize::ByteSize;
pub use fencepost_findings::fingerprint::is_error;
use fencepost_history::without_colours;
use fencepost_reports::is_frame;

use super::log_pipe;

/// The number of log lines that an error message quotes.
const LINES: usize = 3;
/// The most characters that are quoted of one line.
const WIDTH: usize = 300;
/// The size limit of each log of a run.
pub const LIMIT: u64 = 16 << 20;
/// How many bytes at the end of a log are searched or kept, because they may explain a crash.
const TAIL: u64 = 64 << 10;

/// The logs of a node in the folder `dir`: its output, and then the copies of its own log files.
pub fn of_node(dir: &Path, node: usize) -> Vec<PathBuf> {
    let prefix = format!("node-{node}.file.");
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let copies = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(&prefix));
    let mut logs = Vec::from_iter(copies.map(|entry| entry.path()));
    logs.sort();
    logs.insert(0, dir.join(format!("node-{node}.log")));
    logs
}

/// Drops the middle of a log that is larger than `limit`. If it did, it returns a warning.
pub fn trim_log(path: &Path, limit: u64) -> Option<String> {
    let size = std::fs::metadata(path).ok()?.len();
    if size <= limit {
        return None;
    }
    let name = path.file_name()?.display();
    let shown = ByteSize(limit);
    let warning = format!("{name} exceeded {shown}, so only its start and its end were kept");
    let trim = || -> io::Result<()> {
        let mut log = File::options().read(true).append(true).open(path)?;
        let mut tail = vec![0; TAIL.min(limit / 4) as usize];
        let from = size - tail.len() as u64;
        log.read_exact_at(&mut tail, from)?;
        log.set_len(limit / 2)?;
        let note = format!("\n[fencepost: {warning}]\n");
        log.write_all(&[note.as_bytes(), &tail[..]].concat())
    };
    Some(match trim() {
        Ok(()) => warning,
        Err(e) => format!("{name} exceeded {shown}, and cannot be shortened: {e}"),
    })
}

/// Quotes the log of a program that failed to start. The first line is included, because many
/// programs name a wrong flag first and then print their usage.
pub(crate) fn excerpt(path: &Path) -> String {
    let last = last_lines(path);
    let end = last.join(" | ");
    match first_line(path) {
        _ if last.is_empty() => "its log is empty".into(),
        Some(first) if !last.contains(&first) => {
            format!("its log begins: {first}; and ends: {end}")
        }
        _ => format!("its log ends: {end}"),
    }
}

/// Quotes the end of a worker's standard error, unless it is empty.
pub fn last_words(path: &Path) -> Option<String> {
    let lines = last_worker_lines(path);
    (!lines.is_empty()).then(|| format!("its standard error ends: {}", lines.join(" | ")))
}

pub fn last_worker_lines(path: &Path) -> Vec<String> {
    // Python's tracebacks underline code, and name frames that have no source.
    let is_noise =
        |line: &str| line.chars().all(|c| "~^".contains(c)) || line.starts_with("File \"<");
    let mut lines = tail(path);
    lines.retain(|line| !is_noise(line));
    let last = last_of(&lines);
    // Node, Java, Go and Rust print a stack after the error.
    match lines.iter().rposition(|line| is_error(line)) {
        Some(at) if !last.contains(&lines[at]) => {
            let (error, end) = (&lines[at..at + 2], &last[last.len() - 1..]);
            // Node says only here that nobody listened for the error.
            let emitter = lines[at..].iter().filter(|l| l.starts_with("Emitted '"));
            let emitter: Vec<String> = emitter.take(1).cloned().collect();
            [error, &emitter, &["…".into()], end].concat()
        }
        _ => last,
    }
}

/// Extracts the cause and the first frames of a stack dump in a server's output. Frames are
/// indented. Go, Java and Rust print the cause before them, and Python after them.
pub fn start_of_dump(output: &str) -> Option<Vec<String>> {
    const BEFORE_FRAMES: usize = 4;
    let lines: Vec<&str> = output
        .lines()
        .filter(|line| !line.trim().is_empty())
        .collect();
    let frames = lines.iter().position(|line| is_frame(line))?;
    let mut quoted = lines[frames.saturating_sub(BEFORE_FRAMES)..].to_vec();
    let is_cause_last = !is_frame(lines.last()?);
    let end = quoted
        .len()
        .saturating_sub(if is_cause_last { LINES + 1 } else { 0 });
    if BEFORE_FRAMES + LINES < end {
        // A chain of errors has its root cause among the omitted lines.
        let omitted = BEFORE_FRAMES + LINES..end;
        let root = quoted[omitted.clone()].iter().find(|line| is_error(line));
        let summary = root.map_or(vec!["…"], |root| vec!["…", *root, "…"]);
        quoted.splice(omitted, summary);
    }
    Some(quoted.into_iter().map(plain).collect())
}

fn first_line(path: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).ok()?;
    file.take(TAIL).read_to_end(&mut bytes).ok()?;
    let text = String::from_utf8_lossy(&bytes);
    text.lines().map(plain).find(|line| !line.is_empty())
}

/// The last few lines of a log. The result is empty if the file is missing or empty.
pub fn last_lines(path: &Path) -> Vec<String> {
    last_of(&tail(path))
}

fn last_of(lines: &[String]) -> Vec<String> {
    let mut lines = lines.to_vec();
    lines.dedup();
    lines.split_off(lines.len().saturating_sub(LINES))
}

/// The non-empty lines in the last [`TAIL`] bytes of a log.
fn tail(path: &Path) -> Vec<String> {
    log_pipe::catch_up(path);
    let read = || -> std::io::Result<Vec<u8>> {
        let mut file = std::fs::File::open(path)?;
        let from = file.metadata()?.len().saturating_sub(TAIL);
        file.seek(SeekFrom::Start(from))?;
        let mut bytes = Vec::new();
        file.take(TAIL).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let bytes = read().unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    text.lines()
        .map(plain)
        .filter(|line| !line.is_empty())
        .collect()
}

/// Prepares a log line for quoting: removes control codes, masks secrets and limits its length.
fn plain(line: &str) -> String {
    let text = without_colours(line.into()).replace(char::is_control, "");
    fencepost_secrets::passwords::mask(text.trim())
        .chars()
        .take(WIDTH)
        .collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_error_is_quoted_even_if_a_stack_follows_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for error in [
            "TypeError: it broke",
            "Error [ERR_X]: it broke",
            "[UnhandledPromiseRejection: it broke] {",
            "Exception in thread \"main\" java.io.IOException: it broke",
            "panic: it broke",
            "thread 'main' panicked at a.rs:1:1:\nit broke",
        ] {
            let log = format!("Error: earlier\n{error}\n  at a\n  at b\n  at c\n\nthe end\n");
            std::fs::write(&file, log).unwrap();
            let words = last_words(file.path()).unwrap();
            assert!(
                words.contains("it broke") && words.ends_with("… | the end"),
                "{words}"
            );
        }
    }

    #[test]
    fn a_dump_is_quoted_where_it_states_its_cause() {
        let go = format!(
            "{}panic: nil pointer\n\ngoroutine 1:\nmain.end()\n\tfsm.go:7\n{}",
            "routine\n".repeat(9),
            "other()\n\tother.go:1\n".repeat(50)
        );
        let quoted = start_of_dump(&go).unwrap();
        assert_eq!(
            quoted[1..5],
            [
                "panic: nil pointer",
                "goroutine 1:",
                "main.end()",
                "fsm.go:7"
            ]
        );
        assert!(quoted.len() < 10, "{quoted:?}");
        let python = format!("Traceback:\n{}KeyError: 7", "  File x\n".repeat(50));
        assert_eq!(
            start_of_dump(&python).unwrap().last().unwrap(),
            "KeyError: 7"
        );
        assert_eq!(start_of_dump("fatal: no disk"), None);
    }

    #[test]
    fn indented_log_lines_are_not_taken_for_a_dump() {
        let routine = "    2020-02-03T12:00:01 [INFO] raft: snapshot complete\n".repeat(9);
        assert_eq!(start_of_dump(&routine), None);
        let dump = format!("{routine}panic: nil map\n\ngoroutine 1:\nmain.end()\n\tfsm.go:7\n");
        let quoted = start_of_dump(&dump).unwrap();
        assert_eq!(quoted[1], "panic: nil map", "{quoted:?}");
    }

    #[test]
    fn a_long_dump_keeps_the_first_error_of_a_chain() {
        let frames = "  File \"a.py\"\n".repeat(12);
        let dump =
            format!("Traceback:\n{frames}KeyError: 7\nTraceback:\n{frames}OSError: unreadable");
        let quoted = start_of_dump(&dump).unwrap().join("|");
        assert!(quoted.contains("…|KeyError: 7|…"), "{quoted}");
        assert!(quoted.ends_with("OSError: unreadable"), "{quoted}");
    }

    #[test]
    fn the_last_lines_of_a_log() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("node-0.log");
        assert!(last_lines(&path).is_empty());
        let long = "x".repeat(10_000);
        std::fs::write(
            &path,
            "\u{1b}[2m12:00\u{1b}[0m \u{1b}[31mERROR\u{1b}[0m it broke",
        )
        .unwrap();
        assert_eq!(last_lines(&path), ["12:00 ERROR it broke"]);
        std::fs::write(&path, format!("{long}\none\n\ntwo\n three \u{7}\nfour\n\n")).unwrap();
        assert_eq!(last_lines(&path), ["two", "three", "four"]);
        let traceback =
            "File \"a.py\", line 3\n  f()\n  ~^^\nFile \"<frozen os>\"\nKeyError\nKeyError";
        std::fs::write(&path, traceback).unwrap();
        assert_eq!(
            last_words(&path).unwrap(),
            "its standard error ends: File \"a.py\", line 3 | f() | KeyError"
        );
        // A server may underline the wrong part of its configuration.
        std::fs::write(&path, "port = x\n       ^").unwrap();
        assert_eq!(last_lines(&path), ["port = x", "^"]);
        std::fs::write(&path, &long).unwrap();
        assert_eq!(last_lines(&path), ["x".repeat(WIDTH)]);
    }
}
