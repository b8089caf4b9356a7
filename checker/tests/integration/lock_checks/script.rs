//! A builder with which tests write a history step by step.

use std::sync::Arc;

use fencepost_checker::checks::{Lineup, Results};
use fencepost_checker::store::{LockGroup, StoreOp};
use fencepost_checker::verdict::Verdict;
use fencepost_history::body::{Body, Call, Claim, Granted, Told};
use fencepost_history::json::parse_value;
use fencepost_history::run::{OwnStore, StoreFacts};
use fencepost_history::{Event, EventType, F, Process, RunFile, Stamp, Value};

pub struct Script {
    pub facts: RunFile,
    pub events: Vec<Event>,
    pub store: Vec<StoreOp>,
    lock: &'static str,
    now: i64,
    open: std::collections::HashMap<u64, Arc<str>>,
    fault: u32,
}

/// A script for an exclusive lock with leases of 1 s and fencing tokens.
pub fn script() -> Script {
    with(
        r#"{"system":{"name":"test","lease":true,"fence":true,"granularity_ms":1},"lease":{"ttl_ms":1000}}"#,
    )
}

pub fn with(run: &str) -> Script {
    Script {
        facts: RunFile::parse(run).expect("facts"),
        events: Vec::new(),
        store: Vec::new(),
        lock: "L0",
        now: 0,
        open: Default::default(),
        fault: 0,
    }
}

/// The value of an event, either typed or as JSON text.
pub trait Carried {
    fn value(self) -> Value;
}

impl Carried for Value {
    fn value(self) -> Value {
        self
    }
}

impl Carried for Body {
    fn value(self) -> Value {
        self.encode()
    }
}

impl Carried for &str {
    fn value(self) -> Value {
        parse_value(self).unwrap_or_else(|e| panic!("{self}: {e}"))
    }
}

impl Carried for &String {
    fn value(self) -> Value {
        self.as_str().value()
    }
}

fn value(v: impl Carried) -> Value {
    v.value()
}

fn text(v: &str) -> Value {
    match v {
        "null" => Value::Null,
        _ => Value::Str(v.into()),
    }
}

fn owner_of(p: u64) -> String {
    char::from(b'a' + p as u8).to_string()
}

/// A call that a client makes under a grant.
fn under(f: F, p: u64, owner: &str, fence: u64) -> Call {
    Call {
        f,
        worker: Some(p as u32),
        owner: text(owner),
        fence: Some(fence),
        ..Call::default()
    }
}

fn claim(owner: &str, fence: u64) -> Claim {
    Claim {
        key: None,
        owner: text(owner),
        fence: Some(fence),
    }
}

impl Script {
    /// Makes the store the worker's own.
    pub fn own_store(mut self) -> Self {
        self.facts.store = StoreFacts::of_own(OwnStore::default());
        self
    }

    /// Moves to this time, in milliseconds.
    pub fn t(mut self, ms: i64) -> Self {
        assert!(ms * 1_000_000 >= self.now, "time goes on");
        self.now = ms * 1_000_000;
        self
    }

    /// Makes the following events apply to this lock. The default is `L0`.
    pub fn on(mut self, lock: &'static str) -> Self {
        self.lock = lock;
        self
    }

    pub fn push(
        mut self,
        process: Process,
        kind: EventType,
        f: &str,
        v: impl Carried,
        error: Option<&str>,
    ) -> Self {
        self.events.push(Event {
            index: self.events.len() as u64,
            time: self.now,
            process,
            kind,
            f: f.into(),
            key: Some(self.lock.into()),
            value: value(v),
            error: error.map(Arc::from),
        });
        self.now += 1;
        self
    }

    pub fn invoke(mut self, p: u64, f: &str, v: impl Carried) -> Self {
        self.open.insert(p, f.into());
        self.push(Process::Client(p), EventType::Invoke, f, v, None)
    }

    /// Invokes a call. In all these helpers, process `p` runs in worker `p`.
    pub fn call(self, call: Call) -> Self {
        let p = call.worker.expect("a worker").into();
        self.invoke(p, call.f.name(), Body::Call(call))
    }

    pub fn done(mut self, p: u64, kind: EventType, v: impl Carried, error: Option<&str>) -> Self {
        let f = self.open.remove(&p).expect("an open operation");
        self.push(Process::Client(p), kind, &f, v, error)
    }

    pub fn ok(self, p: u64) -> Self {
        self.done(p, EventType::Ok, "null", None)
    }

    pub fn fail(self, p: u64, error: &str) -> Self {
        self.done(p, EventType::Fail, "null", Some(error))
    }

    pub fn info(self, p: u64) -> Self {
        self.done(p, EventType::Info, "null", Some("timeout"))
    }

    pub fn acq(self, p: u64) -> Self {
        self.acq_mode(p, "exclusive")
    }

    /// Invokes an acquire that waits for up to `ms`.
    pub fn waits(self, p: u64, ms: i64) -> Self {
        let call = format!(r#"{{"worker":{p},"ttl_ms":1000,"wait_ms":{ms}}}"#);
        self.invoke(p, "acquire", &call)
    }

    pub fn acq_mode(self, p: u64, mode: &str) -> Self {
        self.call(Call {
            f: F::Acquire,
            worker: Some(p as u32),
            mode: mode.parse().expect("a mode"),
            ttl_ms: Some(1000.0),
            ..Call::default()
        })
    }

    pub fn got(self, p: u64, owner: &str, fence: u64) -> Self {
        let granted = Granted {
            owner: text(owner),
            fence: Some(fence),
            negative_fence: None,
            ttl_ms: Some(Some(1000.0)),
            after: None,
        };
        self.done(p, EventType::Ok, Body::Granted(granted), None)
    }

    /// An acquire and its grant, 2 ms apart.
    pub fn grant(self, p: u64, owner: &str, fence: u64) -> Self {
        let ms = self.now / 1_000_000;
        self.acq(p).t(ms + 2).got(p, owner, fence)
    }

    pub fn rel(self, p: u64, owner: &str, fence: u64) -> Self {
        self.call(under(F::Release, p, owner, fence))
    }

    pub fn held(self, p: u64, held: bool) -> Self {
        let held = Some(held);
        self.done(p, EventType::Ok, Body::Released { held }, None)
    }

    pub fn wr(self, p: u64, owner: &str, fence: u64, v: &str, prev: &str) -> Self {
        self.call(Call {
            value: text(v),
            prev: text(prev),
            ..under(F::Write, p, owner, fence)
        })
    }

    /// An acknowledged write. The owner is named after the process: "a" for 0, and so on.
    pub fn writes(self, p: u64, fence: u64, v: &str) -> Self {
        self.wr(p, &owner_of(p), fence, v, &format!("before {v}"))
            .ok(p)
    }

    /// A read that returns `v`.
    pub fn reads(self, p: u64, fence: u64, v: &str) -> Self {
        let read = Value::Map(vec![("value".into(), text(v))]);
        let call = under(F::Read, p, &owner_of(p), fence);
        self.call(call).done(p, EventType::Ok, read, None)
    }

    pub fn add(self, p: u64, owner: &str, fence: u64, e: u64) -> Self {
        self.call(Call {
            value: Value::Int(e.into()),
            ..under(F::Add, p, owner, fence)
        })
    }

    pub fn last(self, v: &str) -> Self {
        self.invoke(999, "read", r#"{"final":true}"#)
            .done(999, EventType::Ok, v, None)
    }

    pub fn named(self, name: &str, f: &str, v: impl Carried) -> Self {
        self.push(Process::Named(name.into()), EventType::Info, f, v, None)
    }

    /// A stamp for the time `ms`, with the index of the last event up to then.
    fn after(&self, ms: i64) -> Option<Stamp> {
        let time = ms * 1_000_000;
        let before = self.events.iter().rfind(|e| e.time <= time);
        let index = before.map_or(0, |e| e.index);
        Some(Stamp { index, time })
    }

    pub fn claims(self, w: u64, owner: &str, fence: u64, after: i64) -> Self {
        let listed = Claim {
            key: Some("L0".into()),
            ..claim(owner, fence)
        };
        let claims = Body::Claims {
            grants: vec![listed],
            after: self.after(after),
        };
        self.named(&format!("w{w}"), "claims", claims)
    }

    pub fn renewed(self, w: u64, owner: &str, fence: u64, ok: &str, after: i64) -> Self {
        let renewal = Body::OwnRenewal {
            grant: claim(owner, fence),
            ok: ok.parse().ok(),
            ttl_ms: Some(1000.0),
            after: self.after(after),
        };
        self.named(&format!("w{w}"), "renew", renewal)
    }

    pub fn lost(self, w: u64, owner: &str, fence: u64, after: i64) -> Self {
        self.lost_for(w, owner, fence, after, "deadline")
    }

    pub fn lost_for(self, w: u64, owner: &str, fence: u64, after: i64, reason: &str) -> Self {
        let lost = Body::Lost {
            grant: claim(owner, fence),
            reason: Some(reason.into()),
            after: self.after(after),
        };
        self.named(&format!("w{w}"), "lost", lost)
    }

    /// The controller found the output empty at this time, before it read the last event.
    pub fn output_empty(mut self, ms: i64) -> Self {
        let at = self.after(ms).expect("a stamp");
        self.events
            .last_mut()
            .expect("an event")
            .set_output_empty(at);
        self
    }

    pub fn point(self, p: u64, state: &str) -> Self {
        let point = Body::Point {
            name: Some("before-store-write".into()),
            process: Some(p),
            state: state.parse().ok(),
        };
        self.named(&format!("w{p}"), "point", point)
    }

    pub fn fault_event(
        self,
        id: &str,
        kind: &str,
        action: &str,
        status: &str,
        target: &str,
    ) -> Self {
        let told = Told {
            id: id.into(),
            fault: kind.into(),
            kind: fencepost_history::FaultKind::named(kind).map(Some),
            action: action.parse().expect("an action"),
            targets: vec![target.into()],
            affects: vec![target.into()],
            may_end: false,
            serves: None,
            status: Some(status.parse().expect("a status")),
            reason: None,
            receipt: Default::default(),
        };
        self.named("nemesis", "fault", Body::Fault(Box::new(told)))
    }

    pub fn fault_on(mut self, kind: &str, target: &str) -> Self {
        self.fault += 1;
        let id = format!("f{}", self.fault);
        self.fault_event(&id, kind, "install", "started", target)
            .fault_event(&id, kind, "install", "installed", target)
    }

    pub fn fault_off(self, kind: &str, target: &str) -> Self {
        let id = format!("f{}", self.fault);
        self.fault_event(&id, kind, "heal", "started", target)
            .fault_event(&id, kind, "heal", "healed", target)
    }

    /// Appends a line to the store's log. `v` is a write's string, an add's number, or `""` for a
    /// read.
    pub fn log(mut self, op: &str, owner: &str, fence: u64, v: &str, accepted: bool) -> Self {
        let seq = self.store.len() + 1;
        let member = match op {
            "add" => format!(r#""element":{v},"#),
            "write" => format!(r#""value":"{v}","#),
            _ => String::new(),
        };
        let line = format!(
            r#"{{"seq":{seq},"op":"{op}","key":"L0","fence":{fence},"owner":"{owner}",{member}"accepted":{accepted}}}"#
        );
        self.store
            .push(StoreOp::parse(&mut Default::default(), line.as_bytes()).expect("a log line"));
        self
    }

    pub fn lineup(&self) -> Lineup {
        let mut lineup = Lineup::new(&self.facts);
        for op in &self.store {
            lineup.store(op);
        }
        for e in &self.events {
            assert_eq!(lineup.event(e).odd, None, "{e:?}");
        }
        let asked = lineup.asks_store();
        for op in &self.store {
            if asked.contains(&LockGroup::of(&op.key)) {
                lineup.store_again(op);
            }
        }
        lineup
    }

    pub fn judge(&self) -> Results {
        self.lineup().finish()
    }

    /// Asserts the verdict of one check, and returns its evidence.
    #[track_caller]
    pub fn says(&self, check: &str, verdict: Verdict) -> Vec<u64> {
        let results = self.judge();
        let r = results
            .get(check)
            .unwrap_or_else(|| panic!("no check {check}"));
        assert_eq!(r.verdict, verdict, "{check}: {} {:?}", r.reason, r.evidence);
        assert!(r.evidence.is_sorted());
        if verdict == Verdict::Violated {
            assert!(!r.story.is_empty(), "{check} tells no story");
        }
        r.evidence.clone()
    }

    #[track_caller]
    pub fn holds(self, check: &str) -> Self {
        self.says(check, Verdict::Holds);
        self
    }

    #[track_caller]
    pub fn violates(self, check: &str) -> Self {
        self.says(check, Verdict::Violated);
        self
    }

    #[track_caller]
    pub fn unknown(self, check: &str) -> Self {
        self.says(check, Verdict::Unknown);
        self
    }

    /// Asserts that no check is violated.
    #[track_caller]
    pub fn clean(self) -> Self {
        self.violates_at_most(&[])
    }

    /// Asserts that no check is violated, except `usable`, which reports a loss without a fault.
    #[track_caller]
    pub fn only_lost(self) -> Self {
        self.violates_at_most(&["usable"])
    }

    #[track_caller]
    fn violates_at_most(self, allowed: &[&str]) -> Self {
        for (name, r) in self.judge() {
            if allowed.contains(&name.as_str()) {
                continue;
            }
            assert_ne!(
                r.verdict,
                Verdict::Violated,
                "{name}: {} {:?}",
                r.reason,
                r.evidence
            );
        }
        self
    }
}

/// A script for a service that grants the lock in order of request.
pub fn fifo() -> Script {
    with(r#"{"system":{"lease":true,"fence":true,"fifo":true},"lease":{"ttl_ms":1000}}"#)
}
