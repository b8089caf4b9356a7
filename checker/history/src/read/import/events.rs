//! Converts the operations found in application logs into the invocation and completion events that
//! the checker reads. A history's processes are sequential, so a host whose operations overlap gets
//! several process numbers.

use std::sync::Arc;

use hashbrown::HashMap;

use super::calls::Call;
use super::entry::{Entry, Extent};
use super::evidence::{Evidence, Moment, Source};
use super::timeline::Clock;
use crate::read::Record;
use crate::read::order::Names;
use crate::{Event, EventType, F, Process, Value};

/// The fields that the value of a lock operation may have.
const LOCK_FIELDS: [&str; 7] = ["owner", "fence", "ttl_ms", "ttl", "mode", "weight", "held"];

/// The invocation or the completion of a call.
struct Step {
    /// The step's position in real time. Steps with the same position are concurrent.
    order: i64,
    call: u32,
    completes: bool,
}

/// The events of imported logs, in order. Each is built on demand.
pub(super) struct Events {
    pub entries: Vec<Entry>,
    calls: Vec<Call>,
    steps: Vec<Step>,
    /// The process of each call.
    processes: Vec<u64>,
    pub names: Vec<(u64, Arc<str>)>,
    lock_fields: [Arc<str>; 7],
    skew: i64,
    zone: Option<&'static str>,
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
    pub(super) fn new(entries: Vec<Entry>, calls: Vec<Call>, clock: &Clock, skew: i64) -> Events {
        let mut steps = Vec::with_capacity(2 * calls.len());
        for (n, call) in (0..).zip(&calls) {
            for completes in [false].into_iter().chain(call.last.map(|_| true)) {
                let step = Step {
                    order: 0,
                    call: n,
                    completes,
                };
                let entry = step.entry(&calls);
                let order = if clock.orders {
                    step.time(&entries[entry], skew)
                } else {
                    entry as i64
                };
                steps.push(Step { order, ..step });
            }
        }
        // An inferred release has the entry of an earlier call, and must follow that call.
        steps.sort_unstable_by_key(|step| {
            (step.order, step.entry(&calls), step.call, step.completes)
        });
        let mut events = Events {
            processes: vec![0; calls.len()],
            entries,
            calls,
            steps,
            names: Vec::new(),
            lock_fields: LOCK_FIELDS.map(Arc::from),
            skew,
            zone: clock
                .is_wall_clock
                .then_some(if clock.is_local { "" } else { " UTC" }),
        };
        events.number_processes();
        events
    }

    /// Assigns process numbers. A history's process is sequential and is retired by an unknown
    /// outcome. Neither is true of a host, so a host gets as many numbers as it needs.
    fn number_processes(&mut self) {
        let mut idle: HashMap<&str, Vec<u64>> = HashMap::new();
        for step in &self.steps {
            let first = &self.entries[self.calls[step.call as usize].first];
            let name = first.process.as_deref().unwrap_or_default();
            let is_exact = |n: &u64| *n < Names::FIRST && n.to_string() == name;
            let own_number = || Vec::from_iter(name.parse().ok().filter(is_exact));
            let idle = idle.entry(name).or_insert_with(own_number);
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

    pub(super) fn evidence(&self, index: u64) -> Option<Evidence<'_>> {
        let step = self.steps.get(usize::try_from(index).ok()?)?;
        let call = &self.calls[step.call as usize];
        let moment = |entry: usize| Moment {
            place: &self.entries[entry].place,
            time: self.entries[entry].time,
            zone: self.zone,
        };
        let first = &self.entries[call.first];
        let mode = first.get("mode").map(Value::into_name);
        Some(Evidence {
            index,
            source: call.source,
            key: call.key(&self.entries).map(|key| &**key),
            owner: first.owner.as_deref().unwrap_or_default(),
            at: moment(step.entry(&self.calls)),
            last_seen: call.last_seen.filter(|_| step.completes).map(moment),
            is_shared: matches!(mode.as_deref(), Some("read" | "shared")),
        })
    }

    pub(super) fn records<'a>(&'a self, sources: &'a [Source]) -> impl Iterator<Item = Record> {
        let (mut rank, mut order) = (0, None);
        let is_wanted = |step: &Step| sources.contains(&self.calls[step.call as usize].source);
        let wanted = (0..)
            .zip(&self.steps)
            .filter(move |(_, step)| is_wanted(step));
        wanted.map(move |(index, step)| {
            rank += u64::from(order.replace(step.order) != Some(step.order));
            Record {
                event: self.event(index, step),
                line: self.entries[step.entry(&self.calls)].place.line,
                rank,
            }
        })
    }

    fn event(&self, index: u64, step: &Step) -> Event {
        let call = &self.calls[step.call as usize];
        let entry = &self.entries[step.entry(&self.calls)];
        let mut event = Event {
            index,
            time: step.time(entry, self.skew),
            process: Process::Client(self.processes[step.call as usize]),
            kind: entry.action.kind.unwrap_or(EventType::Invoke),
            f: entry.action.f.clone(),
            key: call.key(&self.entries).cloned(),
            value: Value::Null,
            error: None,
        };
        if matches!(call.source, Source::ImpliedRelease | Source::MissingRelease) {
            let owner = entry.owner.clone().map_or(Value::Null, Value::Str);
            (event.f, event.kind) = (F::Release.shared(), EventType::Ok);
            event.value = Value::Map(vec![("owner".into(), owner)]);
        } else if entry.lock.is_lock_operation {
            event.value = self.lock_value(call, entry, step.completes);
        } else {
            event.value = data(entry, step.completes);
        }
        // A refusal in a log does not prove that the lock was busy: its holder may have no line.
        let has_interval = call.last != Some(call.first) || entry.extent == Extent::Call;
        if !step.completes {
            event.kind = EventType::Invoke;
        } else if has_interval && !entry.lock.is_log_line {
            event.error = entry.get("error").map(Value::into_name);
        }
        event
    }

    fn lock_value(&self, call: &Call, entry: &Entry, completes: bool) -> Value {
        let (first, last) = call.entries(&self.entries);
        // The token in the completion of a renewal may be a new one.
        let own_token = !matches!(&*entry.action.f, "acquire" | "release");
        let mut nearest_first = [Some(first), last];
        if completes {
            nearest_first.reverse();
        }
        let field = |name: &Arc<str>| {
            let value = match &**name {
                "owner" => first.owner.clone().map(Value::Str),
                "held" if completes => call.held(&self.entries).and(last?.get(name)),
                "held" => None,
                "fence" if own_token && !completes => {
                    first.get(name).filter(|_| call.last != Some(call.first))
                }
                _ => nearest_first.iter().find_map(|e| (*e)?.get(name)),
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
