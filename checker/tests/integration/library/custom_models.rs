//! Tests the checker with a user's own models: independent partitions of a history,
//! nondeterministic steps, equal timestamps and `Recorder`. A brute-force search is the oracle.

use std::sync::Mutex;

use fencepost_checker::brute::{self, Span};
use fencepost_checker::generate::Rng;
use fencepost_checker::{
    Model, NEVER, NondeterministicModel, Options, Outcome, PowerSet, Recorder, Timed, check,
    check_model,
};

/// An operation on one of several registers.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Op {
    Write(usize, u8),
    Read(usize, u8),
}

impl Op {
    fn key(&self) -> usize {
        let (Op::Write(key, _) | Op::Read(key, _)) = self;
        *key
    }
}

/// Registers with every hint that applies. The function names an operation's partition.
struct Registers(fn(&Op) -> Option<String>);

const ONE: Registers = Registers(|_| None);
const BY_KEY: Registers = Registers(|op| Some(op.key().to_string()));

impl Model for Registers {
    type Op = Op;
    type State = u8;
    fn initial(&self) -> u8 {
        0
    }
    fn step(&self, state: &u8, op: &Op) -> Option<u8> {
        match *op {
            Op::Write(_, value) => Some(value),
            Op::Read(_, value) => (value == *state).then_some(value),
        }
    }
    fn partition(&self, op: &Op) -> Option<String> {
        self.0(op)
    }
    fn is_read(&self, op: &Op) -> bool {
        matches!(op, Op::Read(..))
    }
    fn overwrites(&self, op: &Op) -> bool {
        !self.is_read(op)
    }
}

/// Registers that start at 0 or 1, and may lose a write.
struct Lossy;

impl NondeterministicModel for Lossy {
    type Op = Op;
    type State = u8;
    fn initial(&self) -> Vec<u8> {
        vec![0, 1]
    }
    fn step(&self, state: &u8, op: &Op) -> Vec<u8> {
        match *op {
            Op::Write(_, value) => vec![*state, value],
            Op::Read(..) => ONE.step(state, op).into_iter().collect(),
        }
    }
    fn partition(&self, op: &Op) -> Option<String> {
        BY_KEY.partition(op)
    }
}

/// Up to ten operations in any order, on so few timestamps that most histories have ties.
fn random_history(rng: &mut Rng, keys: u64) -> Vec<Timed<Op>> {
    let mut history = Vec::new();
    for process in 0..1 + rng.below(10) {
        let (key, value) = (rng.below(keys) as usize, rng.below(3) as u8);
        let call = 1000 * (1 + rng.below(6));
        let ret = call + 1000 * rng.below(3);
        history.push(Timed {
            call,
            ret: if rng.percent(15) { NEVER } else { ret },
            process,
            op: if rng.percent(50) {
                Op::Write(key, value)
            } else {
                Op::Read(key, value)
            },
        });
    }
    history
}

/// Compares the checker with an oracle that searches the states of both registers together.
fn agrees_with_oracle<M: Model<Op = Op>>(
    model: &M,
    keys: u64,
    starts: &[[u8; 2]],
    step: fn(&u8, &Op) -> Vec<u8>,
) {
    let mut counts = [0, 0];
    let seeds = fencepost_testkit::cases(500);
    for seed in 0..seeds {
        let history = random_history(&mut Rng(seed), keys);
        let span = |op: &Timed<Op>| Span {
            call: op.call,
            ret: (op.ret != NEVER).then_some(op.ret),
        };
        let spans: Vec<Span> = history.iter().map(span).collect();
        let ends = brute::ends(&spans, starts, true, |state, at| {
            let (state, key) = (*state, history[at].op.key());
            step(&state[key], &history[at].op)
                .into_iter()
                .map(move |value| {
                    let mut next = state;
                    next[key] = value;
                    next
                })
        });
        let report = check_model(&history, model, &Options::default());
        match &report.outcome {
            Outcome::Linearizable => assert!(!ends.is_empty(), "seed {seed}"),
            Outcome::Violated(why) => {
                assert!(ends.is_empty(), "seed {seed}: {report}");
                let is_stamp = |s: &u64| history.iter().any(|op| op.call == *s || op.ret == *s);
                assert!(why.evidence.iter().all(is_stamp), "seed {seed}: {why:?}");
                assert!(
                    why.summary.contains("Read") && report.picture.is_some(),
                    "{report}"
                );
            }
            Outcome::Unknown(_) => panic!("seed {seed}: {report}"),
        }
        assert_eq!(check(&history, model, &Options::default()), report.outcome);
        counts[usize::from(ends.is_empty())] += 1;
    }
    assert!(counts.iter().all(|count| *count > seeds / 10), "{counts:?}");
}

fn exact(state: &u8, op: &Op) -> Vec<u8> {
    ONE.step(state, op).into_iter().collect()
}

#[test]
fn equal_timestamps_are_concurrent() {
    agrees_with_oracle(&ONE, 1, &[[0, 0]], exact);
}

#[test]
fn partitions_are_independent_objects() {
    agrees_with_oracle(&BY_KEY, 2, &[[0, 0]], exact);
}

#[test]
fn a_nondeterministic_model_allows_every_successor() {
    let starts = [[0, 0], [0, 1], [1, 0], [1, 1]];
    agrees_with_oracle(&PowerSet::new(Lossy), 2, &starts, |s, op| Lossy.step(s, op));
}

fn timed(call: u64, ret: u64, op: Op) -> Timed<Op> {
    Timed {
        call,
        ret,
        process: 0,
        op,
    }
}

fn panic_message(assertion: impl FnOnce() + std::panic::UnwindSafe) -> String {
    let panic = std::panic::catch_unwind(assertion).unwrap_err();
    let literal = panic.downcast_ref::<&str>().map(ToString::to_string);
    literal.or(panic.downcast_ref::<String>().cloned()).unwrap()
}

#[test]
fn the_assertion_explains_anything_but_a_pass() {
    let message = |history: &[Timed<Op>], model| {
        let report = check_model(history, &model, &Options::default());
        panic_message(|| report.assert_linearizable())
    };
    let stale = [
        timed(10, 10, Op::Write(1, 5)),
        timed(20, 20, Op::Read(1, 0)),
    ];
    let violated = message(&stale, BY_KEY);
    assert!(
        violated.starts_with("not linearizable for key \"1\""),
        "{violated}"
    );
    assert!(
        violated.contains("\n  #20 process 0: Read(1, 0)"),
        "{violated}"
    );
    assert!(message(&[], ONE).contains("nothing was checked"));
    assert!(message(&[timed(2, 1, Op::Read(0, 0))], ONE).starts_with("unknown: malformed"));
    let partly = Registers(|op| matches!(op, Op::Read(..)).then(String::new));
    assert!(message(&stale, partly).contains("names none for Write(1, 5)"));
}

#[test]
fn threads_share_a_recorder() {
    let (recorder, register) = (&Recorder::new(), &Mutex::new(0));
    std::thread::scope(|scope| {
        for thread in 0..4 {
            scope.spawn(move || {
                for value in 1..=100 {
                    let write = recorder.invoke(thread, Op::Write(0, value));
                    *register.lock().unwrap() = value;
                    write.ok(Op::Write(0, value));
                    let read = recorder.invoke(thread, Op::Read(0, 0));
                    let value = *register.lock().unwrap();
                    read.ok(Op::Read(0, value));
                }
            });
        }
    });
    assert_eq!(recorder.history().len(), 800);
    check(&recorder.history(), &ONE, &Options::default()).assert_linearizable();
}

#[test]
fn a_dropped_operation_may_take_effect_and_a_failed_one_may_not() {
    let recorder = Recorder::new();
    let passes_after_reading = |value| {
        recorder.invoke(0, Op::Read(0, 0)).ok(Op::Read(0, value));
        check(&recorder.history(), &ONE, &Options::default()) == Outcome::Linearizable
    };
    drop(recorder.invoke(1, Op::Write(0, 1)));
    recorder.invoke(2, Op::Write(0, 2)).fail();
    assert!(passes_after_reading(0) && passes_after_reading(1));
    assert!(!passes_after_reading(2));
}
