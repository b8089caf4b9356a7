//! Runs `fencepost check` on the kinds of histories and logs that users bring, and compares its
//! exit code and output with the expected ones.

mod cases;
mod doubts;
mod generated;
mod guesses;
mod incomplete;
mod kinds;
mod layouts;
mod leases;
mod libraries;
mod logs;
mod mutilated;
mod samples;
mod threads;

use std::io::Write;
use std::process::Stdio;

use crate::common::check::{of_file, program, said, through_pipe};

/// Builds events from lines of `process type f value`. A line's position is its index and time.
fn events(text: &str) -> String {
    let one = |(n, line): (usize, &str)| {
        let mut words = line.trim().splitn(4, ' ');
        let (process, kind, f) = (
            words.next().unwrap(),
            words.next().unwrap(),
            words.next().unwrap(),
        );
        let value = words.next().unwrap_or("null");
        format!(
            r#"{{"index":{n},"time":{n},"process":{process},"type":"{kind}","f":"{f}","key":"L","value":{value}}}"#
        )
    };
    let lines = text.lines().filter(|l| !l.trim().is_empty());
    lines.enumerate().map(|e| one(e) + "\n").collect()
}

const STALE: &str = "0 invoke write 1
    0 ok write 1
    0 invoke write 2
    0 ok write 2
    1 invoke read
    1 ok read 1";

struct Case {
    what: &'static str,
    text: String,
    args: &'static [&'static str],
    exit: i32,
    says: &'static [&'static str],
}

fn case(
    what: &'static str,
    text: impl Into<String>,
    args: &'static [&'static str],
    exit: i32,
    says: &'static [&'static str],
) -> Case {
    Case {
        what,
        text: text.into(),
        args,
        exit,
        says,
    }
}

/// Checks a text with options that are written as in a shell, and requires an exit code and words.
#[track_caller]
fn expect(text: impl AsRef<[u8]>, options: &str, exit: i32, says: &str) -> String {
    let options = shlex::split(options).unwrap();
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    let (code, said) = through_pipe(text.as_ref(), &options);
    assert!(code == exit && said.contains(says), "exit {code}: {said}");
    assert!(!said.contains("time=-"), "{said}");
    said
}

/// What the error says of a log that has no violation and no handoff.
const NO_HANDOFF: &str = "linearizable, but no lock ever had two different owners";

/// A log with one line per second, from 12:00:01.
fn log(lines: &[&str]) -> String {
    let line = |(n, line): (u32, &&str)| format!("ts=2026-03-01T12:00:{n:02}.1Z {line}\n");
    (1..).zip(lines).map(line).collect()
}

/// Appends a clean handoff of another lock to a logfmt log, so that it can pass. `like` is a line
/// without its time, in which HOST and VERB are replaced.
fn with_handoff(text: impl AsRef<str>, like: &str) -> String {
    let steps = [("y", "acquired"), ("y", "released"), ("z", "acquired")];
    let line = |(n, (host, verb)): (usize, (&str, &str))| {
        let rest = like.replace("HOST", host).replace("VERB", verb);
        format!(
            "ts=2026-03-01T12:01:0{n}.1Z {}\n",
            rest.replace("TOKEN", &(90 + n / 2).to_string())
        )
    };
    text.as_ref().to_owned() + &steps.into_iter().enumerate().map(line).collect::<String>()
}

/// Checks several files, given by name and text.
fn check_files(files: &[(impl AsRef<str>, impl AsRef<[u8]>)], options: &str) -> (i32, String) {
    let dir = tempfile::tempdir().unwrap();
    let mut command = program();
    command.current_dir(dir.path()).arg("check");
    for (name, text) in files {
        std::fs::write(dir.path().join(name.as_ref()), text).unwrap();
        command.arg(name.as_ref());
    }
    let out = command
        .args(shlex::split(options).unwrap())
        .output()
        .unwrap();
    (out.status.code().unwrap(), said(&out))
}

/// Checks several files as an `owner-mutex`, and requires an exit code and words.
#[track_caller]
fn expect_files(files: &[(&str, &str)], exit: i32, says: &str) {
    let (code, said) = check_files(files, "--model owner-mutex");
    assert!(code == exit && said.contains(says), "exit {code}: {said}");
}

/// Requires that a text is refused with a suggestion, and that the suggestion gives an exit code.
#[track_caller]
fn resolved_by(text: &str, options: &str, suggestion: &str, exit: i32) {
    expect(text, options, 6, suggestion);
    expect(text, &format!("{options} {suggestion}"), exit, "");
}

#[test]
fn every_kind_gets_its_answer_from_a_pipe_and_from_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut wrong = Vec::new();
    let more = [
        kinds::order(),
        kinds::values(),
        kinds::answers(),
        kinds::names(),
        kinds::passed_over(),
        kinds::operations(),
    ];
    for c in cases::cases().into_iter().chain(more.into_iter().flatten()) {
        let path = dir.path().join("history");
        std::fs::write(&path, &c.text).unwrap();
        let piped = through_pipe(c.text.as_bytes(), c.args);
        let filed = of_file(&path, c.args);
        for (from, (code, text)) in [("pipe", piped), ("file", filed)] {
            let missing: Vec<_> = c.says.iter().filter(|s| !text.contains(**s)).collect();
            if code != c.exit || !missing.is_empty() || text.contains('\u{1b}') {
                wrong.push(format!(
                    "{} ({from}): exit {code}, lacks {missing:?}:\n{text}",
                    c.what
                ));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Closing the output pipe early causes neither a panic nor a different exit code.
#[test]
fn a_closed_pipe_ends_quietly() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("stale.jsonl");
    std::fs::write(&path, events(STALE)).unwrap();
    for (args, code) in [
        (
            vec!["check", path.to_str().unwrap(), "--model", "register"],
            1,
        ),
        (vec!["list"], 0),
    ] {
        let mut child = program()
            .args(&args)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        drop(child.stdout.take());
        let out = child.wait_with_output().unwrap();
        assert_eq!(out.status.code(), Some(code), "{args:?}: {}", said(&out));
        assert!(out.stderr.is_empty(), "{}", said(&out));
    }
}

/// A damaged stream is malformed, but the events before the damage are still checked.
#[test]
fn damaged_compression_says_where_and_judges_the_rest() {
    let mut more = STALE.to_owned();
    for n in 0..4000 {
        more += &format!("\n{} invoke write {n}\n{} ok write {n}", n % 7, n % 7);
    }
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::none());
    packed.write_all(events(&more).as_bytes()).unwrap();
    let good = packed.finish().unwrap();
    let middle = good.len() / 2;
    let mut ended = good.clone();
    ended[middle..].fill(0xff);
    // This change still decompresses, but to different text.
    let mut changed = good.clone();
    changed[middle] ^= 0x55;
    for (packed, says) in [
        (&ended[..], "the gzip stream is damaged"),
        (&changed[..], "the gzip stream is damaged"),
        (&good[..middle], "the gzip stream is truncated"),
        (&good[..good.len() - 4], "the gzip stream is truncated"),
    ] {
        let (code, text) = through_pipe(packed, &["--model", "register"]);
        assert_eq!(code, 6, "{text}");
        assert!(
            text.contains(says) && text.contains("before it: violated"),
            "{text}"
        );
    }
}

#[test]
fn a_counterexample_lists_the_operation_that_it_names() {
    let operations = [
        ("write", 1),
        ("write", 2),
        ("read", 2),
        ("read", 1),
        ("read", 1),
    ];
    let mut history = String::new();
    for (process, (f, value)) in operations.into_iter().enumerate() {
        for kind in ["invoke", "ok"] {
            history += &format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n");
        }
    }
    let printed = expect(history, "--model register", 1, "before event #7");
    assert!(printed.contains("  #7 "), "{printed}");
}
