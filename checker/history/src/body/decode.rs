//! Converts the untyped, JSON-like `value` of a history event into a `Body`, an enum with typed
//! fields such as the owner and fencing token of a grant. `encode` does the reverse.

use std::sync::Arc;

use super::types::*;
use crate::fault::{FaultKind, Serves};
use crate::names::NEGATIVE_FENCE;
use crate::run::Mode;
use crate::stamp::{Stamp, within};
use crate::{Event, EventType, Process, Value};

impl Body {
    /// Decodes the contents of an event.
    pub fn decode(e: &Event) -> Body {
        let f = F::of(&e.f).unwrap_or_default();
        match &e.process {
            Process::Client(_) if e.kind == EventType::Invoke => Body::Call(call(f, &e.value)),
            Process::Client(_) => answer(f, e),
            Process::Named(name) => note(f, name, e),
        }
    }
}

fn call(f: F, v: &Value) -> Call {
    let mut call = Call {
        f: if f.is_operation() { f } else { F::Other },
        ..Call::default()
    };
    let Value::Map(members) = v else { return call };
    // Iterate in reverse, so that the first of two fields with the same name wins.
    for (name, v) in members.iter().rev() {
        match &**name {
            "worker" => call.worker = v.as_u64().and_then(|w| w.try_into().ok()),
            "owner" => call.owner = v.clone(),
            "fence" => call.fence = v.as_u64(),
            "mode" => call.mode = v.as_str().and_then(Mode::of).unwrap_or_default(),
            "ttl_ms" => call.ttl_ms = v.as_f64(),
            "wait_ms" => call.wait_ms = v.as_f64().unwrap_or_default(),
            "permits" => call.permits = v.as_u64(),
            "unattended" => call.unattended = v.as_bool() == Some(true),
            "due" => call.due = v.as_i64(),
            "value" if f == F::Write => call.value = v.clone(),
            "element" if f == F::Add => call.value = v.clone(),
            "prev" => call.prev = v.clone(),
            "final" => call.last = v.as_bool() == Some(true),
            _ => {}
        }
    }
    call
}

fn answer(f: F, e: &Event) -> Body {
    let v = &e.value;
    match (f, e.kind) {
        (F::Acquire, EventType::Ok) => Body::Granted(Granted {
            owner: v.get("owner").cloned().unwrap_or_default(),
            fence: v.get("fence").and_then(Value::as_u64),
            negative_fence: v.get(NEGATIVE_FENCE).and_then(Value::as_i64),
            ttl_ms: match v.get("ttl_ms") {
                Some(Value::Null) => Some(None),
                told => told.and_then(Value::as_f64).map(Some),
            },
            after: after(v),
        }),
        (F::Renew, EventType::Ok) => Body::Renewed { ttl_ms: ttl(v) },
        // Fencepost writes `held`, and other tools write `released`. Without either, `ok` means
        // success.
        (F::Release, EventType::Ok) => Body::Released {
            held: match v.get("held").or_else(|| v.get("released")) {
                Some(Value::Null) => None,
                Some(held) => Some(held.as_bool() == Some(true)),
                None => Some(true),
            },
        },
        (F::Read, EventType::Ok) => values(v),
        _ => Body::Done,
    }
}

fn values(v: &Value) -> Body {
    Body::Values {
        value: v.get("value").cloned().unwrap_or_default(),
        set: v.get("set").cloned(),
    }
}

fn note(f: F, process: &str, e: &Event) -> Body {
    let v = &e.value;
    let text = |name: &str| match v.get(name) {
        Some(Value::Str(text)) => Some(text.clone()),
        _ => None,
    };
    let of = v.get("process").and_then(Value::as_u64);
    match f {
        F::Claims => {
            let grants = v.get("grants").and_then(Value::items).unwrap_or_default();
            Body::Claims {
                grants: grants.iter().map(|grant| claim(grant, e)).collect(),
                after: after(v),
            }
        }
        F::Renew => Body::OwnRenewal {
            grant: claim(v, e),
            ok: v.get("ok").and_then(Value::as_bool),
            ttl_ms: ttl(v),
            after: after(v),
        },
        F::Lost => Body::Lost {
            grant: claim(v, e),
            reason: text("reason"),
            after: after(v),
        },
        F::Queued => Body::Queued { process: of },
        F::Woken => Body::Woken { process: of },
        F::Point => Body::Point {
            name: text("name"),
            process: of,
            state: v
                .get("state")
                .and_then(Value::as_str)
                .and_then(PointState::of),
        },
        F::Close => Body::Close,
        F::Exit if worker_named(process).is_some() => Body::Exit {
            reason: text("reason"),
            expected: v.get("expected").and_then(Value::as_bool) == Some(true),
        },
        F::Exit => Body::NodeExit(NodeExit {
            node: text("node"),
            name: text("name"),
            reason: text("reason"),
            log: v.get("log").map(|_| strings(v, "log")),
        }),
        F::Fault => Body::Fault(Box::new(fault(v))),
        F::Phase => Body::Phase {
            phase: text("phase").map(|phase| Phase::of(&phase).unwrap_or(Phase::Other)),
            check: text("check"),
        },
        F::Leader => Body::Leader { node: text("node") },
        // The controller's final read, if it is recorded as a separate event.
        F::Read if v.get("final").is_some() || v.get("set").is_some() => values(v),
        _ => Body::Other,
    }
}

fn claim(v: &Value, e: &Event) -> Claim {
    Claim {
        key: match v.get("key") {
            Some(Value::Str(key)) => Some(key.clone()),
            _ => e.key.clone(),
        },
        owner: v.get("owner").cloned().unwrap_or_default(),
        fence: v.get("fence").and_then(Value::as_u64),
    }
}

fn fault(v: &Value) -> Told {
    let word = |name: &str| v.get(name).and_then(Value::as_str);
    let text = |name: &str| word(name).unwrap_or_default().into();
    Told {
        id: text("id"),
        fault: text("fault"),
        kind: word("kind").map(FaultKind::named).transpose(),
        action: word("action").and_then(Action::of).unwrap_or_default(),
        targets: strings(v, "targets"),
        affects: strings(v, "affects"),
        may_end: v.get("may_end").and_then(Value::as_bool) == Some(true),
        serves: v
            .get("serves")
            .filter(|s| **s != Value::Null)
            .map(|s| Serves {
                within_ms: s
                    .get("within_ms")
                    .and_then(Value::as_u64)
                    .unwrap_or_default(),
                share: s.get("share").and_then(Value::as_f64),
            }),
        status: word("status").and_then(FaultStatus::of),
        reason: word("reason").map(Arc::from),
        receipt: v.get("receipt").cloned().unwrap_or_default(),
    }
}

fn strings(v: &Value, name: &str) -> Vec<Arc<str>> {
    let items = v.get(name).and_then(Value::items).unwrap_or_default();
    let texts = items.iter().filter_map(Value::as_str);
    texts.map(Arc::from).collect()
}

fn ttl(v: &Value) -> Option<f64> {
    v.get("ttl_ms").and_then(Value::as_f64)
}

fn after(v: &Value) -> Option<Stamp> {
    stamp(v.get("after")?)
}

pub(super) fn stamp(v: &Value) -> Option<Stamp> {
    Some(Stamp {
        index: v.get("index").and_then(Value::as_u64)?,
        time: within(v.get("time").and_then(Value::as_i64)?),
    })
}
