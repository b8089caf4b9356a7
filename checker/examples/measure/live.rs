//! Peak memory of the lock-safety checks during a run, against the length of the history, which is
//! made up as it is pushed: 1, 5 and 10 million events where nothing is said.
//!
//! Eight workers take four locks in turn, read and update a register under each grant, and let go;
//! one write in a hundred and one acquire in a thousand has an unknown outcome, every fiftieth
//! grant is claimed, every ten thousandth event is a fault or its end, and the store's log comes
//! along. Each length runs in a process of its own.

use std::process::Command;
use std::time::Instant;

use fencepost_checker::judge::Live;
use fencepost_checker::store::StoreOp;
use fencepost_history::body::{Action, Body, Call, FaultStatus, Granted, Told};
use fencepost_history::{Event, EventType, F, FaultKind, Mode, Process, RunFile, Stamp, Value};

use super::{Done, peak};

const FACTS: &str = r#"{"system":{"lease":true,"fence":true,"fifo":true,"reentrant":REENTRANT,"shared":true},
    "lease":{"ttl_ms":1000},"store":{"fenced":true},"mode":"MODE","permits":2}"#;

struct Run {
    live: Live,
    mode: Mode,
    index: u64,
    /// Process id of each worker; an unknown outcome retires it.
    process: [u64; 8],
    fresh: u64,
    told: u64,
}

fn text(s: String) -> Value {
    Value::Str(s.into())
}

impl Run {
    fn push(&mut self, process: Process, kind: EventType, f: F, key: Option<u64>, body: Body) {
        let event = Event {
            index: self.index,
            time: self.index as i64 * 10_000,
            process,
            kind,
            f: f.shared(),
            key: key.map(|k| format!("L{k}").into()),
            value: body.encode(),
            error: None,
        };
        self.told += u64::from(self.live.push(&event).is_some());
        self.index += 1;
    }

    /// An operation of a worker; without an answer its outcome is unknown.
    fn call(&mut self, call: Call, key: u64, answer: Option<Body>) {
        let (worker, f) = (call.worker.unwrap_or(0) as usize, call.f);
        let p = || Process::Client(self.process[worker]);
        let (invoking, completing) = (p(), p());
        self.push(invoking, EventType::Invoke, f, Some(key), Body::Call(call));
        let (kind, body) = match answer {
            Some(body) => (EventType::Ok, body),
            None => (EventType::Info, Body::Done),
        };
        if kind == EventType::Info {
            (self.process[worker], self.fresh) = (self.fresh, self.fresh + 1);
        }
        self.push(completing, kind, f, Some(key), body);
    }

    /// One grant and an update under it.
    fn turn(&mut self, n: u64) {
        let (key, worker, fence) = (n % 4, (n % 8) as u32, Some(n + 1));
        let owner = text(format!("o{n}"));
        let by = |f| Call {
            f,
            worker: Some(worker),
            owner: owner.clone(),
            fence,
            ..Call::default()
        };
        let asked = Call {
            f: F::Acquire,
            worker: Some(worker),
            ttl_ms: Some(1000.0),
            mode: self.mode,
            ..Call::default()
        };
        let granted = Body::Granted(Granted {
            owner: owner.clone(),
            fence,
            ttl_ms: Some(Some(1000.0)),
            after: None,
        });
        if n % 1000 == 999 {
            return self.call(asked, key, None);
        }
        self.call(asked, key, Some(granted));
        let (value, prev) = (
            text(format!("v{n}")),
            text(format!("v{}", n.wrapping_sub(4))),
        );
        let read = Body::Values {
            value: prev.clone(),
            set: None,
        };
        self.call(by(F::Read), key, Some(read));
        let write = Call {
            value: value.clone(),
            prev,
            ..by(F::Write)
        };
        self.call(write, key, (n % 100 != 98).then_some(Body::Done));
        let released = Body::Released { held: Some(true) };
        self.call(by(F::Release), key, Some(released));
        if n.is_multiple_of(50) {
            self.claims(worker);
        }
        if n.is_multiple_of(1250) {
            self.pause(n, worker);
        }
        let op = StoreOp {
            seq: n,
            f: F::Write,
            key: format!("L{key}").into(),
            resource: None,
            fence,
            owner,
            value,
            accepted: true,
            highest: None,
        };
        self.told += u64::from(self.live.push_store(&op).is_some());
    }

    fn claims(&mut self, worker: u32) {
        let after = Some(Stamp {
            index: self.index,
            time: self.index as i64 * 10_000,
        });
        let claims = Body::Claims {
            grants: Vec::new(),
            after,
        };
        let worker = Process::Named(format!("w{worker}").into());
        self.push(worker, EventType::Info, F::Claims, None, claims);
    }

    /// A fault that is over at once.
    fn pause(&mut self, n: u64, worker: u32) {
        use Action::*;
        use FaultStatus::*;
        for (action, status) in [(Install, Installed), (Heal, Healed)] {
            let told = Told {
                id: format!("f{n}").into(),
                fault: "pause".into(),
                kind: Ok(Some(FaultKind::Pause)),
                action,
                targets: Vec::new(),
                affects: vec![format!("worker:{worker}").into()],
                may_end: false,
                serves: None,
                status: Some(status),
                reason: None,
                receipt: Default::default(),
            };
            let nemesis = Process::Named("nemesis".into());
            self.push(
                nemesis,
                EventType::Info,
                F::Fault,
                None,
                Body::Fault(Box::new(told)),
            );
        }
    }
}

fn one(events: u64, mode: &str) -> Done {
    let reentrant = mode == "reentrant";
    let mode = Mode::of(mode).unwrap_or_default();
    let facts = FACTS
        .replace("MODE", mode.name())
        .replace("REENTRANT", &reentrant.to_string());
    let mut run = Run {
        live: Live::new(&RunFile::parse(&facts)?),
        mode,
        index: 0,
        process: std::array::from_fn(|i| i as u64),
        fresh: 8,
        told: 0,
    };
    let started = Instant::now();
    for n in 0.. {
        if run.index >= events {
            break;
        }
        run.turn(n);
    }
    let (seconds, told) = (started.elapsed().as_secs_f64(), run.told);
    println!(
        "{} events: {seconds:.2} s, peak {} MB, {told} told",
        run.index,
        peak::megabytes()
    );
    Ok(())
}

pub fn run(args: &[String]) -> Done {
    if let [first, events, mode] = args
        && first == "one"
    {
        return one(events.parse()?, mode);
    }
    let millions = match args.is_empty() {
        true => ["1", "5", "10"].map(str::to_owned).to_vec(),
        false => args.to_vec(),
    };
    for mode in ["exclusive", "reentrant", "shared", "semaphore"] {
        for m in &millions {
            let events = (m.parse::<f64>()? * 1e6).to_string();
            print!("{mode:<10} ");
            std::io::Write::flush(&mut std::io::stdout())?;
            Command::new(std::env::current_exe()?)
                .args(["live", "one", &events, mode])
                .status()?;
        }
    }
    Ok(())
}
