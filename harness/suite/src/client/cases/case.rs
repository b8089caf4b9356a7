//! Defines `Case`, one case of `fencepost test`, and derives its name, its actions and its
//! priority. It also determines whether a case does everything that a smaller case does. If so, and
//! the smaller case fails, the larger one would only repeat that failure.
//!
//! A is the client under test, and A2 is a second caller in its process. A case is made of up to
//! three parts, which run in this order:
//!
//! - A list of moves, each of which is one step of one client, such as `A.acquire+B.wait`.
//! - Sequences, which are written by hand, such as `stale-release`.
//! - An operation, such as `release`. It runs either without a fault, to record its requests, or
//!   with disturbances, which are faults that hit one request each, or during a partition. It may
//!   follow a *history*, which is a list that uses the lock without a fault.
//!
//! The actions that follow every case, called its ending, use the lock again.

use std::cmp::Reverse;

use fencepost_history::Mode;
use fencepost_proxy::RequestId;
use fencepost_reports::suite::GapCause;

use super::disturbances::{self, Disturbance};
use super::generate::LENGTH;
use super::partition;
use super::sequences::{self, Lease, Sequence, Waiver};
use crate::lock::Actor::{A, A2, C2};
use crate::lock::{Action, List, Lock, Name, Need, Operation, Reach, Target, Trap};

/// The first part of the name of a case in which client A keeps its lock objects.
pub(super) const KEPT: &str = "kept";

/// A disturbance together with the request that it is applied to.
#[derive(Clone)]
pub(crate) struct Injection {
    /// The request's position in its operation, from 1.
    pub number: usize,
    pub request: RequestId,
    pub disturbance: &'static dyn Disturbance,
}

/// One test case. It runs a list of moves or some sequences, and then at most one operation whose
/// requests are disturbed.
#[derive(Clone, Default)]
pub(crate) struct Case {
    /// The mode in which the client under test acquires the lock.
    pub mode: Mode,
    /// Whether the client under test uses one lock object for all its acquires of a name.
    pub keeps_object: bool,
    /// The client steps of a generated case, such as `A.acquire+B.wait`, which also form its name.
    pub(super) list: Option<List>,
    pub(super) sequences: Vec<&'static Sequence>,
    /// The moves that have used the lock before the operation. If `None`, the lock is new.
    pub(super) history: Option<List>,
    pub(super) operation: Option<Operation>,
    /// The requests to disturb. If empty, the operation runs undisturbed to record its requests. A
    /// second injection disturbs a request with which the client reacts to the first.
    pub injections: Vec<Injection>,
    /// If set, A can reach only these servers during the operation.
    pub(super) reach: Option<Reach>,
    /// If set, the case is listed but never run, for this reason.
    pub omission: Option<&'static str>,
    /// Whether its list is generated only with `--thorough`.
    pub(super) is_extra: bool,
    /// Whether its list comes from the search of `--budget`.
    pub is_searched: bool,
}

impl Case {
    pub(crate) fn of_operation(
        (mode, operation): (Mode, Operation),
        injections: Vec<Injection>,
    ) -> Case {
        Case {
            mode,
            operation: Some(operation),
            injections,
            ..Case::default()
        }
    }

    pub(super) fn of_sequences(sequences: Vec<&'static Sequence>) -> Case {
        Case {
            mode: sequences[0].mode,
            sequences,
            ..Case::default()
        }
    }

    pub(crate) fn of_list(list: List) -> Case {
        Case {
            mode: list.mode(),
            list: Some(list),
            ..Case::default()
        }
    }

    /// The case that records the requests of `operation` after `history`.
    pub(super) fn after_history(history: List, operation: Operation) -> Case {
        Case {
            history: Some(history),
            operation: Some(operation),
            ..Case::default()
        }
    }

    /// This case with one lock object for all of A's acquires.
    pub(super) fn with_kept_object(&self) -> Case {
        Case {
            keeps_object: true,
            ..self.clone()
        }
    }

    pub(crate) fn has_history(&self) -> bool {
        self.history.is_some()
    }

    /// Whether the case has a history, after which A still holds the lock.
    pub(crate) fn follows_hold(&self) -> bool {
        self.history.as_ref().is_some_and(List::ends_in_hold)
    }

    /// The moves that the case begins with, from its list, its history or its first sequence.
    pub(crate) fn moves(&self) -> Option<List> {
        let named = || self.sequences.first()?.list();
        (self.list.as_ref().or(self.history.as_ref()).cloned()).or_else(named)
    }

    /// Whether the ending has A keep the lock again, to show that its renewals still work. After
    /// plain moves, the cases of the operations and the ending's first hold show that already.
    pub(crate) fn tests_later_renewals(&self) -> bool {
        let moves = self.list.as_ref().or(self.history.as_ref());
        !self.injections.is_empty()
            || moves.is_none_or(|list| list.has(|step| step.verb.is_fault()))
    }

    /// The number of moves, if the case consists only of a generated list.
    pub(crate) fn list_length(&self) -> Option<usize> {
        let list = self.list.as_ref().filter(|_| self.operation.is_none());
        list.map(|list| list.0.len())
    }

    /// Whether this case does everything that `smaller` does, and so would repeat its failure.
    pub(crate) fn contains(&self, smaller: &Case) -> bool {
        if smaller.is_basic() {
            // Every ending acquires, renews and releases, so every other case contains these.
            !self.is_basic()
        } else if let Some(operation) = smaller.records() {
            // For example, `wait/1/interleave` contains `wait`.
            let has_same_start =
                self.history == smaller.history && self.keeps_object == smaller.keeps_object;
            self.operation() == Some(operation)
                && (has_same_start || !smaller.has_history())
                && self.id() != smaller.id()
        } else if smaller.keeps_object {
            // No case contains one that keeps its lock objects.
            false
        } else if self.keeps_object {
            // For example, `kept/reuse` contains `reuse`.
            self.id() == format!("{KEPT}/{}", smaller.id())
        } else {
            // A case contains each plain list that its own moves begin with.
            let begins_alike = (self.moves().zip(smaller.moves()))
                .is_some_and(|(own, other)| own.0.starts_with(&other.0));
            let is_plain_list = smaller.size() == 1 && smaller.operation.is_none();
            begins_alike && is_plain_list && self.id() != smaller.id()
        }
    }

    /// Why the case does not run on this lock, or `None` if it runs. The reason comes with a
    /// `GapCause` if a bug may be behind it, because the skipped case is then a gap in the test.
    pub(crate) fn reason_to_skip(&self, lock: &Lock) -> Option<(&'static str, Option<GapCause>)> {
        let mut unmet = self.needs();
        unmet.retain(|need| lock.lacks(*need).is_some());

        // Prefer a feature that the lock does not offer at all, because that leaves no gap.
        let Some(need) = unmet.iter().min_by_key(|need| lock.should_meet(**need)) else {
            return self.omission.map(|why| (why, None));
        };
        let gap = lock.should_meet(*need).then_some(GapCause::Client);
        lock.lacks(*need).map(|why| (why, gap))
    }

    /// The names of the cases that this one [contains](Case::contains).
    pub(crate) fn smaller_cases(&self) -> Vec<String> {
        let mut smaller: Vec<Case> = sequences::all()
            .map(|one| Case::of_sequences(vec![one]))
            .collect();
        for mode in [Mode::Exclusive, Mode::Shared, Mode::Semaphore] {
            smaller.extend(
                Operation::ALL
                    .iter()
                    .map(|operation| Case::of_operation((mode, *operation), Vec::new())),
            );
        }
        if let Some(List(moves)) = self.moves() {
            let prefixes = (1..=moves.len()).map(|length| List(moves[..length].to_vec()));
            smaller.extend(prefixes.map(Case::of_list));
        }

        // The basic cases are always kept, because even the ending of a basic case has the other
        // two operations.
        smaller.retain(|case| case.is_basic() || self.contains(case));

        // A bug that a disturbance shows on a new lock usually shows on a used one too.
        if self.has_history() && !self.injections.is_empty() {
            smaller.push(Case {
                history: None,
                keeps_object: false,
                ..self.clone()
            });
        }
        smaller.iter().map(Case::id).collect()
    }

    /// Whether this case is an `acquire`, `renew` or `release` without any fault.
    pub(crate) fn is_basic(&self) -> bool {
        let is_method = |(mode, operation): (Mode, Operation)| {
            mode == Mode::Exclusive && operation.name() == operation.method()
        };
        self.records().is_some_and(is_method) && !self.has_history()
    }

    /// The actions of the case in order, without the ending that all cases share.
    pub(crate) fn actions(&self, lock: &Lock) -> Vec<Action> {
        let mut actions = (self.list.as_ref()).map_or(Vec::new(), |list| list.actions(lock));
        // The rival C2 takes one of the semaphore's two permits, so that the others compete for the
        // last one. A list decides for itself who holds the permits.
        if self.mode == Mode::Semaphore && self.moves().is_none() {
            actions.push(Action::Acquire(C2, Target::LOCK));
        }

        for sequence in &self.sequences {
            let Some(list) = sequence.list() else {
                actions.extend((sequence.actions)(lock));
                continue;
            };
            let mut own = list.actions(lock);
            // A list expects a free lock, so the holds of earlier actions are released. If it
            // begins with A's acquire, `Regain` lets A keep the hold that it has instead.
            if !actions.is_empty() {
                actions.push(Action::Release(A, Name::Other));
                match own[0] {
                    Action::Acquire(A, _) => own[0] = Action::Regain,
                    _ => actions.push(Action::Free),
                }
            }
            actions.extend(own);
        }

        let Some(operation) = self.operation else {
            return actions;
        };
        let mut own = self.operation_actions(lock, operation);
        // `Regain` would replace an ageing hold with a new one, which has no history.
        if self.follows_hold() {
            own[0] = Action::Holds(A, Name::Lock);
        }
        actions.extend(self.history.iter().flat_map(|list| list.actions(lock)));
        actions.extend(own);
        actions
    }

    /// The actions that set up `operation`, and run it with the faults of this case.
    fn operation_actions(&self, lock: &Lock, operation: Operation) -> Vec<Action> {
        if let Some(reach) = self.reach {
            return partition::actions(lock, operation, reach);
        }
        if self.injections.is_empty() {
            return operation.undisturbed();
        }

        // Start the operation. For each injection, the proxy holds back A's traffic at the chosen
        // request, and the disturbance then decides what happens to it.
        let mut actions = operation.opening();
        for injection in &self.injections {
            let about = injection.disturbance.about();
            actions.extend(operation.progress());
            actions.push(Action::Hold(Trap {
                request: Some((injection.number, injection.request.clone())),
                stop_at: about.stop_at,
                fault: (!about.has_own_fault).then_some(about.name),
            }));
            actions.extend(injection.disturbance.actions(operation, lock));
        }
        if !Action::leave_a_dead(&actions) {
            actions.push(Action::Finish);
        }
        actions
    }

    /// The case's mode, or `None` if that is the default or is implied by its list or sequence.
    fn other_mode(&self) -> Option<Mode> {
        let of_sequence = self.sequences.first().map(|sequence| sequence.mode);
        let implied = self.list.as_ref().map(List::mode).or(of_sequence);
        Some(self.mode).filter(|mode| *mode != implied.unwrap_or_default())
    }

    /// The name that `--case` takes, such as `release/2/delay-past-lease`.
    pub(crate) fn id(&self) -> String {
        let names: Vec<_> = self.sequences.iter().map(|s| s.name).collect();
        let mut parts = Vec::from_iter(self.other_mode().map(|mode| mode.to_string()));
        parts.extend(self.keeps_object.then(|| KEPT.into()));
        parts.extend(self.list.iter().chain(&self.history).map(List::to_string));
        parts.extend((!names.is_empty()).then(|| names.join("+")));
        parts.extend(self.operation.map(|operation| operation.to_string()));
        parts.extend(self.reach.map(|reach| reach.name().into()));
        for injection in &self.injections {
            let name = injection.disturbance.about().name;
            parts.push(format!("{}/{name}", injection.number));
        }
        parts.join("/")
    }

    /// Describes the case in a few English sentences.
    pub(crate) fn describe(&self) -> String {
        let descriptions = self.sequences.iter().map(|s| s.description.to_owned());
        let of_list = self.list.iter().chain(&self.history).map(List::describe);
        let mut sentences: Vec<String> = of_list.chain(descriptions).collect();
        sentences.extend(match (self.operation, self.other_mode()) {
            (Some(operation), None) => Some(operation.describe().into()),
            (Some(operation), Some(mode)) => {
                Some(format!("{}, in {mode} mode", operation.describe()))
            }
            (None, mode) => mode.map(|mode| format!("A uses {mode} mode")),
        });
        sentences.extend((self.reach).map(|reach| format!("It can reach {}", reach.describe())));
        for (lead, i) in ["Request", "After that, request"]
            .iter()
            .zip(&self.injections)
        {
            let (number, command) = (i.number, &i.request.command);
            let what = i.disturbance.about().description;
            sentences.push(format!("{lead} {number} ({command}) {what}"));
        }
        if self.keeps_object {
            sentences.push("A uses one lock object throughout".into());
        }
        sentences.join(". ") + "."
    }

    /// The method of the lock that the case is about.
    pub(crate) fn method(&self) -> &'static str {
        let of_sequence = self.sequences.last().map(|sequence| sequence.method);
        let operation = self.operation.or(of_sequence);
        operation.unwrap_or(Operation::Acquire).method()
    }

    /// The features that a lock must have for this case.
    pub(crate) fn needs(&self) -> Vec<Need> {
        let mut needs = vec![Need::Mode(self.mode)];
        needs.extend(self.keeps_object.then_some(Need::Reusable));
        needs.extend(self.sequences.iter().flat_map(|sequence| sequence.needs));
        needs.extend(
            self.operation
                .iter()
                .flat_map(|operation| operation.needs()),
        );
        if self.reach.is_some() {
            needs.extend([Need::Server, Need::ThreeServers]);
        }
        let injections = self.injections.iter();
        needs.extend(injections.flat_map(|i| i.disturbance.about().needs));
        needs
    }

    /// Which client of the case, if any, requests an unusual lease.
    pub(crate) fn lease(&self) -> Lease {
        let mut long_in =
            (self.injections.iter()).filter_map(|i| i.disturbance.about().long_lease_in);
        if long_in.any(|operation| Some(operation) == self.operation) {
            return Lease::LongForB;
        }
        if self.operation == Some(Operation::Connect) {
            return Lease::LastingForB;
        }
        self.sequences.first().map_or(Lease::Usual, |s| s.lease)
    }

    /// The reason why no client of this lock can satisfy some checks in this case, if there is one.
    pub(crate) fn waiver(&self, lock: &Lock) -> Option<Waiver> {
        let own = self.sequences.iter().find_map(|s| (s.waiver)(lock));
        own.or_else(|| sequences::waiver_of_operator(lock, &self.actions(lock)))
    }

    /// The mode and the operation whose requests this case disturbs or records.
    pub(crate) fn operation(&self) -> Option<(Mode, Operation)> {
        Some((self.mode, self.operation?))
    }

    /// The operation whose requests this case records, or `None` if the case injects a fault.
    pub(crate) fn records(&self) -> Option<(Mode, Operation)> {
        self.operation()
            .filter(|_| self.injections.is_empty() && self.reach.is_none())
    }

    /// Whether the case needs two clients in one worker process.
    pub(crate) fn has_second_caller(&self) -> bool {
        let mut lists = self.list.iter().chain(&self.history);
        let is_listed = lists.any(|list| list.has(|step| step.who == A2));
        is_listed || self.needs().contains(&Need::TwoClients)
    }

    /// Whether this case must run while no other case is running.
    pub(crate) fn is_alone(&self) -> bool {
        self.sequences.iter().any(|sequence| sequence.is_alone)
    }

    /// How many lists, sequences and faults the case combines. It is 0 for an operation without a
    /// fault.
    fn size(&self) -> usize {
        let faults = self.injections.len() + usize::from(self.reach.is_some());
        usize::from(self.list.is_some()) + self.sequences.len() + faults
    }

    /// Whether this case runs only with `--thorough`.
    pub(super) fn is_thorough(&self) -> bool {
        self.size() > 1
            || self.is_extra
            || self.sequences.iter().any(|sequence| sequence.is_thorough)
    }

    /// A sort key that puts the easiest cases to understand first. A case that disturbs a request
    /// precedes a sequence, because it points to a line of the client. Quorum cases precede both,
    /// because a wrong quorum also fails the others whenever a server times out.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        // Disturbances and sequences are each listed from the easiest to the hardest, so the place
        // of a name in those lists ranks it.
        let names = disturbances::ALL.iter().map(|d| d.about().name);
        let names = names.chain(sequences::all().map(|sequence| sequence.name));
        let place = |name| names.clone().position(|known| known == name);
        let injections = self.injections.iter();
        let order: Vec<_> = injections
            .map(|i| (place(i.disturbance.about().name), i.number))
            .chain(self.sequences.iter().map(|s| (place(s.name), 0)))
            .collect();

        (
            self.size(),
            self.list_length(),
            self.reach.is_none(),
            (self.mode != Mode::Exclusive, self.keeps_object),
            self.history.as_ref().map(|history| history.0.len()),
            order,
            // Blame an acquire last. A release comes first, because it needs the fewest actions.
            Reverse(self.operation.filter(|_| self.is_basic())),
            self.operation,
        )
    }

    /// Whether this case kills the process under test or skews its clock, which prevents reuse.
    pub(crate) fn ends_process(&self, lock: &Lock) -> bool {
        let is_final = |action: &Action| matches!(action, Action::Kill(A) | Action::Skew(_));
        self.actions(lock).iter().any(is_final)
    }

    /// Cases with a lower number start first. The first arm that matches decides.
    ///
    /// An operation without a fault starts early, because its recorded requests reveal further
    /// cases. So does a fruitful case, which is of a kind that has found many real bugs. A case
    /// that ends A's process comes late, because it is brief and other cases can use the process
    /// first.
    pub(crate) fn priority(&self, ends_process: bool) -> u8 {
        use Operation::{Acquire, Connect, Reclaim, Release, Renew};
        let is_fruitful = self.sequences.iter().any(|sequence| sequence.is_fruitful)
            || (self.injections.iter()).any(|i| i.disturbance.about().is_fruitful);
        // A write after the first request is disturbed early, because the damage of a stale check
        // is done by a later request that acts on it.
        let is_later_write = |i: &Injection| i.number > 1 && !i.request.is_read();
        let is_exclusive = self.mode == Mode::Exclusive;

        match (self.operation, self.size()) {
            // Combinations and long lists, which run only with `--thorough`, come last.
            (_, 2..) => 11,
            _ if self.is_extra || self.is_searched => 11,
            // This case sleeps for about half of a test, and must not be the last to end.
            _ if self.lease() == Lease::Realistic => 1,
            (Some(_), 0) if self.has_history() => 3,
            (Some(Acquire | Renew | Release), 0) if is_exclusive => 0,
            (Some(Acquire | Renew | Release), _) if is_exclusive && is_fruitful => {
                if self.injections.iter().any(is_later_write) {
                    1
                } else {
                    2
                }
            }
            // These take the longest, and their cases can start only after their recordings.
            (Some(Reclaim | Connect), _) => 3,
            _ if ends_process => 10,
            _ if self.list_length() >= Some(LENGTH) => 9,
            _ if !is_exclusive => 8,
            (None, _) if is_fruitful => 3,
            (Some(_), 0) => 4,
            (Some(_), _) if is_fruitful => 5,
            (None, _) => 6,
            _ if self.reach.is_some() => 6,
            _ => 7,
        }
    }

    /// What the case makes the client do, whatever the state of the lock. Cases with the same theme
    /// run mostly the same code, so the later ones are less likely to find something.
    pub(crate) fn theme(&self) -> String {
        if let Some(Injection {
            request,
            disturbance,
            ..
        }) = self.injections.last()
        {
            return format!("{} {}", request.signature, disturbance.about().name);
        }
        match (self.sequences.last(), &self.list) {
            (Some(sequence), _) => sequence.name.into(),
            (None, Some(List(moves))) => {
                let verbs = moves.iter().rev().take(2).map(|step| step.verb.name());
                Vec::from_iter(verbs).join(" after ")
            }
            (None, None) => self.id(),
        }
    }

    /// Whether this is the case `id`, or must run to discover it. For example, `release` records
    /// the requests from which `release/1/drop-response` is made, and that case in turn reveals
    /// `release/1/drop-response/1/interleave`.
    pub(super) fn leads_to(&self, id: &str) -> bool {
        let own = self.id();
        let records_for_it = |(mode, recorded): (Mode, Operation)| {
            // A name has the form `[MODE/][kept/][HISTORY/]OPERATION/…`. Its cases need the
            // requests of that operation, and those of the simpler operation that it is
            // compared with (its baseline).
            let wanted_mode = id.split('/').next().and_then(Mode::of).unwrap_or_default();
            let wanted = id.split('/').find_map(Operation::of);
            mode == wanted_mode
                && wanted
                    .is_some_and(|wanted| wanted == recorded || wanted.baseline() == Some(recorded))
        };
        id == own
            || (self.operation.is_some() && id.starts_with(&format!("{own}/")))
            || (!self.has_history() && self.records().is_some_and(records_for_it))
    }
}
