//! Turns operations into the events of a history.

use std::sync::Arc;

use hashbrown::HashMap;

use super::calls::Call;
use super::entry::{Entry, Extent};
use super::settings::Place;
use crate::read::Record;
use crate::read::order::Names;
use crate::{Event, EventType, Process, Value};

/// The fields that the value of a lock operation may have.
const LOCK_FIELDS: [&str; 7] = ["owner", "fence", "ttl_ms", "ttl", "mode", "weight", "held"];

/// The invocation or the completion of a call.
struct Step {
    /// Its place in real time. Steps with the same one are concurrent.
    order: i64,
    call: u32,
    completes: bool,
}

/// The events of imported logs, in order. They are made when they are asked for.
pub(super) struct Events {
    entries: Vec<Entry>,
    calls: Vec<Call>,
    steps: Vec<Step>,
    /// The process of each call.
    processes: Vec<u64>,
    pub names: Vec<(u64, Arc<str>)>,
    lock_fields: [Arc<str>; 7],
    skew: i64,
}

impl Step {
    fn entry(&self, calls: &[Call]) -> usize {
        let call = &calls[self.call as usize];
        call.last.filter(|_| self.completes).unwrap_or(call.first)
    }

    fn time(&self, entry: &Entry, skew: i64) -> i64 {
        if self.completes {
            entry.end.saturating_add(skew)
        } else {
            entry.time
        }
    }
}

impl Events {
    /// `skew` is added to the time of every completion.
    pub(super) fn new(entries: Vec<Entry>, calls: Vec<Call>, by_time: bool, skew: i64) -> Events {
        let mut steps = Vec::with_capacity(2 * calls.len());
        for (n, call) in (0..).zip(&calls) {
            for completes in [false].into_iter().chain(call.last.map(|_| true)) {
                let step = Step {
                    order: 0,
                    call: n,
                    completes,
                };
                let entry = step.entry(&calls);
                let order = if by_time {
                    step.time(&entries[entry], skew)
                } else {
                    entry as i64
                };
                steps.push(Step { order, ..step });
            }
        }
        steps.sort_unstable_by_key(|step| (step.order, step.entry(&calls), step.completes));
        let mut events = Events {
            processes: vec![0; calls.len()],
            entries,
            calls,
            steps,
            names: Vec::new(),
            lock_fields: LOCK_FIELDS.map(Arc::from),
            skew,
        };
        events.number_processes();
        events
    }

    /// A process of a history is sequential and ends with an unknown outcome, but a host is not
    /// and does not. So a host gets as many process numbers as it needs.
    fn number_processes(&mut self) {
        let mut idle: HashMap<&str, Vec<u64>> = HashMap::new();
        for step in &self.steps {
            let first = &self.entries[self.calls[step.call as usize].first];
            let name = first.process.as_deref().unwrap_or_default();
            let own_number = || {
                name.parse()
                    .ok()
                    .filter(|n: &u64| *n < Names::FIRST && n.to_string() == name)
            };
            let idle = idle
                .entry(name)
                .or_insert_with(|| own_number().into_iter().collect());
            if !step.completes {
                self.processes[step.call as usize] = idle.pop().unwrap_or_else(|| {
                    let number = Names::FIRST + self.names.len() as u64;
                    self.names
                        .push((number, first.process.clone().unwrap_or_default()));
                    number
                });
            } else if self.entries[step.entry(&self.calls)].action.kind != Some(EventType::Info) {
                idle.push(self.processes[step.call as usize]);
            }
        }
    }

    pub(super) fn place(&self, index: u64) -> Option<&Place> {
        let step = self.steps.get(usize::try_from(index).ok()?)?;
        Some(&self.entries[step.entry(&self.calls)].place)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let (mut rank, mut order) = (0, None);
        (0..).zip(&self.steps).map(move |(index, step)| {
            rank += u64::from(order.replace(step.order) != Some(step.order));
            Record {
                event: self.event(index, step),
                line: self.entries[step.entry(&self.calls)].place.line,
                rank,
            }
        })
    }

    fn event(&self, index: u64, step: &Step) -> Event {
        let (call, entry) = (
            &self.calls[step.call as usize],
            &self.entries[step.entry(&self.calls)],
        );
        let kind = entry.action.kind.filter(|_| step.completes);
        // A line is written some time after a refusal, so it does not prove that the lock was busy.
        let has_interval = call.last != Some(call.first) || entry.extent == Extent::Call;
        Event {
            index,
            time: step.time(entry, self.skew),
            process: Process::Client(self.processes[step.call as usize]),
            kind: kind.unwrap_or(EventType::Invoke),
            f: entry.action.f.clone(),
            key: call.key(&self.entries).cloned(),
            value: match entry.lock.is_lock_operation {
                true => self.lock_value(call, entry, step.completes),
                false => data(entry, step.completes),
            },
            error: entry
                .get("error")
                .filter(|_| step.completes && has_interval)
                .map(Value::into_name),
        }
    }

    fn lock_value(&self, call: &Call, entry: &Entry, completes: bool) -> Value {
        let (first, last) = call.entries(&self.entries);
        // The token in the completion of a renewal may be a new one.
        let own_token = !matches!(&*entry.action.f, "acquire" | "release");
        let nearest_first = if completes {
            [last, Some(first)]
        } else {
            [Some(first), last]
        };
        let field = |name: &Arc<str>| {
            let value = match &**name {
                "owner" => first.owner.clone().map(Value::Str),
                "held" => call
                    .held(&self.entries)
                    .filter(|_| completes)
                    .and_then(|_| last?.get(name)),
                "fence" if own_token && !completes => {
                    first.get(name).filter(|_| call.last != Some(call.first))
                }
                _ => nearest_first
                    .iter()
                    .flatten()
                    .find_map(|entry| entry.get(name)),
            };
            Some((name.clone(), value?))
        };
        Value::Map(self.lock_fields.iter().filter_map(field).collect())
    }
}

/// The value of an operation on anything but a lock.
fn data(entry: &Entry, completes: bool) -> Value {
    let output = entry.get("output").filter(|_| completes);
    let value = output.or_else(|| entry.get("value")).unwrap_or_default();
    let Some(fence) = entry.get("fence") else {
        return value;
    };
    let value = value.get("value").unwrap_or(&value).clone();
    Value::Map(vec![("value".into(), value), ("fence".into(), fence)])
}
