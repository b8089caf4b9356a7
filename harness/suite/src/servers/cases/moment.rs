//! Defines when the fault of a step such as `kill.follower@catch-up.7` strikes, and chooses the
//! disk operations at which it is tried.
//!
//! - A [`Phase`] is something that a server does, such as `catch-up`.
//! - A *crash point* is a disk operation of that phase, just before which the fault strikes. It is
//!   a `Breakpoint`: an operation such as a sync of one file, and how many of its repeats to
//!   `skip`.
//! - A [`Moment`] is all that follows the `@`: the phase, optionally the number of one crash point,
//!   and the [`Choices`] about the other servers, such as `peer-down`.
//!
//! The driver first records the disk operations of one *pass* through the phase without a fault.
//! [`crash_points`] derives the candidates from that recording, and [`Moment::choose_for`] picks
//! those to try. Each of them then gets a pass of its own.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::num::NonZeroUsize;
use std::str::FromStr;

use fencepost_nemesis::fuse_disk::breakpoint::{Breakpoint, Mutation, Operation};

use super::choices::Choices;
use super::fault::ServerFault;

/// The most crash points that are chosen among the repeats of one disk operation. Syncs get more
/// (`POINTS_PER_SYNC`), because each one ends a durable state.
const POINTS_PER_OPERATION: usize = 2;
const POINTS_PER_SYNC: usize = 8;

/// What a server does while its crash points are tried. `PHASES` describes the built-in ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Load,
    CatchUp,
    Install,
    Snapshot,
    Start,
    Takeover,
    /// The system's maintenance hook with this name.
    Maintenance(&'static str),
}

/// Each phase with its name, and a phrase that follows "while it".
const PHASES: [(Phase, &str, &str); 6] = [
    (Phase::Load, "load", "stores writes"),
    (Phase::CatchUp, "catch-up", "catches up from the log"),
    (Phase::Install, "install", "receives a snapshot"),
    (Phase::Snapshot, "snapshot", "writes a snapshot"),
    (Phase::Start, "start", "starts"),
    (Phase::Takeover, "takeover", "takes over as the leader"),
];

impl Phase {
    pub(crate) fn built_in() -> [Phase; 6] {
        PHASES.map(|(phase, ..)| phase)
    }

    /// The phase of a maintenance hook. It leaks `name`, as a test needs its few hooks to the end.
    pub(crate) fn of_hook(name: &str) -> Phase {
        Phase::Maintenance(name.to_owned().leak())
    }

    /// The built-in phase with this name. Any other name is taken as that of a maintenance hook.
    pub(super) fn named(name: &str) -> Phase {
        let built_in = Phase::built_in().into_iter().find(|p| p.name() == name);
        built_in.unwrap_or_else(|| Phase::of_hook(name))
    }

    /// Whether the phase needs other servers that can serve while the faulted one is down.
    pub(crate) fn needs_peers(self) -> bool {
        matches!(self, Phase::CatchUp | Phase::Install | Phase::Takeover)
    }

    pub(crate) fn name(self) -> &'static str {
        if let Phase::Maintenance(name) = self {
            return name;
        }
        let (_, name, _) = self.row();
        name
    }

    /// What a server does in this phase, as a phrase such as "stores writes".
    pub(super) fn activity(self) -> String {
        if let Phase::Maintenance(name) = self {
            return format!("runs `{name}`");
        }
        let (_, _, phrase) = self.row();
        phrase.to_string()
    }

    /// The phase's row in `PHASES`. It must not be called for `Maintenance`, which has none.
    fn row(self) -> (Phase, &'static str, &'static str) {
        let row = PHASES.iter().find(|(phase, ..)| *phase == self);
        *row.expect("invariant: every other phase has a row")
    }
}

/// Which crash points of a phase are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Points {
    /// The seed chooses several.
    Several,
    /// The one at this position among those that the seed chooses, counted from 0 and wrapping
    /// around. The steps for which `tries@PHASE` stands use this, each with the next position.
    Ranked(usize),
    /// The one with this number among the phase's crash points, counted from 1, as in `catch-up.7`.
    Numbered(NonZeroUsize),
}

/// The part of a step's name that follows the `@`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Moment {
    pub phase: Phase,
    pub points: Points,
    pub choices: Choices,
}

impl Moment {
    pub(super) fn of(phase: Phase) -> Moment {
        Moment {
            phase,
            points: Points::Several,
            choices: Choices::default(),
        }
    }

    /// Describes the moment, as in "at crash point 7 while it starts". `server` names the one that
    /// goes through the phase, such as "it" or "a follower".
    pub(super) fn describe(self, server: &str) -> String {
        let points = match self.points {
            Points::Several => "several crash points".into(),
            Points::Ranked(_) => "a crash point".into(),
            Points::Numbered(number) => format!("crash point {number}"),
        };
        format!(
            "at {points} while {server} {}{}",
            self.phase.activity(),
            self.choices.describe()
        )
    }

    /// The positions in `points` at which to try this fault. `operations` is the recording in which
    /// the points lie. This is the result of [`Moment::choose`], except that the two faults of the
    /// storage have their own rules if the seed is to choose several points.
    pub(crate) fn choose_for(
        self,
        fault: ServerFault,
        points: &[Breakpoint],
        operations: &[Operation],
        seed: u64,
    ) -> Vec<usize> {
        const DAMAGED_FILES: usize = 2;

        let mut chosen = self.choose(points, seed);
        if self.points != Points::Several {
            return chosen;
        }

        match fault {
            ServerFault::FailWrite => chosen = self.choose_failures(points, operations, seed),
            ServerFault::Damage => chosen.truncate(DAMAGED_FILES),
            _ => {}
        }
        chosen
    }

    /// The positions of the points at which an operation is made to fail. It matters more which
    /// operation fails than when, so all but one are the first occurrences of their operations.
    fn choose_failures(
        self,
        points: &[Breakpoint],
        operations: &[Operation],
        seed: u64,
    ) -> Vec<usize> {
        const FAILED_OPERATIONS: usize = 4;

        let (mut first, later): (Vec<_>, Vec<_>) =
            (0..points.len()).partition(|at| points[*at].skip == 0);

        // A snapshot during the load has many different operations. They must not crowd out the few
        // that store each entry, which are the most frequent.
        if self.phase == Phase::Load {
            first.sort_by_cached_key(|at| {
                let repeats = operations.iter().filter(|op| **op == points[*at].operation);
                Reverse(repeats.count())
            });
            first.truncate(FAILED_OPERATIONS);
        }

        let mut chosen = spread(&first, FAILED_OPERATIONS, seed);
        chosen.extend(spread(&later, 1, seed));
        chosen
    }

    /// The positions in `points` to try. If the seed chooses, there are up to twelve, and up to
    /// eight preferred points come first. A numbered point is returned four times, and its number
    /// is not checked against `points`.
    pub(crate) fn choose(self, points: &[Breakpoint], seed: u64) -> Vec<usize> {
        const TRIES: usize = 12;
        const PREFERRED_TRIES: usize = TRIES * 2 / 3;
        const TRIES_OF_NUMBERED_POINT: usize = TRIES / 3;

        if let Points::Numbered(number) = self.points {
            return vec![number.get() - 1; TRIES_OF_NUMBERED_POINT];
        }

        let (preferred, others): (Vec<_>, Vec<_>) =
            (0..points.len()).partition(|at| is_preferred(points, *at));
        let mut chosen = spread(&preferred, PREFERRED_TRIES, seed);
        chosen.extend(spread(&others, TRIES - chosen.len(), seed));

        match self.points {
            Points::Ranked(rank) => {
                // A phase has only a few tries, which would not get as far as its last points.
                let first = spread(&after_renames(points), 1, seed);
                chosen.retain(|at| !first.contains(at));
                Vec::from_iter([first, chosen].concat().into_iter().cycle().nth(rank))
            }
            _ => chosen,
        }
    }
}

/// The positions of the points that follow a rename. A rename publishes a new file, such as a
/// snapshot, with which the other files do not agree yet.
fn after_renames(points: &[Breakpoint]) -> Vec<usize> {
    let follows_rename = |at: &usize| points[at - 1].operation.kind == Mutation::Rename;
    (1..points.len()).filter(follows_rename).collect()
}

/// Whether the point at the position `at` is tried before the others. It must be the first point of
/// its operation. It must also be the only point of that operation, the first point of all, a
/// structural change, or the point after such a change. A set of files is most often inconsistent
/// at these points, and only one of them may show it.
fn is_preferred(points: &[Breakpoint], at: usize) -> bool {
    let is_repeat = |other: &Breakpoint| other.operation == points[at].operation;
    let is_first = !points[..at].iter().any(is_repeat);
    let is_last = !points[at + 1..].iter().any(is_repeat);

    let with_previous = &points[at.saturating_sub(1)..=at];
    let is_at_change = at == 0 || with_previous.iter().any(|p| is_structural(&p.operation));
    is_first && (is_last || is_at_change)
}

/// Picks up to `most` evenly spaced elements of `positions`. The next seed picks the next ones. For
/// example, two of six are the first and the fourth with seed 0, and the second and the fifth with
/// seed 1.
fn spread(positions: &[usize], most: usize, seed: u64) -> Vec<usize> {
    let count = positions.len();
    let (tries, offset) = (most.min(count), (seed % count.max(1) as u64) as usize);
    (0..tries)
        .map(|nth| positions[(offset + nth * count / tries) % count])
        .collect()
}

/// Moves a point of the `recorded` pass to the same relative position in a `shorter` pass, if that
/// would not reach it. A server that batches its writes needs fewer syncs in some passes. For
/// example, a point that skips 8 of 10 syncs skips 4 if the shorter pass had only 5. The point is
/// unchanged if the shorter pass did not have its operation at all.
pub(crate) fn rescaled(
    point: &Breakpoint,
    recorded: &[Operation],
    shorter: &[Operation],
) -> Breakpoint {
    let repeats = |pass: &[Operation]| pass.iter().filter(|op| point.matches(op)).count();

    let mut point_in_reach = point.clone();
    if (1..=point.skip).contains(&repeats(shorter)) {
        point_in_reach.skip = point.skip * repeats(shorter) / repeats(recorded).max(1);
    }
    point_in_reach
}

/// Whether an operation creates, truncates, renames or removes a file.
pub(crate) fn is_structural(operation: &Operation) -> bool {
    !matches!(operation.kind, Mutation::Write | Mutation::Sync)
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.phase.name())?;
        if let Points::Numbered(number) = self.points {
            write!(f, ".{number}")?;
        }
        self.choices.fmt(f)
    }
}

impl FromStr for Moment {
    type Err = String;

    fn from_str(word: &str) -> Result<Moment, String> {
        let mut words = word.split('.');
        let mut moment = Moment::of(Phase::named(words.next().unwrap_or_default()));
        for word in words {
            match word.parse() {
                Ok(number) if moment.points == Points::Several => moment.points = Points::Numbered(number),
                _ if moment.choices.set(word) => {}
                _ => return Err("needs the number of a crash point after its phase, starting at 1, or at most one word of each group: peer-behind or peer-down; leader, both or all; weakest".into()),
            }
        }
        Ok(moment)
    }
}

/// Chooses crash points among a phase's disk `operations`, and returns them in the order in which
/// they occurred. Each distinct operation gets a few points, spread evenly over its repeats.
///
/// `start` has the operations of the server's start-up, which is a phase of its own. As many
/// repeats of each operation as occur there are skipped. The repeats are counted and not compared
/// in order, because a server's threads start in any order.
pub(crate) fn crash_points(operations: &[Operation], start: &[Operation]) -> Vec<Breakpoint> {
    // Find the positions of the repeats of each distinct operation.
    let mut positions: HashMap<String, Vec<usize>> = HashMap::new();
    for (position, operation) in operations.iter().enumerate() {
        positions
            .entry(operation.to_string())
            .or_default()
            .push(position);
    }

    // The points are keyed by their position in `operations`, which sorts them.
    let mut points = BTreeMap::new();
    for repeats in positions.values() {
        let operation = &operations[repeats[0]];
        let most = match operation.kind {
            Mutation::Sync => POINTS_PER_SYNC,
            _ => POINTS_PER_OPERATION,
        };
        let of_start = start.iter().filter(|other| *other == operation).count();
        let skipped = of_start.min(repeats.len());
        let left = repeats.len() - skipped;
        let count = most.min(left);

        for nth in 0..count {
            let skip = skipped + nth * left / count;
            let mut point = Breakpoint::new(operation.clone(), skip);
            // A temporary file may have another name in the next pass. With the known files listed,
            // the point also matches any unknown file in the same directory.
            if is_temporary(&operation.file, operations) {
                point.other_files =
                    Some(operations.iter().map(|other| other.file.clone()).collect());
            }
            points.insert(repeats[skip], point);
        }
    }
    points.into_values().collect()
}

/// Whether the operations create this file, and also rename or remove it.
fn is_temporary(file: &str, operations: &[Operation]) -> bool {
    let has = |kind| {
        operations
            .iter()
            .any(|op| op.kind == kind && op.file == file)
    };
    has(Mutation::Create) && (has(Mutation::Rename) || has(Mutation::Remove))
}
