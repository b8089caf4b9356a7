//! Turns operations into the events of a history.

use std::sync::Arc;

use hashbrown::HashMap;

use super::calls::Call;
use super::entry::Entry;
use super::settings::Place;
use super::timeline::Timed;
use crate::raw::Members;
use crate::read::Record;
use crate::read::order::Names;
use crate::{Event, EventType, Process, Value};

/// The invocation or the completion of a call.
struct Step {
    /// Its place in real time. Steps with the same one are concurrent.
    order: i64,
    entry: usize,
    completes: bool,
    time: i64,
    call: usize,
}

/// The events of imported logs, in order. They are made when they are asked for.
pub(super) struct Events {
    entries: Vec<Timed>,
    calls: Vec<Call>,
    steps: Vec<Step>,
    /// The process of each call.
    processes: Vec<u64>,
    pub names: Vec<(u64, Arc<str>)>,
    owner: Arc<str>,
}

impl Events {
    /// `skew` is added to the time of every completion.
    pub(super) fn new(entries: Vec<Timed>, calls: Vec<Call>, by_time: bool, skew: i64) -> Events {
        let mut steps = Vec::with_capacity(2 * calls.len());
        for (n, call) in calls.iter().enumerate() {
            let end = call.last.map(|last| {
                let time = entries[last].returned.unwrap_or(entries[last].time);
                (last, true, time.saturating_add(skew))
            });
            let start = (call.first, false, entries[call.first].time);
            steps.extend([Some(start), end].into_iter().flatten().map(
                |(entry, completes, time)| Step {
                    order: if by_time { time } else { entry as i64 },
                    entry,
                    completes,
                    time,
                    call: n,
                },
            ));
        }
        steps.sort_unstable_by_key(|step| (step.order, step.entry, step.completes));
        let mut events = Events {
            processes: vec![0; calls.len()],
            entries,
            calls,
            steps,
            names: Vec::new(),
            owner: "owner".into(),
        };
        events.number_processes();
        events
    }

    /// A process of a history is sequential and ends with an unknown outcome, but a host is not
    /// and does not. So a host gets as many process numbers as it needs.
    fn number_processes(&mut self) {
        let mut idle: HashMap<&str, Vec<u64>> = HashMap::new();
        for step in &self.steps {
            let first = &self.entries[self.calls[step.call].first].entry;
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
                self.processes[step.call] = idle.pop().unwrap_or_else(|| {
                    let number = Names::FIRST + self.names.len() as u64;
                    self.names
                        .push((number, first.process.clone().unwrap_or_default()));
                    number
                });
            } else if self.entries[step.entry].entry.action.kind != Some(EventType::Info) {
                idle.push(self.processes[step.call]);
            }
        }
    }

    pub(super) fn place(&self, index: u64) -> Option<&Place> {
        let step = self.steps.get(usize::try_from(index).ok()?)?;
        Some(&self.entries[step.entry].entry.place)
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> + '_ {
        let (mut rank, mut order) = (0, None);
        (0..).zip(&self.steps).map(move |(index, step)| {
            rank += u64::from(order.replace(step.order) != Some(step.order));
            Record {
                event: self.event(index, step),
                line: self.entries[step.entry].entry.place.line,
                rank,
            }
        })
    }

    fn event(&self, index: u64, step: &Step) -> Event {
        let (call, entry) = (&self.calls[step.call], &self.entries[step.entry].entry);
        let kind = entry.action.kind.filter(|_| step.completes);
        // A line is written some time after a refusal, so it does not prove that the lock was busy.
        let has_interval = call.last != Some(call.first) || entry.returned.is_some();
        Event {
            index,
            time: step.time,
            process: Process::Client(self.processes[step.call]),
            kind: kind.unwrap_or(EventType::Invoke),
            f: entry.action.f.clone(),
            key: call.key(&self.entries).cloned(),
            value: match &call.owner {
                None if &*entry.action.f != "held" => data(entry, step.completes),
                _ => self.lock_value(call, entry, step.completes),
            },
            error: entry
                .error
                .clone()
                .filter(|_| step.completes && has_interval),
        }
    }

    fn lock_value(&self, call: &Call, entry: &Entry, completes: bool) -> Value {
        let mut value = Members::with_capacity(4);
        value.extend(
            call.owner
                .clone()
                .map(|owner| (self.owner.clone(), Value::Str(owner))),
        );
        let (first, last) = call.entries(&self.entries);
        // The token in the completion of a renewal may be a new one.
        let own_token = !matches!(&*entry.action.f, "acquire" | "release");
        let nearest_first = if completes {
            [last, Some(first)]
        } else {
            [Some(first), last]
        };
        for (name, field) in nearest_first
            .into_iter()
            .flatten()
            .flat_map(|entry| &entry.lock.rest)
        {
            let wanted = match &**name {
                "held" => completes && call.held(&self.entries).is_some(),
                "fence" if own_token && !completes => {
                    call.last != Some(call.first) && first.lock.get("fence").is_some()
                }
                other => other != "output",
            };
            if wanted && value.iter().all(|(other, _)| other != name) {
                value.push((name.clone(), field.clone()));
            }
        }
        Value::Map(value)
    }
}

/// The value of an operation on anything but a lock.
fn data(entry: &Entry, completes: bool) -> Value {
    let output = entry.lock.get("output").filter(|_| completes);
    let value = output.unwrap_or(&entry.value);
    let Some(fence) = entry.lock.get("fence") else {
        return value.clone();
    };
    let value = value.get("value").unwrap_or(value).clone();
    Value::Map(vec![
        ("value".into(), value),
        ("fence".into(), fence.clone()),
    ])
}
