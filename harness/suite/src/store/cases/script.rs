//! Turns a store case into its list of actions.

use std::fmt;

use fencepost_reports::suite::Trigger;

use super::case::{Access, Interleaving, Kind, Mishap, Point, Resumption, StoreCase};
use super::write::WriteKind;
use crate::lock::Actor::{A, B};
use crate::lock::{Actor, Name};

/// One call of a holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Move {
    Acquire,
    /// Tells the store of the grant. The driver adds this after each acquire.
    Begin,
    Read,
    Write,
    /// Writes the value that the holder has last read or written.
    Rewrite,
    Release,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum StoreAction {
    /// A holder makes a call that nothing disturbs. The evidence is that the call succeeds.
    Call(Actor, Move, Name),
    /// A begins an access, and stops at this point. The evidence is the request that the proxy
    /// holds, or that A has not been told to begin. `is_sent` requires the former.
    Stop { point: Point, is_sent: bool },
    /// B acquires the lock, reads and writes, but stops at this point if there is one. The evidence
    /// is that it got there, or that it waits for A.
    TakeOver(Option<Point>),
    /// A makes an access whose request at this point fails, and releases the lock. The evidence is
    /// that the proxy has failed the request, and that both calls have returned.
    Fail(Point, Mishap),
    /// Two leases pass.
    Wait,
    /// The wall clock of the store's servers jumps ahead, until A's calls have returned.
    Age,
    /// A goes on, makes these further calls and releases the lock. The evidence is that its calls
    /// have returned, or that it waits for B.
    Resume { then: Vec<Move>, after_error: bool },
    /// B goes on, and the calls of both holders return.
    Finish,
}

impl StoreAction {
    pub(crate) fn trigger(&self) -> Option<Trigger> {
        match self {
            StoreAction::Stop { .. } => Some(Trigger::ExpiredLease),
            StoreAction::Fail(..) => Some(Trigger::Fault),
            _ => None,
        }
    }
}

impl fmt::Display for StoreAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreAction::Call(actor, call, name) => {
                let verb = match call {
                    Move::Acquire => "acquires",
                    Move::Begin => "begins to use",
                    Move::Read => "reads under",
                    Move::Write => "writes under",
                    Move::Rewrite => "writes the same value again under",
                    Move::Release => "releases",
                };
                let other = if *name == Name::Other { "other " } else { "" };
                write!(f, "{actor} {verb} the {other}lock")
            }
            StoreAction::Stop { point, .. } => write!(f, "A stops before {}", point.describe()),
            StoreAction::TakeOver(None) => f.write_str("B takes the lock over, reads and writes"),
            StoreAction::TakeOver(Some(point)) => {
                write!(
                    f,
                    "B takes the lock over, and stops before {}",
                    point.describe()
                )
            }
            StoreAction::Fail(Point { access, request }, mishap) => {
                write!(f, "Request {request} of A's {access} {}", mishap.describe())
            }
            StoreAction::Wait => f.write_str("Two leases pass"),
            StoreAction::Age => f.write_str("The store's clock jumps ahead by a month"),
            StoreAction::Resume {
                after_error: true, ..
            } => f.write_str("A gets a connection error, and goes on"),
            StoreAction::Resume { .. } => f.write_str("A goes on"),
            StoreAction::Finish => f.write_str("Both holders finish"),
        }
    }
}

fn calls(actor: Actor, name: Name, moves: &[Move]) -> Vec<StoreAction> {
    Vec::from_iter(
        moves
            .iter()
            .map(|call| StoreAction::Call(actor, *call, name)),
    )
}

fn turn(actor: Actor, moves: &[Move]) -> Vec<StoreAction> {
    calls(actor, Name::Lock, moves)
}

/// Makes each access once, in the order of [`Access::REHEARSED`]. There is no second `write` if
/// the first ends the hold.
pub(crate) fn rehearsal(write: &WriteKind) -> Vec<StoreAction> {
    use Move::*;
    let writes: &[Move] = if write.ends_hold {
        &[Write]
    } else {
        &[Write, Write]
    };
    [
        turn(B, &[Acquire, Read, Write, Release]),
        turn(A, &[&[Acquire, Read], writes, &[Release]].concat()),
    ]
    .concat()
}

/// Shows whether a store works with chosen tokens. Its second write is a new holder's, and its
/// third is late. Its last has a token that the store has never seen, which even a wrong comparison
/// accepts.
pub(crate) fn trial() -> Vec<StoreAction> {
    use Move::*;
    [
        turn(A, &[Acquire, Read, Write]),
        turn(B, &[Acquire, Read, Write]),
        turn(A, &[Write, Acquire, Write]),
    ]
    .concat()
}

impl Access {
    pub(crate) fn call(self) -> Move {
        match self.method() {
            Access::Read => Move::Read,
            _ => Move::Write,
        }
    }
}

impl Point {
    /// The actions that bring A to this point, and the calls that it has left after that access.
    pub(crate) fn approach(self, is_sent: bool) -> (Vec<StoreAction>, Vec<Move>) {
        use Move::*;
        let earlier_holder = match self.access {
            Access::FirstRead | Access::FirstWrite => Vec::new(),
            _ => turn(B, &[Acquire, Read, Write, Release]),
        };
        let (before, after): (&[Move], _) = match self.access {
            Access::Read | Access::FirstRead => (&[Acquire], vec![Write]),
            Access::Write | Access::FirstWrite => (&[Acquire, Read], Vec::new()),
            Access::SecondWrite => (&[Acquire, Read, Write], Vec::new()),
        };
        let stop = StoreAction::Stop {
            point: self,
            is_sent: is_sent || self.request > 1,
        };
        (
            [earlier_holder, turn(A, before), vec![stop]].concat(),
            after,
        )
    }
}

impl Interleaving {
    fn actions(self, write: &WriteKind) -> Vec<StoreAction> {
        self.actions_around(write, vec![StoreAction::TakeOver(self.rival)])
    }

    /// `takeover` is what B does while A is stopped.
    fn actions_around(self, write: &WriteKind, takeover: Vec<StoreAction>) -> Vec<StoreAction> {
        let after_error = self.resumption == Resumption::ConnectionError;
        let (mut actions, mut then) = self.stop.approach(after_error);
        actions.extend(takeover);

        // A store may refuse every write while nobody holds the lock, which would hide a bug.
        if write.usual_ends_hold && self.rival.is_none() {
            actions.extend(turn(B, &[Move::Release, Move::Acquire]));
        }

        match self.resumption {
            Resumption::AtOnce => {}
            Resumption::ConnectionError => then.push(Move::Write),
            Resumption::LongWait => actions.push(StoreAction::Wait),
            Resumption::NextMonth => actions.push(StoreAction::Age),
        }
        actions.extend([
            StoreAction::Resume { then, after_error },
            StoreAction::Finish,
        ]);
        actions.extend(turn(B, &[Move::Release]));
        actions
    }
}

impl StoreCase {
    /// The case's actions. They end with a newest holder's read, which shows what has survived.
    pub(crate) fn actions(&self) -> Vec<StoreAction> {
        use Move::*;
        let own = match self.kind {
            Kind::InTurns => rehearsal(&self.write),
            Kind::TwoLocks => self.two_locks(),
            Kind::SameValue => turn(A, &[Acquire, Read, Write, Rewrite, Read, Release]),
            Kind::Failing(point, mishap) => {
                let (mut actions, _) = point.approach(true);
                actions.pop();
                [actions, vec![StoreAction::Fail(point, mishap)]].concat()
            }
            Kind::Interleaved(interleaving) => interleaving.actions(&self.write),
            Kind::Across(_) | Kind::EqualValues => Interleaving::LATE_WRITE.actions(&self.write),
            Kind::UnchangedValue => Interleaving::LATE_WRITE
                .actions_around(&self.write, turn(B, &[Acquire, Read, Rewrite])),
        };
        [own, turn(B, &[Acquire, Read, Release])].concat()
    }

    /// A's token is the lower one, and B's value must survive A's write.
    fn two_locks(&self) -> Vec<StoreAction> {
        use Move::*;
        let new_hold: &[Move] = if self.write.usual_ends_hold {
            &[Release, Acquire]
        } else {
            &[]
        };
        [
            turn(A, &[Acquire]),
            calls(B, Name::Other, &[Acquire, Read, Write]),
            turn(A, &[Read, Write, Release]),
            calls(B, Name::Other, &[new_hold, &[Read, Release]].concat()),
        ]
        .concat()
    }
}
