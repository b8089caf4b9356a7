//! Recordings of a job that locks, reads its payouts, pays and marks each, and unlocks.

use fencepost_proxy::Purpose;

use super::generate;
use super::outcome::{Change, Outcome, Row};
use super::plan::{Plan, Point};
use super::recording::{CopyRecord, Name, Observation, Recording, Sent, Standing};
use super::reference::{Reference, Rules};
use super::request::{CALLS, Role, Shapes};

pub(crate) const LOCK: &str = "SET";
pub(crate) const READ: &str = "select id from payouts";
pub(crate) const PAY: &str = "POST /transfers";
pub(crate) const MARK: &str = "update payouts set paid = ?";
pub(crate) const UNLOCK: &str = "DEL";

/// The requests of a run that finds this many payouts.
pub(crate) fn run(payouts: usize) -> Vec<&'static str> {
    [vec![LOCK, READ], [PAY, MARK].repeat(payouts), vec![UNLOCK]].concat()
}

/// A copy that has sent these requests in its turn, and has exited with 0.
pub(crate) fn copy(name: Name, commands: &[&str]) -> CopyRecord {
    let sent = |(line, command): (usize, &&str)| {
        let service = match *command {
            LOCK | UNLOCK => "redis",
            PAY => CALLS,
            _ => "postgres",
        };
        Sent {
            line,
            service: service.into(),
            command: (*command).into(),
            shapes: Shapes::new(service, command, command, command),
            role: Role::of(Purpose::Operation, command),
            can_be_refused: true,
            was_forwarded: true,
            is_failed_unlock: false,
        }
    };
    CopyRecord {
        name,
        requests: commands.iter().enumerate().map(sent).collect(),
        in_turn: commands.len(),
        standing: Standing::Ended,
        exit: Some(0),
        exit_line: None,
        output: Vec::new(),
        skipped_in_turn_ms: 0,
        skipped_ms: 0,
        trapped: None,
        gave_up_ms: None,
        before_wake: None,
    }
}

/// The outcome in which these payouts were paid.
pub(crate) fn paid(payouts: impl IntoIterator<Item = usize>) -> Outcome {
    let row = |payout: usize| Row::from([("payout".into(), payout.to_string())]);
    let change = Change {
        added: payouts.into_iter().map(row).collect(),
        ..Change::default()
    };
    Outcome::from([(PAY.into(), change)])
}

pub(crate) fn recording(plan: Plan, copies: Vec<CopyRecord>, outcomes: Vec<Outcome>) -> Recording {
    let observe = |outcome| Observation {
        outcome,
        failed_check: None,
    };
    Recording {
        copies,
        observations: outcomes.into_iter().map(observe).collect(),
        ..Recording::new(plan)
    }
}

pub(crate) fn serial_reference(payouts: usize) -> Reference {
    let cases = Vec::from_iter(generate::serial().map(|plan| {
        let runs = [(Name::A, payouts), (Name::B, 0), (Name::C, 0)];
        let copies = runs.map(|(name, payouts)| copy(name, &run(payouts)));
        recording(plan, copies.into(), vec![paid(0..payouts); 3])
    }));
    Reference::of_serial(Rules::default(), &Vec::from_iter(&cases))
}

/// The reference of a job with three payouts, whose lock guards every request after the first.
pub(crate) fn reference() -> Reference {
    let mut reference = serial_reference(3);
    let races = Vec::from_iter(generate::races(&reference).into_iter().map(|plan| {
        let is_first = plan.point().is_some_and(|point| point.number == 1);
        let (of_a, of_b) = if is_first {
            (run(0), run(3))
        } else {
            (run(3), vec![LOCK])
        };
        let copies = vec![copy(Name::A, &of_a), copy(Name::B, &of_b)];
        recording(plan, copies, vec![paid(0..3)])
    }));
    reference.learn_guard(&Vec::from_iter(&races));
    reference
}

/// The first request with this command.
pub(crate) fn point(reference: &Reference, command: &str) -> Point {
    let mut requests = reference.requests.iter();
    let point = requests.find(|point| point.command == command);
    point.expect("a request of the job").clone()
}
