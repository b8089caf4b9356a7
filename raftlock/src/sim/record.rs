//! Records a simulated run in the harness's history format, with the simulation's true time.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use fencepost_history::{Body, Event, EventType, F, Process, Stamp, Writer};
use tokio::time::Instant;

use super::process;

thread_local! {
    static RECORD: RefCell<Option<Record>> = const { RefCell::new(None) };
}

struct Record {
    start: Instant,
    events: Vec<Event>,
    broken: Vec<String>,
    done: BTreeMap<String, u64>,
    process: u64,
    faulted: bool,
}

/// Starts a new history.
pub(crate) fn begin(start: Instant) {
    let record = Record {
        start,
        events: Vec::new(),
        broken: Vec::new(),
        done: BTreeMap::new(),
        process: 0,
        faulted: false,
    };
    RECORD.set(Some(record));
}

/// Ends the history. Returns its events, the violations that clients observed, and the counts from
/// [`done`].
pub(crate) fn end() -> (Vec<Event>, Vec<String>, BTreeMap<String, u64>) {
    RECORD.take().map_or_else(Default::default, |record| {
        (record.events, record.broken, record.done)
    })
}

fn with<T: Default>(act: impl FnOnce(&mut Record) -> T) -> T {
    RECORD
        .with_borrow_mut(|record| record.as_mut().map(act))
        .unwrap_or_default()
}

impl Record {
    fn time(&self) -> i64 {
        process::since(self.start).as_nanos() as i64
    }

    fn push(
        &mut self,
        process: Process,
        kind: EventType,
        f: F,
        key: Option<&str>,
        body: Body,
        error: Option<&str>,
    ) {
        let event = Event {
            index: self.events.len() as u64,
            time: self.time(),
            process,
            kind,
            f: f.shared(),
            key: key.map(Arc::from),
            value: body.encode(),
            error: error.map(Arc::from),
        };
        self.events.push(event);
    }
}

/// Allocates a new logical process number.
pub(crate) fn process() -> u64 {
    with(|record| {
        record.process += 1;
        record.process
    })
}

/// Records the start or end of a client's operation.
pub(crate) fn op(process: u64, kind: EventType, f: F, key: &str, body: Body, error: Option<&str>) {
    with(|record| record.push(Process::Client(process), kind, f, Some(key), body, error));
}

/// Records an event that is not a client operation.
pub(crate) fn note(who: &str, f: F, key: Option<&str>, body: Body) {
    with(|record| {
        record.faulted |= f == F::Fault;
        record.push(
            Process::Named(Arc::from(who)),
            EventType::Info,
            f,
            key,
            body,
            None,
        )
    });
}

/// Returns true if any fault has been injected.
pub(crate) fn faulted() -> bool {
    with(|record| record.faulted)
}

/// Counts an event that runs are expected to reach, so that tests notice if they never do.
pub(crate) fn done(what: &str) {
    with(|record| *record.done.entry(what.to_owned()).or_default() += 1);
}

/// Records a violation that a client observed.
pub(crate) fn broken(what: String) {
    with(|record| {
        let at = record.time() / 1_000_000;
        record.broken.push(format!("at {at} ms: {what}"));
    });
}

/// The current position in the history. A request sent now comes after the last recorded event.
pub(crate) fn stamp() -> Stamp {
    with(|record| Stamp {
        index: record.events.len().saturating_sub(1) as u64,
        time: record.time(),
    })
}

/// Serialises the history in the format of `history.jsonl`.
pub(crate) fn text(events: &[Event]) -> Vec<u8> {
    let mut writer = Writer::new(Vec::new());
    let _ = writer.write_all(events);
    writer.into_inner()
}
