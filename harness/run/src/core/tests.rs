#![allow(clippy::unwrap_used)]
//! Tests the event loop of `fencepost run` against fake workers that run as threads of the test.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::time::Instant;

use fencepost_history::SituationEnd;
use fencepost_history::body::{self, FaultStatus};
use fencepost_nemesis::schedule::{Plan, Span};
use fencepost_systems::scenario::{Scenario, Workload};
use fencepost_systems::system::Facts;
use fencepost_testbed::worker::Link;
use fencepost_workloads::protocol::{
    Answer, BEFORE_STORE_WRITE, Fence, Granted, Hello, Init, Mode, Op, OpName, Promises, Reply,
    StoreConf, SystemConf, ToWorker, VERSION, WorkerEvent,
};

use super::situations::Effect;
use super::*;
use crate::promised::Promised;

fn hello(clients: u32) -> Hello {
    Hello {
        store: None,
        protocol: VERSION,
        name: "thread".into(),
        clients,
        points: vec![BEFORE_STORE_WRITE.into()],
        deadline: true,
        promises: Promises::default(),
    }
}

fn granted(fence: u64) -> Answer {
    Answer::Granted(Granted {
        owner: "me".into(),
        fence: Some(Fence(fence)),
        negative_fence: None,
        ttl_ms: Some(1000),
        after: None,
    })
}

/// Acts as a worker. If `odd` returns a text for a request, that text replaces the response.
fn play(
    requests: std::io::PipeReader,
    mut out: std::io::PipeWriter,
    odd: impl Fn(u64, &Op) -> Option<String>,
) {
    let mut fence = 0;
    let mut stopped = Vec::new();
    for line in BufReader::new(requests).lines().map_while(Result::ok) {
        let mut bytes = Vec::new();
        let (id, op) = match ToWorker::parse(line.as_bytes()).unwrap() {
            ToWorker::Request(r) => (r.id, r.op),
            ToWorker::Go(id) => {
                assert!(stopped.contains(&id));
                Reply {
                    id,
                    answer: Answer::Done,
                }
                .write_line(&mut bytes);
                out.write_all(&bytes).unwrap();
                continue;
            }
        };
        if let Some(text) = odd(id, &op) {
            if text == "exit" || out.write_all(text.as_bytes()).is_err() {
                return;
            }
            continue;
        }
        let answer = match &op {
            Op::Init(i) => Answer::Hello(hello(i.clients)),
            Op::Acquire(_) => {
                fence += 1;
                granted(fence)
            }
            Op::Read(_) => Answer::Value(None),
            Op::Release(_) => Answer::Released { held: Some(true) },
            Op::Ping => Answer::Claims(vec![]),
            Op::Write(w) if w.stop_at.is_some() => {
                stopped.push(id);
                WorkerEvent::Point {
                    name: BEFORE_STORE_WRITE.into(),
                    id,
                }
                .write_line(&mut bytes);
                out.write_all(&bytes).unwrap();
                continue;
            }
            _ => Answer::Done,
        };
        Reply { id, answer }.write_line(&mut bytes);
        if out.write_all(&bytes).is_err() {
            return;
        }
    }
}

pub(crate) fn kind() -> Kind {
    Kind {
        share: 1.0,
        mode: Mode::Exclusive,
        ttl_ms: 1000,
        work: Span::Fixed(Duration::ZERO),
        wait: Duration::ZERO,
        holds: 1,
        ordered: true,
        takes: 1,
        again: false,
    }
}

pub(crate) fn settings(workers: usize) -> Settings {
    Settings {
        seed: 1,
        workers,
        clients: 2,
        mode: Mode::Exclusive,
        permits: None,
        promised: Arc::new(Promised::new(&Scenario::default(), Facts::leased("none"))),
        ttl: Duration::from_secs(1),
        timeout: Duration::from_millis(100),
        start_timeout: 20_000_000_000,
        rate: 200.0,
        locks: 4,
        grace: Duration::ZERO,
        workload: Workload::Register,
        kinds: vec![kind()],
        duration: 300_000_000,
        calm: 0,
        recovery: 0,
        story: None,
        held: false,
        audited: false,
        semaphores: [].into(),
        scripted_wait: Duration::ZERO,
        situations: Vec::new(),
        scripted: Vec::new(),
        freed_factor: 2.0,
        takes_turns: false,
        log_dir: "logs".into(),
    }
}

fn init(clients: u32) -> Box<Init> {
    let system = SystemConf {
        name: "none".into(),
        endpoints: vec![],
        params: Default::default(),
    };
    let store = StoreConf {
        kind: "none".into(),
        addr: String::new(),
        fenced: true,
        params: Default::default(),
    };
    Box::new(Init {
        protocol: VERSION,
        worker: 0,
        clients,
        seed: 1,
        system,
        store,
        ttl_ms: Some(1000),
        timeout_ms: 100,
    })
}

struct Ran {
    ending: Ending,
    schedule: usize,
    lines: Vec<serde_json::Value>,
}

impl Ran {
    fn count(&self, name: &str, value: &str) -> usize {
        self.lines.iter().filter(|l| l[name] == value).count()
    }
}

fn start(cfg: Settings, plans: Vec<Plan>, dir: &Path) -> Wiring {
    let rec = Recorder::create(dir, Instant::now()).unwrap();
    let scheduler = Scheduler::new(plans, 1, cfg.ttl).unwrap();
    let holders = Arc::new(Holders::new(cfg.locks, 0));
    let schedule = std::fs::File::create(dir.join("schedule.jsonl")).unwrap();
    Core::wire(
        cfg,
        rec,
        scheduler,
        Box::new(schedule),
        holders,
        Arc::new(Progress::default()),
    )
    .unwrap()
}

/// Runs the core with worker threads. `odd` gets the worker, the request's id and the operation.
fn run(
    cfg: Settings,
    plans: Vec<Plan>,
    odd: impl Fn(usize, u64, &Op) -> Option<String> + Clone + Send + 'static,
    act: impl Fn(&CoreHandle, Action),
) -> Ran {
    let dir = tempfile::tempdir().unwrap();
    let workers = cfg.workers;
    let clients = cfg.clients + 2;
    let Wiring {
        core,
        handle,
        mut actions,
    } = start(cfg, plans, dir.path());
    for worker in 0..workers {
        let (requests, to_worker) = std::io::pipe().unwrap();
        let (from_worker, answers) = std::io::pipe().unwrap();
        let odd = odd.clone();
        let exit = handle.clone();
        std::thread::spawn(move || {
            play(requests, answers, |id, op| odd(worker, id, op));
            exit.tell(Command::Exited {
                worker,
                how: "exit status: 0".into(),
            });
        });
        let link = Link::new(to_worker.into(), from_worker.into()).unwrap();
        handle.tell(Command::Attach {
            worker,
            link,
            init: init(clients),
        });
    }
    let thread = std::thread::spawn(move || core.run());
    while let Some(action) = actions.blocking_recv() {
        act(&handle, action);
    }
    let mut ending = thread.join().unwrap();
    ending.recorder.close().unwrap();
    let text = std::fs::read_to_string(dir.path().join("history.jsonl")).unwrap();
    let schedule = std::fs::read_to_string(dir.path().join("schedule.jsonl")).unwrap();
    Ran {
        ending,
        schedule: schedule.lines().count(),
        lines: text
            .lines()
            .map(|l| serde_json::from_str(l).unwrap())
            .collect(),
    }
}

#[test]
fn a_run_records_every_operation_and_ends_in_order() {
    // The 60 cycles are spread out, so that a stall of the machine cannot drop half of them.
    let mut cfg = settings(2);
    (cfg.rate, cfg.duration) = (30.0, 2_000_000_000);
    let ran = run(cfg, vec![], |_, _, _| None, |_, _| {});
    assert_eq!(ran.ending.early.failure, None);
    let invoked = ran.count("type", "invoke");
    assert_eq!(ran.count("type", "ok"), invoked);
    let phases: Vec<_> = ran
        .lines
        .iter()
        .filter(|l| l["f"] == "phase")
        .map(|l| &l["value"]["phase"])
        .collect();
    assert_eq!(phases, ["setup", "load", "faults-end", "healed", "drain"]);
    let f = &ran.ending.figures;
    assert!(f.due >= 59 && f.ended >= 30, "{} of {}", f.ended, f.due);
    assert_eq!(invoked as u64, f.ended * 4);
    assert!(ran.lines.iter().enumerate().all(|(n, l)| l["index"] == n));
    assert!(
        ran.count("f", "claims") >= 8,
        "each worker is pinged every TTL/20"
    );
    let exits: Vec<_> = ran.lines.iter().filter(|l| l["f"] == "exit").collect();
    assert!(exits.len() == 2 && exits.iter().all(|l| l["value"]["expected"] == true));
}

#[test]
fn an_unknown_outcome_retires_the_process_and_the_lock_is_released_by_the_next() {
    let odd = |_: usize, id: u64, op: &Op| match op {
        Op::Write(_) => Some(format!(
            "{{\"id\":{id},\"type\":\"info\",\"error\":\"timeout\"}}\n"
        )),
        _ => None,
    };
    let ran = run(settings(1), vec![], odd, |_, _| {});
    let info = ran
        .lines
        .iter()
        .position(|l| l["type"] == "info" && l["f"] == "write")
        .unwrap();
    let retired = &ran.lines[info]["process"];
    assert!(
        ran.lines[info + 1..]
            .iter()
            .all(|l| l["process"] != *retired)
    );
    assert_eq!(ran.lines[info + 1]["f"], "release");
}

#[test]
fn misbehaviour_ends_the_run_keeps_the_history_and_names_the_line() {
    for (text, wanted) in [
        ("what?\n", "worker:0 printed line"),
        ("exit", "worker:0 died: exit status: 0; it had printed"),
        (
            "{\"id\":1,\"type\":\"ok\"}\n",
            "worker:0 sent a second response to request 1 at line",
        ),
    ] {
        let odd = move |worker: usize, id: u64, op: &Op| {
            (worker == 0 && id > 20 && matches!(op, Op::Read(_))).then(|| text.to_owned())
        };
        let ran = run(
            Settings {
                duration: 30_000_000_000,
                ..settings(2)
            },
            vec![],
            odd,
            |_, _| {},
        );
        let failure = ran.ending.early.failure.clone().unwrap();
        assert!(failure.starts_with(wanted), "{failure}");
        assert!(ran.count("type", "invoke") > 5);
        let acquires = ran.count("f", "acquire") / 2;
        assert!(acquires < 4_000, "{acquires} of the load's 6,000 acquires");
        let open = ran.count("type", "invoke")
            - ran
                .lines
                .iter()
                .filter(|l| l["process"].is_number() && l["type"] != "invoke")
                .count();
        assert_eq!(
            open, 0,
            "every operation has a completion, unknown where there was no answer"
        );
    }
}

#[test]
fn a_worker_that_hangs_is_named_and_a_paused_one_is_not() {
    let odd = |worker: usize, id: u64, op: &Op| {
        (worker == 1 && id > 5 && matches!(op, Op::Read(_) | Op::Ping)).then(String::new)
    };
    let cfg = Settings {
        duration: 20_000_000_000,
        rate: 20.0,
        ..settings(2)
    };
    let ran = run(cfg, vec![], odd, |_, _| {});
    let failure = ran.ending.early.failure.unwrap();
    assert!(
        failure.starts_with("worker:1 did not answer request"),
        "{failure}"
    );
}

#[test]
fn a_lock_call_that_hangs_in_a_responsive_worker_is_recorded_and_the_run_goes_on() {
    let odd = |worker: usize, _: u64, op: &Op| match (worker, op) {
        (0, Op::Acquire(_)) | (1, Op::Release(_)) => Some(String::new()),
        _ => None,
    };
    let ran = run(settings(2), vec![], odd, |_, _| {});
    assert_eq!(ran.ending.early.failure, None);
    for f in ["acquire", "release"] {
        let overdue = |line: &&serde_json::Value| {
            let error = line["error"].as_str().unwrap_or_default();
            line["f"] == f && error.starts_with(fencepost_history::names::OVERDUE)
        };
        assert_eq!(ran.lines.iter().filter(overdue).count(), 2, "{f}");
    }
}

#[test]
fn the_calm_part_lasts_until_a_service_that_grants_nothing_is_overdue() {
    for grants in [true, false] {
        let refuse = move |_: usize, id: u64, op: &Op| {
            let refused = matches!(op, Op::Acquire(_)) && !grants;
            refused.then(|| {
                let mut bytes = Vec::new();
                let answer = Answer::Fail("no leader".into());
                Reply { id, answer }.write_line(&mut bytes);
                String::from_utf8(bytes).unwrap()
            })
        };
        // A service that grants has so long that a stall of the machine cannot look like an outage.
        let recovery = if grants { 20_000_000_000 } else { 500_000_000 };
        let cfg = Settings {
            calm: 100_000_000,
            recovery,
            ..settings(1)
        };
        let ran = run(cfg, vec![], refuse, |_, _| {});
        let at = |phase: &str| {
            let found = |l: &&serde_json::Value| l["value"]["phase"] == *phase;
            ran.lines.iter().find(found).unwrap()["time"]
                .as_i64()
                .unwrap()
        };
        let calm = at("drain") - at("healed");
        assert_eq!(calm > recovery, !grants, "grants {grants}: {calm} ns");
    }
}

fn with_story(again: bool) -> Settings {
    let story = StoryClients {
        election: false,
        lock: "S".into(),
        rivals: 1,
        writes: std::num::NonZeroU32::MIN,
        work: Span::Fixed(Duration::from_millis(1)),
        wait: Duration::ZERO,
        pause: Span::Fixed(Duration::from_millis(5)),
        again,
    };
    Settings {
        story: Some(story),
        ..settings(2)
    }
}

#[test]
fn a_story_may_release_everything_once_more() {
    for again in [false, true] {
        // A cycle takes some 10 ms, but a busy machine may need a longer load for four of them.
        let mut counts = [300, 1500, 7500].into_iter().map(|ms| {
            let cfg = Settings {
                duration: ms * 1_000_000,
                ..with_story(again)
            };
            let ran = run(cfg, vec![], |_, _, _| None, |_, _| {});
            assert_eq!(ran.ending.early.failure, None);
            let invoked = |f: &str| {
                let of_story = |l: &&serde_json::Value| {
                    l["type"] == "invoke" && l["key"] == "S" && l["f"] == *f
                };
                ran.lines.iter().filter(of_story).count()
            };
            (invoked("acquire"), invoked("release"))
        });
        let (acquired, released) = counts.find(|(acquired, _)| *acquired >= 4).unwrap();
        // The last cycle of each of the two clients may be unfinished.
        let more = if again { acquired } else { 0 };
        let expected = acquired + more;
        assert!(
            (expected.saturating_sub(4)..=expected).contains(&released),
            "{again}: {released} for {acquired}"
        );
        assert!(!again || released > acquired, "{released} for {acquired}");
    }
}

#[test]
fn a_point_waits_for_its_fault_and_then_goes_on() {
    let plan: Plan = serde_json::from_value(serde_json::json!({
        "fault": "pause", "target": "trigger",
        "on": {"event": "point", "point": BEFORE_STORE_WRITE, "worker": 0, "lock": "S"},
        "until": "another-write",
    }))
    .unwrap();
    let cfg = with_story(false);
    let act = |core: &CoreHandle, action: Action| {
        let (id, action, status) = match &action {
            Action::Install { order } => (
                order.id.clone(),
                body::Action::Install,
                FaultStatus::Installed,
            ),
            Action::Heal { id, .. } => (id.clone(), body::Action::Heal, FaultStatus::Healed),
            Action::Go { .. } => unreachable!("the core sends go by itself"),
        };
        for status in [FaultStatus::Started, status] {
            let report = fencepost_nemesis::Report {
                id: id.clone(),
                fault: "pause".into(),
                kind: Some(fencepost_history::FaultKind::Pause),
                action,
                targets: vec![],
                affects: vec![fencepost_nemesis::ProcId::Worker(0)],
                may_end: false,
                serves: None,
                status,
                reason: None,
                receipt: Default::default(),
                since: None,
            };
            core.tell(Command::Report {
                report: Box::new(report),
                holds: true,
                recorded: None,
            });
        }
    };
    let ran = run(cfg, vec![plan], |_, _, _| None, act);
    assert_eq!(ran.ending.early.failure, None);
    let at = |pred: &dyn Fn(&serde_json::Value) -> bool| ran.lines.iter().position(pred).unwrap();
    let reached = at(&|l| l["f"] == "point" && l["value"]["state"] == "reached");
    let held = at(&|l| l["f"] == "fault" && l["value"]["status"] == "installed");
    let go = at(&|l| l["f"] == "point" && l["value"]["state"] == "go");
    let healed = at(&|l| l["f"] == "fault" && l["value"]["status"] == "healed");
    assert!(
        reached < held && held < go && go < healed,
        "{reached} {held} {go} {healed}"
    );
    assert!(ran.schedule >= 4, "plans, install, go, heal");
}

#[test]
fn a_lost_event_records_when_the_output_was_last_empty() {
    let odd = |_: usize, id: u64, op: &Op| {
        let lost = r#"{"event":"lost","key":"L0","owner":"o","reason":"deadline","after":1}"#;
        matches!(op, Op::Write(_)).then(|| format!("{lost}\n{{\"id\":{id},\"type\":\"ok\"}}\n"))
    };
    let ran = run(settings(1), vec![], odd, |_, _| {});
    let lost = ran.lines.iter().rfind(|l| l["f"] == "lost").unwrap();
    let index = |field: &str| lost["value"][field]["index"].as_u64().unwrap();
    assert!(index("after") < index("output_empty"), "{lost}");
    assert!(
        Some(index("output_empty")) < lost["index"].as_u64(),
        "{lost}"
    );
}

/// Runs one worker with a situation that acquires the lock "stuck", which is always busy.
fn run_with_stuck_lock() -> Ran {
    let steps = "[{ do = 'acquire', client = '0/0', lock = 'stuck' }]";
    let situation = toml::from_str(&format!("name = 'take'\nsteps = {steps}")).unwrap();
    let cfg = Settings {
        audited: true,
        situations: vec![situation],
        scripted: vec![1],
        rate: 8.0,
        freed_factor: 1.0,
        ..settings(1)
    };

    let refuse = |_: usize, id: u64, op: &Op| {
        let is_stuck = matches!(op, Op::Acquire(acquire) if &*acquire.key == "stuck");
        is_stuck.then(|| format!("{{\"id\":{id},\"type\":\"fail\",\"error\":\"busy\"}}\n"))
    };
    run(cfg, vec![], refuse, |_, _| {})
}

#[test]
fn a_stuck_lock_is_a_gap_and_is_tried_beyond_its_deadline() {
    let ran = run_with_stuck_lock();

    let event = |f: &str| ran.lines.iter().rfind(|line| line["f"] == f).unwrap();
    assert_eq!(event("situation")["value"]["state"], "gap");

    let last_try = ran
        .lines
        .iter()
        .rfind(|line| line["key"] == "stuck")
        .unwrap();
    let time = |line: &serde_json::Value| line["time"].as_i64().unwrap();
    assert!(time(last_try) - time(event("audit")) > 1_000_000_000);
}

#[test]
fn a_slow_election_is_awaited_beyond_the_recovery_time() {
    let situation = toml::from_str("name = 'elect'\nsteps = [{ do = 'await-leader' }]").unwrap();
    let cfg = Settings {
        situations: vec![situation],
        scripted: vec![1],
        rate: 8.0,
        ..settings(1)
    };
    let usual_limit = cfg.recovery + cfg.first_grant();

    let ran = run(cfg, vec![], |_, _, _| None, |_, _| {});

    let events = ran.lines.iter().filter(|line| line["f"] == "situation");
    let times = Vec::from_iter(events.map(|line| line["time"].as_i64().unwrap()));
    assert!(times[1] - times[0] > 2 * usual_limit, "{times:?}");
}

#[test]
fn the_audit_allows_for_the_longest_lease_of_any_lock() {
    let clients = super::clients::Clients::new(Arc::new(settings(1)));
    let mut scripted = super::scripted::Scripted::new(Arc::new(settings(1)), &clients);
    let granted = Answer::Granted(Granted {
        owner: "me".into(),
        fence: None,
        negative_fence: None,
        ttl_ms: Some(5000),
        after: None,
    });

    scripted.answered(0, &"other".into(), OpName::Acquire, &granted, 0);

    assert_eq!(scripted.time_to_free(), 10_000_000_000);
}

#[test]
fn a_scripted_holder_releases_a_lost_lock_without_waiting_for_the_end() {
    let steps = "[
        { do = 'acquire', client = '0/0', lock = 'doubted' },
        { do = 'acquire', client = '0/1', lock = 'second' },
        { do = 'wait', for = '100ms' },
        { do = 'acquire', client = '0/1', lock = 'last' },
    ]";
    let situation = toml::from_str(&format!("name = 'lose'\nsteps = {steps}")).unwrap();
    let cfg = Settings {
        situations: vec![situation],
        scripted: vec![2],
        rate: 8.0,
        ..settings(1)
    };
    let lose_first_lock = |_: usize, id: u64, op: &Op| {
        let lost = r#"{"event":"lost","key":"doubted","owner":"me","reason":"deadline","after":1}"#;
        let granted = format!(r#"{{"id":{id},"type":"ok","value":{{"owner":"me","fence":1}}}}"#);
        let is_second = matches!(op, Op::Acquire(acquire) if &*acquire.key == "second");
        is_second.then(|| format!("{lost}\n{granted}\n"))
    };

    let ran = run(cfg, vec![], lose_first_lock, |_, _| {});

    let position = |f: &str, key: &str| {
        let mut lines = ran.lines.iter();
        let found = lines.position(|line| line["f"] == f && line["key"] == key);
        found.unwrap()
    };
    assert!(position("release", "doubted") < position("acquire", "last"));
}

/// Runs a situation that interrupts a write of `requests` requests, with a store that responds at
/// once. Returns the requests after which the write stopped, and how the situation ended.
fn interrupt_a_write(requests: usize) -> (Vec<usize>, SituationEnd) {
    let steps = "[
        { do = 'acquire', client = '0/0', lock = 'held' },
        { do = 'interrupt-write', client = '0/0' },
        { do = 'resume-write', client = '0/0' },
    ]";
    let cfg = Arc::new(Settings {
        situations: vec![toml::from_str(&format!("name = 'inside'\nsteps = {steps}")).unwrap()],
        scripted: vec![1],
        ..settings(1)
    });
    let mut clients = super::clients::Clients::new(cfg.clone());
    clients.unpark(0, u32::MAX);
    let mut scripted = Scripted::new(cfg.clone(), &clients);
    scripted.greeted(0, &hello(u32::MAX));
    let mut situations = Situations::new(cfg);

    let (mut stops, mut writer) = (Vec::new(), 0);
    loop {
        scripted.refresh(&clients);
        let request = match situations.next(&mut scripted, 0).unwrap() {
            Effect::Request(request) => request,
            Effect::Act(_) => {
                scripted.answered(writer, &"held".into(), OpName::Write, &Answer::Done, 0);
                continue;
            }
            Effect::Record(Milestone::SituationEnded { end, .. }) => return (stops, end),
            Effect::Record(_) => continue,
        };

        let (slot, lock, op) = scripted.prepare(request, 1);
        match scripted.interrupts_after(slot) {
            Some(request) if request <= requests => {
                stops.push(request);
                writer = slot;
                scripted.stopped(slot, 1);
            }
            _ if op.name() == OpName::Acquire => {
                scripted.answered(slot, &lock, op.name(), &granted(1), 0);
            }
            _ => scripted.answered(slot, &lock, op.name(), &Answer::Done, 0),
        }
    }
}

#[test]
fn a_write_is_interrupted_after_each_request() {
    assert_eq!(interrupt_a_write(3), (vec![1, 2, 3], SituationEnd::Reached));
}

#[test]
fn a_write_that_cannot_be_interrupted_everywhere_is_a_gap() {
    for requests in [0, 100] {
        let (_, end) = interrupt_a_write(requests);
        assert!(matches!(end, SituationEnd::Gap(_)), "{end:?}");
    }
}
