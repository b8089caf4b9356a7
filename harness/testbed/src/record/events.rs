//! Converts the worker protocol's requests and responses into history events. An event's index and
//! time are 0 until the recorder assigns them.

use std::sync::Arc;

use fencepost_history::body::{Body, Call, Claim as Named, Granted, NodeExit, Phase, PointState};
use fencepost_history::{Event, EventType, F, Process, Stamp, Value, names};
use fencepost_nemesis::Report;
use fencepost_workloads::protocol::{Answer, Claim, Fence, Item, Op, OpName, WorkerEvent};

/// The unexpected exit of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ended {
    /// The server, such as `node:1`.
    pub node: String,
    pub name: String,
    /// How the server exited, such as `exit status: 1` or `signal: 9 (SIGKILL)`.
    pub how: String,
    /// The last lines of the server's log.
    pub log: Vec<String>,
}

/// The declaration that the tokens of all locks come from one counter.
pub fn one_counter() -> Event {
    Event {
        f: names::ONE_COUNTER.into(),
        value: Value::Null,
        ..phase(Phase::Load)
    }
}

/// An operation's name in the history, or `None` if the request is not an operation.
pub fn operation(op: OpName) -> Option<F> {
    Some(match op {
        OpName::Acquire => F::Acquire,
        OpName::Renew => F::Renew,
        OpName::Release => F::Release,
        OpName::Read => F::Read,
        OpName::Write => F::Write,
        OpName::Add => F::Add,
        OpName::Init | OpName::Begin | OpName::Ping | OpName::Close => return None,
    })
}

/// The invocation of an operation by a client of `worker`, or `None` if the request is not an
/// operation. `due` is the time for which the load scheduled it.
pub fn invocation(worker: usize, process: u64, op: &Op, due: Option<i64>) -> Option<Event> {
    let mut call = Call {
        f: operation(op.name())?,
        worker: Some(worker as u32),
        due,
        ..Call::default()
    };
    let invoke =
        |key, call: Call| of_client(process, EventType::Invoke, call.f, key, Body::Call(call));
    let hold = match op {
        Op::Acquire(a) => {
            (call.mode, call.permits) = (a.mode, a.permits.map(u64::from));
            (call.ttl_ms, call.wait_ms) = (millis(a.ttl_ms), a.wait_ms as f64);
            call.unattended = a.unattended;
            return Some(invoke(&a.key, call));
        }
        Op::Renew(r) => {
            call.ttl_ms = millis(r.ttl_ms);
            &r.hold
        }
        Op::Release(hold) | Op::Read(hold) => hold,
        Op::Write(x) => {
            call.value = Item::to_history(Some(&x.value));
            call.prev = Item::to_history(x.prev.as_ref());
            &x.hold
        }
        Op::Add(x) => {
            call.value = Item::to_history(Some(&x.element));
            &x.hold
        }
        Op::Init(_) | Op::Begin(_) | Op::Ping | Op::Close => return None,
    };
    (call.owner, call.fence) = (Value::Str(hold.owner.clone()), number(hold.fence));
    Some(invoke(&hold.key, call))
}

/// Builds a client's invocation or completion event.
pub fn of_client(process: u64, kind: EventType, f: F, key: &Arc<str>, body: Body) -> Event {
    event(Process::Client(process), kind, f, Some(key), body)
}

/// Builds the history event for an operation's response.
pub fn completion(
    process: u64,
    f: F,
    key: &Arc<str>,
    answer: &Answer,
    after: Option<Stamp>,
) -> Event {
    let (kind, body, error) = match answer {
        Answer::Fail(e) => (EventType::Fail, Body::Done, Some(e.clone())),
        Answer::Info(e) => (EventType::Info, Body::Done, Some(e.clone())),
        ok => (EventType::Ok, answered(ok, after), None),
    };
    let event = of_client(process, kind, f, key, body);
    Event { error, ..event }
}

fn answered(answer: &Answer, after: Option<Stamp>) -> Body {
    match answer {
        Answer::Granted(g) => Body::Granted(Granted {
            owner: Value::Str(g.owner.clone()),
            fence: number(g.fence),
            negative_fence: g.negative_fence,
            ttl_ms: Some(millis(g.ttl_ms)),
            after,
        }),
        Answer::Renewed { ttl_ms } => Body::Renewed {
            ttl_ms: millis(*ttl_ms),
        },
        Answer::Released { held } => Body::Released { held: *held },
        Answer::Value(item) => Body::Values {
            value: Item::to_history(item.as_ref()),
            set: None,
        },
        _ => Body::Done,
    }
}

/// The completion of an operation that never got a response.
pub fn unknown(process: u64, f: F, key: &Arc<str>, why: &str) -> Event {
    completion(process, f, key, &Answer::Info(why.into()), None)
}

/// The grants that a worker claims to hold, at some time after `after`. The event has no key,
/// because each grant names its lock.
pub fn claims(worker: &Arc<str>, claims: &[Claim], after: Stamp) -> Event {
    let grants = claims.iter().map(|c| named(&c.key, &c.owner, c.fence));
    let body = Body::Claims {
        grants: grants.collect(),
        after: Some(after),
    };
    note(worker, F::Claims, None, body)
}

/// A worker's renewal or loss of a grant. `output_empty` is the last moment at which the worker had
/// not reported it yet.
pub fn grant_event(
    worker: &Arc<str>,
    event: &WorkerEvent,
    after: Stamp,
    output_empty: Option<Stamp>,
) -> Option<Event> {
    let after = Some(after);
    match event {
        WorkerEvent::Renew {
            key,
            owner,
            fence,
            ok,
            ttl_ms,
            ..
        } => {
            let body = Body::OwnRenewal {
                grant: named(key, owner, *fence),
                ok: *ok,
                ttl_ms: millis(*ttl_ms),
                after,
            };
            Some(note(worker, F::Renew, Some(key), body))
        }
        WorkerEvent::Lost {
            key,
            owner,
            fence,
            reason,
            ..
        } => {
            let body = Body::Lost {
                grant: named(key, owner, *fence),
                reason: Some(reason.clone()),
                after,
            };
            let mut lost = note(worker, F::Lost, Some(key), body);
            output_empty.inspect(|at| lost.set_output_empty(*at));
            Some(lost)
        }
        WorkerEvent::Queued { .. } | WorkerEvent::Woken { .. } | WorkerEvent::Point { .. } => None,
    }
}

/// The event that is recorded just before a worker is asked to release all its locks.
pub fn close(worker: &Arc<str>) -> Event {
    note(worker, F::Close, None, Body::Close)
}

/// A worker's report about the open operation of `process`.
pub fn call_event(
    worker: &Arc<str>,
    key: &Arc<str>,
    process: u64,
    event: &WorkerEvent,
) -> Option<Event> {
    let (f, body) = match (event, Some(process)) {
        (WorkerEvent::Queued { .. }, process) => (F::Queued, Body::Queued { process }),
        (WorkerEvent::Woken { .. }, process) => (F::Woken, Body::Woken { process }),
        (WorkerEvent::Point { name, .. }, _) => {
            return Some(point(worker, key, name, process, false));
        }
        (WorkerEvent::Renew { .. } | WorkerEvent::Lost { .. }, _) => return None,
    };
    Some(note(worker, f, Some(key), body))
}

pub fn worker_name(worker: usize) -> Arc<str> {
    format!("w{worker}").into()
}

/// The event for a worker that stops at a named pause point, or resumes from it if `go` is true.
pub fn point(worker: &Arc<str>, key: &Arc<str>, name: &Arc<str>, process: u64, go: bool) -> Event {
    let state = if go {
        PointState::Go
    } else {
        PointState::Reached
    };
    let body = Body::Point {
        name: Some(name.clone()),
        process: Some(process),
        state: Some(state),
    };
    note(worker, F::Point, Some(key), body)
}

pub fn phase(phase: Phase) -> Event {
    told_phase(phase, None)
}

/// The event for a run that ends early because `check` is provably violated.
pub fn fail_fast(check: &str) -> Event {
    told_phase(Phase::FailFast, Some(check.into()))
}

fn told_phase(phase: Phase, check: Option<Arc<str>>) -> Event {
    let phase = Some(phase);
    let body = Body::Phase { phase, check };
    note(&names::CONTROLLER.into(), F::Phase, None, body)
}

pub fn fault(report: &Report) -> Event {
    note(&names::NEMESIS.into(), F::Fault, None, report.body())
}

/// The event for a change of leader. `None` means that there is no leader.
pub fn leader(node: Option<Arc<str>>) -> Event {
    note(
        &names::CONTROLLER.into(),
        F::Leader,
        None,
        Body::Leader { node },
    )
}

pub fn exit(worker: &Arc<str>, reason: &str, expected: bool) -> Event {
    let reason = Some(reason.into());
    note(worker, F::Exit, None, Body::Exit { reason, expected })
}

/// The event for a server's unexpected exit. The history writes `node:1` as `n1`.
pub fn node_exit(ended: &Ended) -> Event {
    let exit = NodeExit {
        node: Some(ended.node.as_str().into()),
        name: Some(ended.name.as_str().into()),
        reason: Some(ended.how.as_str().into()),
        log: Some(ended.log.iter().map(|l| l.as_str().into()).collect()),
    };
    let process = ended.node.replace("node:", "n");
    note(&process.into(), F::Exit, None, Body::NodeExit(exit))
}

fn note(process: &Arc<str>, f: F, key: Option<&Arc<str>>, body: Body) -> Event {
    event(
        Process::Named(process.clone()),
        EventType::Info,
        f,
        key,
        body,
    )
}

fn event(process: Process, kind: EventType, f: F, key: Option<&Arc<str>>, body: Body) -> Event {
    Event {
        index: 0,
        time: 0,
        process,
        kind,
        f: f.shared(),
        key: key.cloned(),
        value: body.encode(),
        error: None,
    }
}

fn named(key: &Arc<str>, owner: &Arc<str>, fence: Option<Fence>) -> Named {
    Named {
        key: Some(key.clone()),
        owner: Value::Str(owner.clone()),
        fence: number(fence),
    }
}

fn number(fence: Option<Fence>) -> Option<u64> {
    fence.map(|f| f.0)
}

fn millis(ms: Option<u64>) -> Option<f64> {
    ms.map(|ms| ms as f64)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_workloads::protocol::{Acquire, Granted, Hold, Mode, Write};

    use super::*;

    fn line(event: Event) -> String {
        let mut out = Vec::new();
        fencepost_history::json::write_event(&mut out, &event);
        String::from_utf8(out)
            .unwrap()
            .trim_end()
            .replace("{\"index\":0,\"time\":0,", "{")
    }

    #[test]
    fn operations_read_as_the_format_says() {
        let acquire = Op::Acquire(Acquire {
            client: 1,
            key: "L0".into(),
            mode: Mode::Exclusive,
            ttl_ms: Some(2000),
            wait_ms: 500,
            permits: None,
            unattended: false,
        });
        assert_eq!(
            line(invocation(2, 7, &acquire, Some(9)).unwrap()),
            r#"{"process":7,"type":"invoke","f":"acquire","key":"L0","value":{"worker":2,"mode":"exclusive","ttl_ms":2000,"wait_ms":500,"due":9}}"#
        );
        let hold = Hold {
            client: 1,
            key: "L0".into(),
            owner: "o".into(),
            fence: Some(Fence(u64::MAX)),
        };
        let write = Op::Write(Write {
            hold,
            value: Item::Int(4),
            prev: None,
            name: None,
            stop_at: None,
        });
        assert_eq!(
            line(invocation(2, 7, &write, None).unwrap()),
            r#"{"process":7,"type":"invoke","f":"write","key":"L0","value":{"worker":2,"owner":"o","fence":18446744073709551615,"value":4,"prev":null}}"#
        );
        let granted = Answer::Granted(Granted {
            owner: "o".into(),
            fence: Some(Fence(3)),
            negative_fence: None,
            ttl_ms: None,
            after: None,
        });
        assert_eq!(
            line(completion(7, F::Acquire, &"L0".into(), &granted, None)),
            r#"{"process":7,"type":"ok","f":"acquire","key":"L0","value":{"owner":"o","fence":3,"ttl_ms":null}}"#
        );
        let after = Some(Stamp { index: 5, time: 6 });
        let told = completion(7, F::Acquire, &"L0".into(), &granted, after);
        assert!(line(told).ends_with(r#""ttl_ms":null,"after":{"index":5,"time":6}}}"#));
        assert_eq!(
            line(unknown(7, F::Write, &"L0".into(), "gone")),
            r#"{"process":7,"type":"info","f":"write","key":"L0","value":null,"error":"gone"}"#
        );
    }

    #[test]
    fn the_end_of_a_server_is_told_with_its_last_words() {
        let ended = Ended {
            node: "node:1".into(),
            name: "etcd-1".into(),
            how: "exit status: 2".into(),
            log: vec!["no space".into()],
        };
        assert_eq!(
            line(node_exit(&ended)),
            r#"{"process":"n1","type":"info","f":"exit","value":{"node":"node:1","name":"etcd-1","reason":"exit status: 2","log":["no space"]}}"#
        );
    }

    #[test]
    fn events_of_workers_carry_after_as_a_stamp() {
        let lost = WorkerEvent::Lost {
            key: "L0".into(),
            owner: "o".into(),
            fence: None,
            reason: "deadline".into(),
            after: 9,
        };
        assert_eq!(
            line(grant_event(&"w1".into(), &lost, Stamp { index: 5, time: 6 }, None).unwrap()),
            r#"{"process":"w1","type":"info","f":"lost","key":"L0","value":{"owner":"o","fence":null,"reason":"deadline","after":{"index":5,"time":6}}}"#
        );
        assert_eq!(
            line(point(
                &"w0".into(),
                &"S".into(),
                &"before-store-write".into(),
                3,
                true
            )),
            r#"{"process":"w0","type":"info","f":"point","key":"S","value":{"name":"before-store-write","process":3,"state":"go"}}"#
        );
    }
}
