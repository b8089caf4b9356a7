//! Defines when an aimed fault strikes: in which phase of a server's work, and at which of that
//! phase's disk operations. In a case's name it follows an `@`, as in `kill.follower@catch-up.7`.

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

    pub(super) fn named(name: &str) -> Phase {
        let built_in = Phase::built_in().into_iter().find(|p| p.name() == name);
        built_in.unwrap_or_else(|| Phase::of_hook(name))
    }

    /// Whether the phase needs other servers that can serve while the faulted one is down.
    pub(crate) fn needs_peers(self) -> bool {
        matches!(self, Phase::CatchUp | Phase::Install | Phase::Takeover)
    }

    pub(crate) fn name(self) -> &'static str {
        self.words().0
    }

    pub(super) fn words(self) -> (&'static str, String) {
        if let Phase::Maintenance(name) = self {
            return (name, format!("runs `{name}`"));
        }
        let row = PHASES.iter().find(|(phase, ..)| *phase == self);
        let (_, name, phrase) = row.expect("invariant: every other phase has a row");
        (name, phrase.to_string())
    }
}

/// Which crash points of a phase are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Points {
    /// The seed chooses several.
    Several,
    /// The one at this position among those that the seed chooses.
    Ranked(usize),
    /// The one with this number in the recording of the phase.
    Numbered(NonZeroUsize),
}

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

    /// `server` is the one that goes through the phase, such as "it" or "a follower".
    pub(super) fn describe(self, server: &str) -> String {
        let points = match self.points {
            Points::Several => "several crash points".into(),
            Points::Ranked(_) => "a crash point".into(),
            Points::Numbered(number) => format!("crash point {number}"),
        };
        format!(
            "at {points} while {server} {}{}",
            self.phase.words().1,
            self.choices.describe()
        )
    }

    /// The positions of the points at which to try this fault. `operations` is the recording in
    /// which the points lie.
    pub(crate) fn choose_for(
        self,
        fault: ServerFault,
        points: &[Breakpoint],
        operations: &[Operation],
        seed: u64,
    ) -> Vec<usize> {
        const DAMAGED_FILES: usize = 2;

        let mut chosen = self.choose(points, seed);
        match fault {
            _ if self.points != Points::Several => {}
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

    /// The positions of the points to try. The first point, those on a rarely written file and
    /// those next to a structural change come first, because a set of files is most often
    /// inconsistent there, and only one point may show it.
    pub(crate) fn choose(self, points: &[Breakpoint], seed: u64) -> Vec<usize> {
        const TRIES: usize = 12;
        if let Points::Numbered(number) = self.points {
            return vec![number.get() - 1; TRIES / 3];
        }
        let is_preferred = |at: &usize| {
            let is_repeat = |other: &Breakpoint| other.operation == points[*at].operation;
            let is_first = !points[..*at].iter().any(is_repeat);
            let is_rare = !points[*at + 1..].iter().any(is_repeat);
            let with_previous = &points[at.saturating_sub(1)..=*at];
            let is_at_change =
                *at == 0 || with_previous.iter().any(|p| is_structural(&p.operation));
            is_first && (is_rare || is_at_change)
        };
        let (preferred, others): (Vec<_>, Vec<_>) = (0..points.len()).partition(is_preferred);
        let mut chosen = spread(&preferred, TRIES * 2 / 3, seed);
        chosen.extend(spread(&others, TRIES - chosen.len(), seed));
        match self.points {
            Points::Ranked(rank) => Vec::from_iter(chosen.into_iter().cycle().nth(rank)),
            _ => chosen,
        }
    }
}

/// Up to `most` evenly spaced positions. Each next seed moves them on by one.
fn spread(positions: &[usize], most: usize, seed: u64) -> Vec<usize> {
    let count = positions.len();
    let (tries, offset) = (most.min(count), (seed % count.max(1) as u64) as usize);
    (0..tries)
        .map(|nth| positions[(offset + nth * count / tries) % count])
        .collect()
}

/// Moves a point of the `recorded` pass to the same relative position in a `shorter` pass, if that
/// would not reach it. A server that batches its writes needs fewer syncs in some passes.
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

/// Chooses crash points among a phase's disk `operations`, in order. It skips as many repeats of
/// each as occur in `start`, the server's start-up, which is a phase of its own. The repeats are
/// counted and not compared in order, because a server's threads start in any order.
pub(crate) fn crash_points(operations: &[Operation], start: &[Operation]) -> Vec<Breakpoint> {
    let mut positions: HashMap<String, Vec<usize>> = HashMap::new();
    for (position, operation) in operations.iter().enumerate() {
        positions
            .entry(operation.to_string())
            .or_default()
            .push(position);
    }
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
        for skip in (0..most.min(left)).map(|nth| skipped + nth * left / most.min(left)) {
            let mut point = Breakpoint::new(operation.clone(), skip);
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
