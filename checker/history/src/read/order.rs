//! Determines the real-time order of the events that are read from a history file. Each event gets
//! an index and a rank. A lower rank means earlier, and equal ranks mean concurrent, as for events
//! with the same time in a file without indexes.

use std::mem::take;
use std::sync::Arc;

use hashbrown::HashMap;

use crate::error::{NAMED, ReadError, STEPS_BACK, Warnings};
use crate::names::{CONTROLLER, NEMESIS};
use crate::raw::{MEMBERS, RawEvent, RawProcess};
use crate::strange::Strange;
use crate::{Event, EventType, Process};

/// An event with its place in the file and in real-time order.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    pub event: Event,
    /// Line of the file, from 1.
    pub line: u64,
    /// The event's position in real time. A lower rank is earlier, and equal ranks are concurrent.
    /// If the file has indexes, the rank is the index. Otherwise events of equal time share a
    /// rank.
    pub rank: u64,
}

/// Assigns each event its index and rank, and warns about anomalies in their order.
pub(crate) struct Orderer {
    indexed: Option<bool>,
    next_index: u64,
    rank: u64,
    last_time: Option<i64>,
    nameless: Option<Arc<str>>,
    /// The numbers assigned to clients that have names.
    pub names: Names,
    pub strange: Strange,
    /// The events have no index, and their time stepped back.
    pub back: bool,
    /// Whether there was an invocation without a key, and one with a key.
    pub keyed: [bool; 2],
}

impl Default for Orderer {
    fn default() -> Self {
        Orderer {
            indexed: None,
            next_index: 0,
            rank: 0,
            last_time: None,
            nameless: None,
            names: Names::default(),
            strange: Strange::new(MEMBERS),
            back: false,
            keyed: [false; 2],
        }
    }
}

/// Assigns process numbers to clients that are identified by name.
#[derive(Default)]
pub(crate) struct Names(HashMap<Arc<str>, u64>);

impl Names {
    /// The first assigned number. It is high, because other tools number their processes from 0.
    pub(crate) const FIRST: u64 = 1_000_000_000;

    /// Replaces a client's name by its number. A process keeps its name only while all its events
    /// are `info`.
    pub(crate) fn number(&mut self, process: &mut Process, kind: EventType) {
        let Process::Named(name) = process else {
            return;
        };
        if matches!(&**name, NEMESIS | CONTROLLER) {
            return;
        }
        let next = Self::FIRST + self.0.len() as u64;
        let number = match kind {
            EventType::Info => self.0.get(name).copied(),
            _ => Some(*self.0.entry(name.clone()).or_insert(next)),
        };
        if let Some(n) = number {
            *process = Process::Client(n);
        }
    }

    pub(crate) fn all(&self) -> Vec<(u64, Arc<str>)> {
        let mut all: Vec<_> = self.0.iter().map(|(n, i)| (*i, n.clone())).collect();
        all.sort_unstable();
        all
    }
}

fn missing(member: &str, line: u64, others: &[Arc<str>]) -> ReadError {
    let others: Vec<_> = others.iter().take(8).map(|n| crate::printable(n)).collect();
    let others = match others.is_empty() {
        true => String::new(),
        false => format!(" beside {}", others.join(", ")),
    };
    let what = format!(
        "{member} is missing{others}; if it has another name here, use --fields {member}=NAME"
    );
    ReadError::malformed(line, what)
}

impl Orderer {
    /// Turns `raw` into a record, and leaves it empty.
    #[inline]
    pub(crate) fn place(
        &mut self,
        raw: &mut RawEvent,
        line: u64,
        warnings: &mut Warnings,
    ) -> Result<Record, ReadError> {
        raw.own();
        let RawProcess::Is(mut process) = take(&mut raw.process) else {
            return Err(missing("process", line, &raw.strange));
        };
        let Some(kind) = raw.kind else {
            return Err(missing("type", line, &raw.strange));
        };
        if matches!(process, Process::Named(_)) {
            self.names.number(&mut process, kind);
            if matches!(process, Process::Client(_)) {
                warnings.add(line, NAMED);
            }
        }
        if matches!(process, Process::Client(_)) {
            self.keyed[usize::from(raw.key.is_some())] |= kind == EventType::Invoke;
            let known = u32::from(raw.members) & ((1 << MEMBERS.len()) - 1);
            self.strange
                .note(kind as u8, line, known, raw.strange.iter());
        }
        let f = match (raw.f.take(), &process) {
            (Some(f), _) => f,
            // The nemesis events of other tools may have no `f`.
            (None, Process::Named(_)) => self.nameless.get_or_insert_with(|| Arc::from("")).clone(),
            (None, Process::Client(_)) => {
                return Err(missing("f", line, &raw.strange));
            }
        };
        let indexed = *self.indexed.get_or_insert(raw.index.is_some());
        if indexed != raw.index.is_some() {
            let what = "some events have an index and some have none; use --fields index=- to order them by their times and lines";
            return Err(ReadError::malformed(line, what));
        }
        let index = raw.index.unwrap_or(self.next_index);
        self.next_index = index.saturating_add(1);
        let stepped = match (raw.time, self.last_time) {
            (Some(now), Some(before)) => {
                if now < before {
                    warnings.add(line, STEPS_BACK);
                    self.back |= !indexed;
                }
                now != before
            }
            _ => true,
        };
        self.rank += u64::from(stepped);
        let time = raw.time.or(self.last_time).unwrap_or(0);
        if raw.time.is_some() {
            self.last_time = raw.time;
        }
        Ok(Record {
            event: Event {
                index,
                time,
                process,
                kind,
                f,
                key: raw.key.take(),
                value: take(&mut raw.value),
                error: raw.error.take(),
            },
            line,
            rank: if indexed { index } else { self.rank },
        })
    }

    pub(crate) fn indexed(&self) -> bool {
        self.indexed.unwrap_or(true)
    }
}
