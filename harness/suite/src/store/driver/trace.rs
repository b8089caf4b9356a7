//! Builds the `trace.jsonl` of a store case: the statements of both holders, and the result of each
//! of their calls. The requests of the lock are left out.

use std::collections::HashMap;
use std::time::Instant;

use fencepost_history::body::{Body, Call};
use fencepost_history::json::write_value;
use fencepost_history::{Event, EventType, F, Process, Refusal, Value};
use fencepost_proxy::{Exchange, Purpose};
use fencepost_reports::suite::{Effect, LineKind, TraceLine};

use super::blocked::BLOCKED_AFTER;
use super::state::StoreDriver;
use crate::lock::Actor;
use crate::workers::Process as _;
use crate::workers::trace::{of_exchange, result};

impl StoreDriver<'_> {
    /// All lines of the trace, in the order of their times.
    pub(crate) fn trace(&self) -> Vec<TraceLine> {
        let mut lines = of_calls(&self.recorder.history.events);
        lines.extend(self.statements());

        for fault in self
            .recorder
            .faults
            .iter()
            .filter(|fault| fault.report.fault == "pause")
        {
            let began = Some((fault.began, "is paused", Effect::Stops));
            let ended = fault.ended.map(|at| (at, "is resumed", Effect::Resumes));
            for (at, text, effect) in began.into_iter().chain(ended) {
                let time = self.recorder.history.time(at);
                let mut line =
                    TraceLine::new(time, Actor::A.to_string(), LineKind::Event, text.into());
                line.effect = Some(effect);
                lines.push(line);
            }
        }
        if let Some(at) = self.disconnected {
            let text = "loses its other connections, and any lock that depends on them";
            let time = self.recorder.history.time(at);
            lines.push(TraceLine::new(
                time,
                Actor::A.to_string(),
                LineKind::Event,
                text.into(),
            ));
        }
        lines.sort_by_key(|line| line.time);
        lines
    }

    /// The requests that the holders sent during their reads and writes.
    fn statements(&self) -> Vec<TraceLine> {
        let mut lines = Vec::new();
        for call in (self.recorder.calls.iter()).filter(|call| matches!(call.f, F::Read | F::Write))
        {
            let capture = self.processes.of(call.actor).proxy().capture();
            let is_in_call = |exchange: &&Exchange| {
                (call.result.as_ref()).is_none_or(|(returned, _)| exchange.seen <= *returned)
            };
            let is_statement = |exchange: &&Exchange| {
                let purpose = exchange.request.as_ref().map(|request| request.purpose);
                purpose == Some(Purpose::Operation) && !exchange.is_background
            };

            let exchanges = capture.exchanges[call.first_exchange..].iter();
            let statements = Vec::from_iter(exchanges.take_while(is_in_call).filter(is_statement));
            for exchange in &statements {
                lines.extend(self.of_statement(call.actor, exchange, &statements));
            }
        }
        lines
    }

    /// A statement that has waited at the server, as for a row lock, is shown where it took effect.
    fn of_statement(
        &self,
        actor: Actor,
        exchange: &Exchange,
        call: &[&Exchange],
    ) -> Vec<TraceLine> {
        let mut lines = of_exchange(&self.recorder, actor, exchange, false);
        if let Some(responded) = exchange.responded
            && has_waited(exchange, responded, call)
            && let Some(line) = lines.last_mut()
        {
            line.time = self.recorder.history.time(responded);
            line.disturbed
                .get_or_insert("was slow or blocked at the server".into());
        }
        lines
    }
}

/// Whether the server took long to respond. In a pipeline, it may respond only after the later
/// statements of the `call` have arrived, so the time counts from the last of those.
fn has_waited(exchange: &Exchange, responded: Instant, call: &[&Exchange]) -> bool {
    let pipeline = call
        .iter()
        .filter(|other| other.connection == exchange.connection);
    let arrivals = pipeline.filter_map(|other| other.forwarded);
    let last = arrivals.filter(|arrival| *arrival <= responded).max();
    last.is_some_and(|last| responded - last > BLOCKED_AFTER)
}

/// A line for the result of each call. The old holder's release says nothing about the store.
fn of_calls(events: &[Event]) -> Vec<TraceLine> {
    let mut open: HashMap<u64, (i64, Call)> = HashMap::new();
    let mut lines = Vec::new();
    for event in events {
        let Process::Client(process) = event.process else {
            continue;
        };
        let body = match Body::decode(event) {
            Body::Call(call) => {
                open.insert(process, (event.time, call));
                continue;
            }
            body => body,
        };
        let Some((invoked, call)) = open.remove(&process) else {
            continue;
        };

        let token = call
            .fence
            .map(|token| format!(" with token {token}"))
            .unwrap_or_default();
        let is_rejected = event.says(Refusal::StaleFence);
        let text = match (&body, call.f) {
            (_, F::Release) => continue,
            (Body::Values { value, .. }, _) => format!("reads {}{token}", shown(value)),
            (_, F::Read) if is_rejected => format!("reads{token}, and is rejected"),
            (_, F::Write) if is_rejected => {
                format!("writes {}{token}, and is rejected", shown(&call.value))
            }
            (_, F::Write) if event.kind == EventType::Ok => {
                format!("writes {}{token}", shown(&call.value))
            }
            _ => result(event, &body).1,
        };
        let actor = Actor::of_process(process).to_string();
        let mut line = TraceLine::new(event.time, actor, LineKind::Result, text);
        line.invoked = Some(invoked);
        lines.push(line);
    }
    lines
}

fn shown(value: &Value) -> String {
    if *value == Value::Null {
        return "nothing".into();
    }
    let mut text = Vec::new();
    write_value(&mut text, value);
    String::from_utf8_lossy(&text).into_owned()
}
