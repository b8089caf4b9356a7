//! Converts a `Body`, the typed contents of a history event, into the JSON-like `value` that is
//! written to the history file. `decode` does the reverse.

use std::sync::{Arc, LazyLock};

use super::types::*;
use crate::Value;
use crate::fault::UnknownKind;
use crate::names::NEGATIVE_FENCE;
use crate::stamp::Stamp;

impl Body {
    /// Encodes the body as an event's value. Fields are in the order of
    /// docs/reference/history-format.md.
    pub fn encode(self) -> Value {
        let w = &*NAMES;
        match self {
            Body::Call(call) => encode_call(call),
            Body::Granted(g) => {
                let mut m = vec![(w.owner.clone(), g.owner), (w.fence.clone(), int(g.fence))];
                m.extend(g.ttl_ms.map(|ttl| (w.ttl_ms.clone(), number(ttl))));
                m.extend(stamped(g.after));
                let negative = g.negative_fence.map(|token| Value::Int(token.into()));
                m.extend(negative.map(|token| (NEGATIVE_FENCE.into(), token)));
                Value::Map(m)
            }
            Body::Renewed { ttl_ms } => Value::Map(vec![(w.ttl_ms.clone(), number(ttl_ms))]),
            Body::Released { held } => Value::Map(vec![(w.held.clone(), flag(held))]),
            Body::Values { value, set } => {
                let mut m = vec![(w.value.clone(), value)];
                m.extend(set.map(|set| (w.set.clone(), set)));
                Value::Map(m)
            }
            note => encode_note(note),
        }
    }
}

macro_rules! names {
    ($($name:ident),* $(,)?) => {
        /// Field names, which all events share to avoid allocations.
        struct Names { $($name: Arc<str>),* }
        static NAMES: LazyLock<Names> = LazyLock::new(|| Names { $($name: stringify!($name).into()),* });
    };
}

names!(
    worker, owner, fence, mode, ttl_ms, wait_ms, permits, due, value, prev, element, held, set,
    grants, key, reason, after, index, time, ok, process, name, state, expected, node, log, phase,
    check,
);

type Members = Vec<(Arc<str>, Value)>;

fn int(n: Option<u64>) -> Value {
    n.map_or(Value::Null, |n| Value::Int(n.into()))
}

fn number(n: Option<f64>) -> Value {
    let Some(n) = n else { return Value::Null };
    Value::Float(n)
        .as_whole()
        .map_or(Value::Float(n), Value::Int)
}

fn flag(of: Option<bool>) -> Value {
    of.map_or(Value::Null, Value::Bool)
}

fn word(text: Option<Arc<str>>) -> Value {
    text.map_or(Value::Null, Value::Str)
}

fn texts(all: Vec<Arc<str>>) -> Value {
    Value::List(all.into_iter().map(Value::Str).collect())
}

fn named(grant: Claim) -> Members {
    let w = &*NAMES;
    let mut members = Vec::with_capacity(5);
    members.push((w.owner.clone(), grant.owner));
    members.push((w.fence.clone(), int(grant.fence)));
    members
}

fn stamped(after: Option<Stamp>) -> Option<(Arc<str>, Value)> {
    Some((NAMES.after.clone(), stamp_value(after?)))
}

pub(super) fn stamp_value(at: Stamp) -> Value {
    Value::Map(vec![
        (NAMES.index.clone(), Value::Int(at.index.into())),
        (NAMES.time.clone(), Value::Int(at.time.into())),
    ])
}

fn encode_call(call: Call) -> Value {
    let w = &*NAMES;
    if call.last {
        return Value::Map(vec![("final".into(), Value::Bool(true))]);
    }
    let mut m = Vec::with_capacity(6);
    m.extend(
        call.worker
            .map(|n| (w.worker.clone(), Value::Int(n.into()))),
    );
    if call.f == F::Acquire {
        m.push((w.mode.clone(), Value::Str(call.mode.shared())));
        m.push((w.ttl_ms.clone(), number(call.ttl_ms)));
        m.push((w.wait_ms.clone(), number(Some(call.wait_ms))));
        m.extend(
            call.permits
                .map(|n| (w.permits.clone(), Value::Int(n.into()))),
        );
        m.extend(call.due.map(|t| (w.due.clone(), Value::Int(t.into()))));
        if call.unattended {
            m.push(("unattended".into(), Value::Bool(true)));
        }
        return Value::Map(m);
    }
    m.push((w.owner.clone(), call.owner));
    m.push((w.fence.clone(), int(call.fence)));
    match call.f {
        F::Renew => m.push((w.ttl_ms.clone(), number(call.ttl_ms))),
        F::Write => {
            m.push((w.value.clone(), call.value));
            m.push((w.prev.clone(), call.prev));
        }
        F::Add => m.push((w.element.clone(), call.value)),
        _ => {}
    }
    Value::Map(m)
}

/// Encodes an event of a named process, such as a worker or the nemesis.
fn encode_note(body: Body) -> Value {
    let w = &*NAMES;
    match body {
        Body::Claims { grants, after } => {
            let grants = grants.into_iter().map(|g| {
                let key = (w.key.clone(), word(g.key.clone()));
                Value::Map([vec![key], named(g)].concat())
            });
            let mut m = vec![(w.grants.clone(), Value::List(grants.collect()))];
            m.extend(stamped(after));
            Value::Map(m)
        }
        Body::OwnRenewal {
            grant,
            ok,
            ttl_ms,
            after,
        } => {
            let mut m = named(grant);
            m.push((w.ok.clone(), flag(ok)));
            m.push((w.ttl_ms.clone(), number(ttl_ms)));
            m.extend(stamped(after));
            Value::Map(m)
        }
        Body::Lost {
            grant,
            reason,
            after,
        } => {
            let mut m = named(grant);
            m.push((w.reason.clone(), word(reason)));
            m.extend(stamped(after));
            Value::Map(m)
        }
        Body::Queued { process } | Body::Woken { process } => {
            Value::Map(vec![(w.process.clone(), int(process))])
        }
        Body::Point {
            name,
            process,
            state,
        } => Value::Map(vec![
            (w.name.clone(), word(name)),
            (w.process.clone(), int(process)),
            (w.state.clone(), word(state.map(PointState::shared))),
        ]),
        Body::Close => Value::Map(Vec::new()),
        Body::Exit { reason, expected } => Value::Map(vec![
            (w.reason.clone(), word(reason)),
            (w.expected.clone(), Value::Bool(expected)),
        ]),
        Body::NodeExit(exit) => Value::Map(vec![
            (w.node.clone(), word(exit.node)),
            (w.name.clone(), word(exit.name)),
            (w.reason.clone(), word(exit.reason)),
            (w.log.clone(), texts(exit.log.unwrap_or_default())),
        ]),
        Body::Fault(told) => encode_fault(*told),
        Body::Phase { phase, check } => {
            let mut m = vec![(w.phase.clone(), word(phase.map(Phase::shared)))];
            m.extend(check.map(|check| (w.check.clone(), Value::Str(check))));
            Value::Map(m)
        }
        Body::Leader { node } => Value::Map(vec![(w.node.clone(), word(node))]),
        _ => Value::Null,
    }
}

fn encode_fault(told: Told) -> Value {
    let kind = match told.kind {
        Ok(kind) => kind.map(|kind| kind.name().into()),
        Err(UnknownKind(kind)) => Some(kind.into()),
    };
    let mut m: Vec<(&str, Value)> = vec![
        ("id", Value::Str(told.id)),
        ("fault", Value::Str(told.fault)),
        ("kind", word(kind)),
        ("action", Value::Str(told.action.shared())),
        ("targets", texts(told.targets)),
        ("affects", texts(told.affects)),
    ];
    if told.may_end {
        m.push(("may_end", Value::Bool(true)));
    }
    if let Some(serves) = told.serves {
        let within = ("within_ms".into(), Value::Int(serves.within_ms.into()));
        let share = serves
            .share
            .map(|share| ("share".into(), Value::Float(share)));
        m.push((
            "serves",
            Value::Map(std::iter::once(within).chain(share).collect()),
        ));
    }
    m.push(("status", word(told.status.map(FaultStatus::shared))));
    m.extend(told.reason.map(|reason| ("reason", Value::Str(reason))));
    if told.receipt != Value::Null {
        m.push(("receipt", told.receipt));
    }
    Value::Map(m.into_iter().map(|(name, v)| (name.into(), v)).collect())
}
