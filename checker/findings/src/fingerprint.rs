//! Derives what tells a violation from others with the same symptom. A fingerprint must survive an
//! unrelated edit, so it has no line numbers, request numbers, times or ids.

use fencepost_checker::verdict::CheckResult;
use fencepost_history::body::{Body, FaultStatus, NodeExit, worker_named};
use fencepost_history::{Event, F, Process};

use crate::failure::Failure;
use crate::kind::Kind;

const ENDS: &str = "ends by itself";
const LASTS: &str = "lasts";
const STUCK_IN: &str = "stuck in ";
/// The most words that are kept of a crash's cause.
const WORDS: usize = 16;

/// The fingerprint of `failure`, which `check` has found on `lock`, if its symptom has one.
pub fn of(
    failure: &Failure,
    check: &CheckResult,
    lock: Option<&str>,
    events: &[Event],
) -> Option<String> {
    let mut later = events.iter().filter(|event| event.time >= failure.time);
    if failure.is_crash() {
        return later.find_map(|event| match Body::decode(event) {
            Body::NodeExit(exit) => Some(of_exit(&exit)),
            _ => None,
        });
    }
    if let Some(hang) = &failure.hang {
        // Compilers number the closures of a function.
        let function = &hang.source.frames.first()?.function;
        return Some(format!(
            "{STUCK_IN}{}",
            function.replace(char::is_numeric, "")
        ));
    }
    let mut later = later.filter(|event| event.key.as_deref() == lock);
    let has_ended = match failure.key().kind {
        Kind::StaleClaim => {
            let holder = check.details.grants.first()?.who.worker;
            let has_ended = later.any(|event| reports_loss(event, holder));
            if !has_ended && is_released_early(events, failure.time, lock, holder) {
                return None;
            }
            has_ended
        }
        Kind::StaysTaken => later.any(|event| matches!(Body::decode(event), Body::Granted(_))),
        _ => return None,
    };
    Some(if has_ended { ENDS } else { LASTS }.into())
}

/// Whether `worker` was told to release `lock` within a third of a lease after `time`, or after a
/// later heal, before which it may not have reached a server. A client that notices a loss at its
/// next renewal then looks like one that never does.
fn is_released_early(events: &[Event], time: i64, lock: Option<&str>, worker: Option<u32>) -> bool {
    let mut lease_ms = None;
    let mut can_notice_from = time;

    for event in events {
        let is_on_lock = event.key.as_deref() == lock;
        let is_later_release = is_on_lock && event.time >= time && F::Release.is(&event.f);
        match Body::decode(event) {
            Body::Fault(fault) if fault.status == Some(FaultStatus::Healed) => {
                can_notice_from = can_notice_from.max(event.time);
            }
            Body::Granted(granted) if is_on_lock && event.time <= time => {
                lease_ms = granted.ttl_ms.flatten();
            }
            Body::Call(call) if is_later_release && call.worker == worker => {
                let waited_ms = (event.time - can_notice_from) as f64 / 1e6;
                return lease_ms.is_some_and(|lease_ms| waited_ms < lease_ms / 3.0);
            }
            _ => {}
        }
    }
    false
}

fn reports_loss(event: &Event, worker: Option<u32>) -> bool {
    let is_own = matches!(&event.process, Process::Named(name) if worker_named(name) == worker);
    is_own && matches!(Body::decode(event), Body::Lost { .. })
}

pub(crate) fn of_exit(exit: &NodeExit) -> String {
    let log: Vec<&str> = exit.log.iter().flatten().map(|line| &**line).collect();
    of_crash(&log, exit.reason.as_deref().unwrap_or_default())
}

/// Whether a runtime begins the report of an uncaught error with this line.
pub fn is_error(line: &str) -> bool {
    let first_word = line.split([' ', ':']).next().unwrap_or_default();
    let is_type = ["Error", "Exception", "Rejection"]
        .iter()
        .any(|end| first_word.ends_with(end));
    let starts = ["panic: ", "fatal error: ", "Caused by: "];
    is_type || starts.iter().any(|start| line.starts_with(start)) || line.contains(" panicked at ")
}

/// The first line of the cause in a process's last output. If no line reports an error, the last
/// one may be routine, so only a process that chose to exit is taken at its last word.
pub fn of_crash(log: &[&str], exit: &str) -> String {
    let mentioning = |words: &[&str]| {
        let mentions = |line: &&str| words.iter().any(|word| line.to_lowercase().contains(word));
        log.iter().position(mentions)
    };
    let cause = log.iter().position(|line| is_error(line.trim()));
    let cause = cause.or_else(|| mentioning(&["panic", "fatal", "assert"]));
    let line = match cause {
        // Rust prints the place first, and the message on the next line.
        Some(at) if log[at].contains(" panicked at ") => log.get(at + 1).or(log.get(at)),
        Some(at) => log.get(at),
        None => log.last().filter(|_| !exit.contains("signal")),
    };
    line.map_or(exit.into(), |line| masked(&message(line)))
}

/// The message of a JSON log record, or any other line as it is.
fn message(line: &str) -> String {
    // A long record may have been cut off, so it is not parsed as a whole.
    let value = ["\"msg\":", "\"message\":"].iter().find_map(|key| {
        let (_, rest) = line.split_once(key)?;
        serde_json::Deserializer::from_str(rest)
            .into_iter::<String>()
            .next()?
            .ok()
    });
    value.unwrap_or_else(|| line.into())
}

/// Replaces each run of words that vary, such as numbers, ids, dates and paths, with `*`.
fn masked(line: &str) -> String {
    const CALENDAR: &str =
        "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun";
    let varies = |word: &str| {
        word.contains(|c: char| c.is_numeric() || c == '/')
            || CALENDAR.split(' ').any(|name| name == word)
    };
    let words = line.split_whitespace();
    let mut words: Vec<&str> = words
        .map(|word| if varies(word) { "*" } else { word })
        .collect();
    words.dedup();
    words.truncate(WORDS);
    words.join(" ")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_hold_that_the_case_ends_at_once_does_not_show_whether_it_lasts() {
        for (healed_ms, released_ms, is_early) in [(0, 30, true), (0, 600, false), (500, 600, true)]
        {
            let history = [
                r#"{"time":0,"process":0,"type":"ok","f":"acquire","key":"a","value":{"owner":"o","ttl_ms":1000}}"#.to_owned(),
                format!(r#"{{"time":{},"process":"nemesis","type":"info","f":"fault","value":{{"id":"f1","fault":"cut","kind":"cut","action":"heal","targets":["worker:0"],"status":"healed"}}}}"#, healed_ms * 1_000_000),
                format!(r#"{{"time":{released_ms}000000,"process":0,"type":"invoke","f":"release","key":"a","value":{{"worker":0,"owner":"o"}}}}"#),
            ];
            let file = tempfile::NamedTempFile::with_suffix(".jsonl").unwrap();
            std::fs::write(&file, history.join("\n")).unwrap();
            let records = fencepost_history::Reader::open(file.path()).unwrap();
            let events = Vec::from_iter(records.map(|record| record.unwrap().event));

            assert_eq!(is_released_early(&events, 1, Some("a"), Some(0)), is_early);
        }
    }

    #[test]
    fn a_crash_is_known_by_its_cause_without_the_parts_that_vary() {
        for (log, wanted) in [
            (
                "12:01 serving|panic: index 7 out of range|goroutine 9",
                "panic: index * out of range",
            ),
            (
                "Traceback|File \"a.py\", line 3|KeyError: 'fp1a2b-held'",
                "KeyError: *",
            ),
            (
                "thread 'main' panicked at src/a.rs:3:9:|the log has a gap",
                "the log has a gap",
            ),
            (
                r#"{"level":"fatal","ts":"2020","msg":"no snapshot","error":"cut o"#,
                "no snapshot",
            ),
            (
                "1:M 02 Jan 2020 10:00 # Cannot open /tmp/run/data",
                "* # Cannot open *",
            ),
        ] {
            assert_eq!(
                of_crash(&Vec::from_iter(log.split('|')), "exit status: 2"),
                wanted
            );
        }
        assert_eq!(of_crash(&["a routine line"], "signal 11"), "signal 11");
    }
}
