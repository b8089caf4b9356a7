//! `reference.json`: what the survey has learned about the program, against which each case is
//! checked.
//!
//! The serial runs show the program's requests and its right outcomes. The plain races then show
//! which requests its lock *guards*, and how a rival is normally turned away.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::outcome::{Difference, Ignored, Outcome};
use super::plan::{Plan, Point, Timing};
use super::recording::{CopyRecord, Name, Recording, Sent, Standing};
use super::request::{Role, Shape, without_ids};

pub(crate) const REFERENCE_FILE: &str = "reference.json";

/// The settings that a verdict depends on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Rules {
    /// The program never ends by itself.
    pub is_daemon: bool,
    /// The one step that a copy completes after it has lost its lock must change nothing.
    pub is_fenced: bool,
    /// The user has given an invariant with `--check`.
    pub has_check: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SerialOutcome {
    pub runs: usize,
    pub outcome: Outcome,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Reference {
    pub rules: Rules,
    /// The shapes whose keys recur from run to run.
    pub recurring: BTreeSet<Shape>,
    /// The requests that every first run sends.
    pub requests: Vec<Point>,
    /// The reads and writes of every run that gets the lock, even if there is nothing to do.
    pub common: BTreeSet<Shape>,
    /// The writes that every first run sends, and that a run with nothing to do does not.
    pub work: BTreeSet<Shape>,
    /// The attempts to lock that a run makes only if it has found something to do.
    pub occasional_attempts: BTreeSet<Shape>,
    /// The right outcomes. There are none if only `--check` can decide.
    pub serial: Vec<SerialOutcome>,
    pub ignored: Ignored,
    /// Whether the lock outlasts a successful run, as that of a scheduler may.
    pub outlasts_run: bool,
    /// Whether a run makes the same changes, whatever has run before it.
    pub ignores_state: bool,
    /// How long an undisturbed run sleeps in all.
    pub sleeps_ms: u64,
    /// Present once the plain races have run.
    pub guard: Option<Guard>,
}

/// What the plain races have shown about the lock.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Guard {
    /// For each request at which A stood, by its number, whether B was turned away.
    pub is_guarded: BTreeMap<usize, bool>,
    /// The reads and writes of a rival that is turned away. The last one is the refused attempt.
    pub refusal: Vec<Point>,
    /// How such a rival fails, if it does.
    pub complaint: Option<Complaint>,
    /// Whether such a rival waits, instead of ending.
    pub rivals_wait: bool,
}

/// The exit code and the last lines of a copy that has failed, without the ids in those lines.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Complaint {
    code: i32,
    output: Vec<String>,
}

impl Complaint {
    /// A copy that has printed nothing has none.
    pub(crate) fn of(copy: &CopyRecord) -> Option<Complaint> {
        let code = copy.exit.filter(|code| *code != 0)?;
        let output = Vec::from_iter(copy.output.iter().map(|line| without_ids(line)));
        (!output.is_empty()).then_some(Complaint { code, output })
    }
}

impl Guard {
    pub(crate) fn guards(&self, point: &Point) -> bool {
        self.is_guarded.get(&point.number) == Some(&true)
    }

    /// The numbers of the guarded requests, in order.
    pub(crate) fn guarded(&self) -> impl DoubleEndedIterator<Item = usize> {
        (self.is_guarded.iter()).filter_map(|(number, is_guarded)| is_guarded.then_some(*number))
    }

    /// The request with which a rival finds the lock busy.
    pub(crate) fn attempt(&self) -> Option<&Point> {
        self.refusal.last()
    }
}

impl Reference {
    /// Learns from the serial cases, all of whose runs have succeeded.
    pub(crate) fn of_serial(rules: Rules, cases: &[&Recording]) -> Reference {
        let mut reference = Reference {
            rules,
            recurring: recurring(cases),
            ..Reference::default()
        };

        // A daemon's later rounds are its later runs. A job's later runs are those on later days,
        // because its lock may outlast the first run.
        let first = Vec::from_iter(cases.iter().filter_map(|case| case.copy(Name::A)));
        let mut later: Vec<&[Sent]> = Vec::new();
        for case in cases {
            if rules.is_daemon {
                later.extend(
                    case.copies
                        .iter()
                        .map(|copy| &copy.requests[copy.in_turn..]),
                );
            } else if case.plan
                == (Plan::Serial {
                    timing: Timing::OnThreeDays,
                })
            {
                later.extend(case.copies.iter().skip(1).map(|copy| &copy.requests[..]));
            }
        }
        later.retain(|run| run.iter().any(|sent| sent.role.is_telling()));

        let runs = Vec::from_iter(first.iter().map(|copy| reference.points(copy.turn())));
        reference.requests = in_every_run(&runs);
        let telling = reference
            .requests
            .iter()
            .filter(|point| point.role.is_telling());
        let later = Vec::from_iter(later.into_iter().map(|run| reference.shapes(run)));
        for point in telling {
            if later.iter().all(|run| run.contains(&point.shape)) {
                reference.common.insert(point.shape);
            } else if point.role == Role::Write
                && !later.iter().any(|run| run.contains(&point.shape))
            {
                reference.work.insert(point.shape);
            }
        }

        let second = cases.iter().filter_map(|case| case.copy(Name::B));
        reference.outlasts_run = second
            .into_iter()
            .any(|copy| reference.is_turned_away(copy));
        reference.sleeps_ms = first
            .iter()
            .map(|copy| copy.skipped_in_turn_ms)
            .max()
            .unwrap_or_default();
        reference.learn_outcomes(cases);
        reference.ignores_state = reference.work.is_empty() && reference.repeats_its_rows();
        reference
    }

    /// Whether two runs leave the rows of one, each once or twice.
    fn repeats_its_rows(&self) -> bool {
        let [one, two] = [1, 2].map(|runs| {
            let serial = self.serial.iter().find(|serial| serial.runs == runs)?;
            Some(self.ignored.apply(&serial.outcome))
        });
        (one.zip(two)).is_some_and(|(one, two)| one.has_same_rows(&two))
    }

    /// Whether every case would pass even without a lock. No rival was turned away, and runs that
    /// overlap cannot differ from runs in a row.
    pub(crate) fn is_blind(&self) -> bool {
        let guards_nothing = (self.guard.iter()).any(|guard| guard.guarded().next().is_none());
        guards_nothing && self.ignores_state && !self.rules.has_check
    }

    fn learn_outcomes(&mut self, cases: &[&Recording]) {
        for case in cases {
            for (runs, observation) in (1..).zip(&case.observations) {
                self.serial.push(SerialOutcome {
                    runs: if self.rules.is_daemon { 1 } else { runs },
                    outcome: observation.outcome.clone(),
                });
            }
        }

        for one in &self.serial {
            for other in self.serial.iter().filter(|other| other.runs == one.runs) {
                self.ignored.add_varying(&one.outcome, &other.outcome);
            }
        }
    }

    /// Learns from the plain races.
    pub(crate) fn learn_guard(&mut self, races: &[&Recording]) {
        self.learn_occasional_attempts(races);

        let mut guard = Guard::default();
        let mut refusals = Vec::new();
        for race in races.iter().filter(|race| !race.has_given_up()) {
            let Some((point, rival)) = race.plan.point().zip(race.copy(Name::B)) else {
                continue;
            };
            let is_guarded = self.is_turned_away(rival)
                && (!self.has_worked(rival) || self.has_only_prepared(race, point, rival));
            guard.is_guarded.insert(point.number, is_guarded);
            refusals.extend(is_guarded.then_some((*race, point, rival)));
        }

        // If every run has work to do, the work is the guarded writes but the last, the release.
        let writes = self
            .requests
            .iter()
            .filter(|point| point.role == Role::Write);
        let guarded_writes = Vec::from_iter(writes.filter(|point| guard.guards(point)));
        if self.work.is_empty() {
            let before_last = guarded_writes
                .split_last()
                .map_or(&[][..], |(_, rest)| rest);
            self.work = before_last.iter().map(|point| point.shape).collect();
        }

        // Only while A is at its work is it certain that it holds the lock.
        if refusals
            .iter()
            .any(|(_, point, _)| self.work.contains(&point.shape))
        {
            refusals.retain(|(_, point, _)| self.work.contains(&point.shape));
        }
        let last_shapes = Vec::from_iter(
            refusals
                .iter()
                .map(|(.., rival)| self.last_shape(rival.turn())),
        );
        let votes =
            |shape: &Option<Shape>| last_shapes.iter().filter(|other| *other == shape).count();
        let usual = refusals
            .iter()
            .zip(&last_shapes)
            .rev()
            .max_by_key(|(_, shape)| votes(shape));
        if let Some(((.., rival), _)) = usual {
            // A request with a random name in it, such as that of a temporary table, never recurs.
            let turns = Vec::from_iter(refusals.iter().map(|(.., own)| self.shapes(own.turn())));
            let recurs = |point: &Point| {
                let with_it = turns.iter().filter(|turn| turn.contains(&point.shape));
                with_it.count() >= turns.len().min(2)
            };
            guard.refusal = self.points(rival.turn());
            (guard.refusal).retain(|point| point.role.is_telling() && recurs(point));
            guard.complaint = Complaint::of(rival).filter(|_| rival.standing == Standing::Ended);
        }
        guard.rivals_wait = refusals
            .iter()
            .all(|(.., rival)| rival.standing == Standing::Waiting);

        // An attempt to lock is no work, even if only the first run needs one.
        for point in &guard.refusal {
            self.work.remove(&point.shape);
        }

        // What every refused rival changes, such as a count of attempts, is the lock's own data.
        let changed = refusals
            .iter()
            .filter(|(_, point, _)| self.work.contains(&point.shape))
            .map(|(race, ..)| {
                let difference = self.difference(race).unwrap_or_default();
                &difference.extra.tables() | &difference.missing.tables()
            });
        self.ignored.tables = changed
            .reduce(|all, tables| &all & &tables)
            .unwrap_or_default();
        self.guard = Some(guard);
    }

    /// A first run may have writes of its own before it locks, as when a daemon registers itself.
    /// They look like work, but A was past them all, and the rival has repeated them without harm.
    fn has_only_prepared(&self, race: &Recording, at: &Point, rival: &CopyRecord) -> bool {
        let ahead = self.requests.iter().skip(at.number - 1);
        let ahead = BTreeSet::from_iter(ahead.map(|point| point.shape));
        let mut work = self.work_in(rival.turn()).into_iter();
        work.all(|sent| !ahead.contains(&self.shape(sent))) && self.difference(race).is_none()
    }

    /// If a program locks only when there is work, its attempt looks like work in the serial runs.
    /// It shows as the request at which B stops short of the work that A is about to do.
    fn learn_occasional_attempts(&mut self, races: &[&Recording]) {
        for race in races {
            let Some((point, rival)) = race.plan.point().zip(race.copy(Name::B)) else {
                continue;
            };
            let is_first_work = point.occurrence == 1 && self.work.contains(&point.shape);
            let is_earlier = |shape: &Shape| {
                let mut earlier = self.requests.iter().take(point.number - 1);
                self.work.contains(shape) && earlier.any(|other| other.shape == *shape)
            };

            let has_stopped_short = !self.shapes(rival.turn()).contains(&point.shape);
            let last = self.last_shape(rival.turn()).filter(is_earlier);
            let work = self.work_in(rival.turn());
            let is_only_work = work.iter().all(|sent| Some(self.shape(sent)) == last);
            if is_first_work && has_stopped_short && is_only_work {
                self.occasional_attempts.extend(last);
            }
        }
        self.work
            .retain(|shape| !self.occasional_attempts.contains(shape));
    }

    pub(crate) fn shape(&self, sent: &Sent) -> Shape {
        sent.shapes.among(&self.recurring)
    }

    fn shapes(&self, requests: &[Sent]) -> BTreeSet<Shape> {
        requests.iter().map(|sent| self.shape(sent)).collect()
    }

    fn last_shape(&self, requests: &[Sent]) -> Option<Shape> {
        (requests.iter().rfind(|sent| sent.role.is_telling())).map(|sent| self.shape(sent))
    }

    fn points(&self, requests: &[Sent]) -> Vec<Point> {
        let mut counts = BTreeMap::<Shape, usize>::new();
        let mut points = Vec::new();
        for sent in requests.iter().filter(|sent| sent.role != Role::Keepalive) {
            let count = counts.entry(self.shape(sent)).or_default();
            *count += 1;
            points.push(Point {
                number: points.len() + 1,
                shape: self.shape(sent),
                occurrence: *count,
                role: sent.role,
                service: sent.service.clone(),
                command: sent.command.clone(),
                can_be_refused: sent.can_be_refused,
            });
        }
        points
    }

    /// Whether a copy did not get through in its turn, although nothing was done to it.
    pub(crate) fn is_turned_away(&self, copy: &CopyRecord) -> bool {
        let last = self.last_shape(copy.turn());
        let has_got_through = self.common.is_subset(&self.shapes(copy.turn()))
            && last.is_none_or(|shape| !self.occasional_attempts.contains(&shape));
        match copy.standing {
            Standing::Held => false,
            _ if self.rules.is_daemon => !has_got_through,
            Standing::Waiting => true,
            Standing::Ended => !has_got_through || copy.exit != Some(0),
        }
    }

    /// The attempt to lock at which these requests end, if they do. A copy that gives up may still
    /// send requests that no undisturbed run sends, for example to name the holder.
    pub(crate) fn refused_attempt<'a>(&self, requests: &'a [Sent]) -> Option<&'a Sent> {
        let attempt = self.guard.as_ref()?.attempt()?;
        let known = self.requests.iter().chain([attempt]);
        let known = BTreeSet::from_iter(known.map(|point| point.shape));

        let last = (requests.iter())
            .rfind(|sent| sent.role.is_telling() && known.contains(&self.shape(sent)));
        last.filter(|sent| self.shape(sent) == attempt.shape)
    }

    pub(crate) fn ends_as_busy(&self, requests: &[Sent]) -> bool {
        self.refused_attempt(requests).is_some()
    }

    /// The first of these requests that releases the lock. The release is taken to be the last
    /// guarded write to the lock's service.
    pub(crate) fn release_in<'a>(
        &self,
        requests: impl IntoIterator<Item = &'a Sent>,
    ) -> Option<&'a Sent> {
        let guard = self.guard.as_ref()?;
        let service = &guard.attempt()?.service;
        let release = self.requests.iter().rfind(|point| {
            guard.guards(point) && point.role == Role::Write && point.service == *service
        })?;
        (requests.into_iter()).find(|sent| self.shape(sent) == release.shape)
    }

    /// Whether a copy has sent, in its turn or later, all that a run with the lock sends.
    pub(crate) fn has_passed_lock(&self, copy: &CopyRecord) -> bool {
        self.common.is_subset(&self.shapes(&copy.requests))
    }

    /// The requests among these that are work, and have reached their service.
    pub(crate) fn work_in<'a>(&self, requests: &'a [Sent]) -> Vec<&'a Sent> {
        let is_work = |sent: &&Sent| sent.was_forwarded && self.work.contains(&self.shape(sent));
        requests.iter().filter(is_work).collect()
    }

    /// Whether a copy did any work in its turn.
    pub(crate) fn has_worked(&self, copy: &CopyRecord) -> bool {
        !self.work_in(copy.turn()).is_empty()
    }

    /// How the outcome of a case differs from the nearest serial one, unless one matches it.
    pub(crate) fn difference(&self, case: &Recording) -> Option<Difference> {
        let outcome = self.ignored.apply(&case.observations.last()?.outcome);

        // Two complete runs that leave the outcome of one have lost an update.
        let writes = self
            .requests
            .iter()
            .filter(|point| point.role == Role::Write);
        let writes = BTreeSet::from_iter(writes.map(|point| point.shape));
        let is_complete = |copy: &&CopyRecord| {
            copy.exit == Some(0) && writes.is_subset(&self.shapes(&copy.requests))
        };
        let most_runs = self.serial.iter().map(|serial| serial.runs).max()?;
        let fewest_runs = case
            .copies
            .iter()
            .filter(is_complete)
            .count()
            .min(most_runs);

        let possible = (self.serial.iter())
            .filter(|serial| (fewest_runs..=case.copies.len()).contains(&serial.runs));
        let differences = possible.map(|serial| {
            let mut difference =
                Difference::between(&outcome, &self.ignored.apply(&serial.outcome));
            // A daemon may yet do what is missing.
            if self.rules.is_daemon && difference.extra.is_empty() {
                difference = Difference::default();
            }
            difference
        });
        differences
            .min_by_key(Difference::len)
            .filter(|difference| difference.len() > 0)
    }
}

/// The shapes with keys that more than one of the cases has.
fn recurring(cases: &[&Recording]) -> BTreeSet<Shape> {
    let (mut seen, mut recurring) = (BTreeSet::new(), BTreeSet::new());
    for case in cases {
        let requests = case.copies.iter().flat_map(|copy| &copy.requests);
        let own = BTreeSet::from_iter(requests.map(|sent| sent.shapes.with_key));
        recurring.extend(seen.intersection(&own));
        seen.extend(own);
    }
    recurring
}

/// The points of the first run that the others have too, numbered again.
fn in_every_run(runs: &[Vec<Point>]) -> Vec<Point> {
    let identities =
        |run: &Vec<Point>| BTreeSet::from_iter(run.iter().map(|p| (p.shape, p.occurrence)));
    let others = Vec::from_iter(runs.iter().skip(1).map(identities));

    let mut points = runs.first().cloned().unwrap_or_default();
    points.retain(|point| {
        others
            .iter()
            .all(|run| run.contains(&(point.shape, point.occurrence)))
    });
    for (number, point) in (1..).zip(&mut points) {
        point.number = number;
    }
    points
}
