//! The cases of a test, and how they follow from the requests that each operation makes.

use fencepost_history::{Mode, words};

use super::advice::{self, Advice};
use super::disturbances::{self, Disturbance, Position};
use super::lock::Need;
use super::operation::Operation;
use super::polling::without_polls;
use super::scripts::Script;
use super::selection::{Selection, is_pattern, matches};
use super::steps::{self, Step};
use crate::proxy::RequestId;

words! {
    /// How many of the servers the client can reach.
    #[derive(PartialOrd, Ord)]
    Quorum { Minority = "minority", Majority = "majority" }
}

/// Occurrences of one command that are disturbed in one operation.
const MOST_OCCURRENCES: usize = 8;

/// One disturbance of one request.
#[derive(Clone)]
pub(super) struct Injection {
    /// The request's position in its operation, from 1.
    pub number: usize,
    pub request: RequestId,
    pub disturbance: &'static dyn Disturbance,
}

/// What follows the steps of a case.
#[derive(Clone)]
pub(super) enum Core {
    Nothing,
    /// Without injections the operation runs undisturbed, and its requests are recorded. A second
    /// one disturbs a request with which the client reacts to the first.
    Operation(Operation, Vec<Injection>),
    Quorum(Operation, Quorum),
    Script(Script),
}

/// Steps, then at most one disturbed operation or script, and then the ending.
#[derive(Clone)]
pub(super) struct Case {
    /// The mode in which A acquires the lock.
    pub mode: Mode,
    pub steps: Vec<&'static dyn Step>,
    pub core: Core,
}

impl Case {
    fn of(mode: Mode, core: Core) -> Case {
        Case {
            mode,
            steps: Vec::new(),
            core,
        }
    }

    fn of_steps(steps: Vec<&'static dyn Step>) -> Case {
        Case {
            mode: steps[0].about().mode,
            steps,
            core: Core::Nothing,
        }
    }

    /// Its mode, unless that is the default or follows from its step.
    fn other_mode(&self) -> Option<Mode> {
        let implied = self.steps.first().map(|step| step.about().mode);
        Some(self.mode).filter(|mode| *mode != implied.unwrap_or_default())
    }

    /// The name that `--case` takes, such as `release/2/delay-past-lease`.
    pub(super) fn id(&self) -> String {
        let steps: Vec<_> = self.steps.iter().map(|step| step.about().name).collect();
        let mut parts = Vec::from_iter(self.other_mode().map(|mode| mode.to_string()));
        parts.extend((!steps.is_empty()).then(|| steps.join("+")));
        match &self.core {
            Core::Nothing => {}
            Core::Operation(operation, injections) => {
                parts.push(operation.to_string());
                parts.extend(
                    injections
                        .iter()
                        .map(|i| format!("{}/{}", i.number, i.disturbance.about().name)),
                );
            }
            Core::Quorum(operation, quorum) => parts.push(format!("{operation}/{quorum}")),
            Core::Script(script) => parts.push(script.to_string()),
        }
        parts.join("/")
    }

    pub(super) fn describe(&self) -> String {
        let steps = self.steps.iter().map(|step| step.about().description);
        let mut sentences: Vec<String> = steps.map(Into::into).collect();
        match &self.core {
            Core::Nothing => {
                sentences.extend(self.other_mode().map(|mode| format!("A uses {mode} mode")));
            }
            Core::Operation(operation, injections) => {
                sentences.push(match self.mode {
                    Mode::Exclusive => operation.describe().into(),
                    mode => format!("{}, in {mode} mode", operation.describe()),
                });
                for (lead, i) in ["Request", "After that, request"].iter().zip(injections) {
                    let what = i.disturbance.about().description;
                    sentences.push(format!(
                        "{lead} {} ({}) {what}",
                        i.number, i.request.command
                    ));
                }
            }
            Core::Quorum(operation, quorum) => {
                let size = match quorum {
                    Quorum::Minority => "a minority",
                    Quorum::Majority => "a bare majority",
                };
                sentences.push(format!(
                    "{}, and reaches only {size} of the servers",
                    operation.describe()
                ));
            }
            Core::Script(script) => sentences.push(script.describe().into()),
        }
        sentences.join(". ") + "."
    }

    /// The method of the lock that the case is about.
    pub(super) fn method(&self) -> &'static str {
        match &self.core {
            Core::Nothing => Operation::Acquire.method(),
            Core::Operation(operation, _) | Core::Quorum(operation, _) => operation.method(),
            Core::Script(script) => script.operation().method(),
        }
    }

    /// The fixes that its failure can be evidence for. A case that does several things has none.
    pub(super) fn advice(&self) -> &'static [Advice] {
        match (&self.steps[..], &self.core, self.injections()) {
            ([], _, [only]) => only.disturbance.about().advice,
            ([], Core::Quorum(_, Quorum::Minority), _) => &[advice::MAJORITY_OF_ALL],
            ([], Core::Quorum(_, Quorum::Majority), _) => &[advice::ERROR_IS_ONE_VOTE],
            ([], Core::Script(script), _) => script.advice(),
            ([only], Core::Nothing, _) => only.about().advice,
            _ => &[],
        }
    }

    pub(super) fn needs(&self) -> Vec<Need> {
        let mut needs = vec![Need::Mode(self.mode)];
        needs.extend(self.steps.iter().flat_map(|step| step.about().needs));
        match &self.core {
            Core::Nothing => {}
            Core::Operation(operation, injections) => {
                needs.extend(operation.needs());
                needs.extend(injections.iter().flat_map(|i| i.disturbance.about().needs));
            }
            Core::Quorum(operation, _) => needs.extend(
                [Need::Server, Need::ThreeServers]
                    .iter()
                    .chain(operation.needs()),
            ),
            Core::Script(script) => needs.extend(script.needs()),
        }
        needs
    }

    /// The operation whose recorded requests it disturbs, or that it records itself.
    pub(super) fn operation(&self) -> Option<(Mode, Operation)> {
        match self.core {
            Core::Operation(operation, _) => Some((self.mode, operation)),
            _ => None,
        }
    }

    pub(super) fn injections(&self) -> &[Injection] {
        match &self.core {
            Core::Operation(_, injections) => injections,
            _ => &[],
        }
    }

    /// The operation whose requests it records, if it is an undisturbed one.
    pub(super) fn records(&self) -> Option<(Mode, Operation)> {
        self.operation().filter(|_| self.injections().is_empty())
    }

    /// Whether no other case may run beside it.
    pub(super) fn is_alone(&self) -> bool {
        self.steps.iter().any(|step| step.about().is_alone)
    }

    /// Whether only `--thorough` has it.
    pub(super) fn is_thorough(&self) -> bool {
        self.steps.len() + self.injections().len() > 1
            || self.steps.iter().any(|step| step.about().is_thorough)
    }

    /// Whether B holds the lock with a longer lease than A's.
    pub(super) fn needs_long_lease(&self) -> bool {
        let operation = self.operation().map(|(_, operation)| operation);
        self.injections()
            .iter()
            .any(|i| i.disturbance.about().long_lease_in == operation)
    }

    /// Orders cases from the simplest to understand. A case that names a request comes before a
    /// script, because it points at a line of the client. A wrong quorum also fails such cases
    /// whenever servers time out, so the quorum cases come before them.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        let place = |name| {
            let steps = steps::ALL.iter().map(|step| step.about().name);
            disturbances::ALL
                .iter()
                .map(|d| d.about().name)
                .chain(steps)
                .position(|known| known == name)
        };
        let injections = self
            .injections()
            .iter()
            .map(|i| (place(i.disturbance.about().name), i.number));
        let order: Vec<_> = injections
            .chain(self.steps.iter().map(|step| (place(step.about().name), 0)))
            .collect();
        let (class, operation, script, quorum) = match self.core {
            Core::Operation(operation, _) => (3 * order.len(), Some(operation), None, None),
            Core::Quorum(operation, quorum) => (1, Some(operation), None, Some(quorum)),
            Core::Script(script) => (4, None, Some(script), None),
            Core::Nothing => (2 + 3 * order.len(), None, None, None),
        };
        (
            class,
            self.mode != Mode::Exclusive,
            order,
            operation,
            script,
            quorum,
        )
    }

    /// Cases with a lower number start first. The recordings reveal further cases.
    pub(super) fn priority(&self) -> u8 {
        use Operation::{Acquire, Release, Renew};
        let is_fruitful = self
            .injections()
            .iter()
            .any(|i| i.disturbance.about().is_fruitful);
        match (&self.core, self.steps.len() + self.injections().len()) {
            (_, 2..) => 8,
            _ if self.mode != Mode::Exclusive => 7,
            (Core::Operation(Acquire | Renew | Release, _), 0) => 0,
            (Core::Operation(Acquire | Renew | Release, _), _) if is_fruitful => 1,
            (Core::Script(Script::StaleRelease | Script::StaleRenew), _) => 2,
            (Core::Operation(..), 0) => 3,
            (Core::Operation(..), _) if is_fruitful => 4,
            (Core::Script(_) | Core::Quorum(..) | Core::Nothing, _) => 5,
            _ => 6,
        }
    }

    /// Whether this is the case `id`, or must run to discover it.
    pub(super) fn leads_to(&self, id: &str) -> bool {
        let own = self.id();
        let records_for_it = |(mode, recorded): (Mode, Operation)| {
            let wanted_mode = id.split('/').next().and_then(Mode::of).unwrap_or_default();
            let wanted = id.split('/').take(2).find_map(Operation::of);
            mode == wanted_mode
                && wanted
                    .is_some_and(|wanted| wanted == recorded || wanted.baseline() == Some(recorded))
        };
        id == own
            || (!self.injections().is_empty() && id.starts_with(&format!("{own}/")))
            || self.records().is_some_and(records_for_it)
    }
}

impl Selection {
    /// Whether `case` is selected, or must run to discover one that is. A pattern selects only
    /// cases of the plain test.
    pub(super) fn needs(&self, case: &Case) -> bool {
        let id = case.id();
        let may_reveal = |word: &str| {
            let fixed = word.split(['*', '?', '[']).next().unwrap_or_default();
            let starts_alike = |op: &&Operation| {
                let name = format!("{}{op}/", &id[..id.rfind('/').map_or(0, |at| at + 1)]);
                name.starts_with(fixed) || fixed.starts_with(&name)
            };
            let recorded = case.records().map(|(_, operation)| operation);
            let mut revealed = Operation::ALL.iter().filter(starts_alike);
            recorded.is_some() && revealed.any(|op| [Some(*op), op.baseline()].contains(&recorded))
        };
        let wants = |word: &String| match is_pattern(word) {
            true => !case.is_thorough() && (matches(word, &id) || may_reveal(word)),
            false => case.leads_to(word),
        };
        self.0.is_empty() || self.0.iter().any(wants)
    }
}

/// The cases that need no recorded requests. `modes` are those that the lock promises.
pub(super) fn first_cases(modes: &[Mode], is_thorough: bool) -> Vec<Case> {
    use Operation::{Acquire, Release, Renew};
    let recordings = modes.iter().flat_map(|mode| {
        Operation::ALL
            .iter()
            .filter(|op| **op != Operation::Reacquire || *mode == Mode::Exclusive)
            .map(|op| Case::of(*mode, Core::Operation(*op, Vec::new())))
    });
    let quorums = [Acquire, Renew, Release].into_iter().flat_map(|op| {
        Quorum::ALL
            .iter()
            .map(move |quorum| Core::Quorum(op, *quorum))
    });
    let scripts = Script::ALL.iter().copied().map(Core::Script);
    let mut cases: Vec<Case> = recordings.collect();
    cases.extend(
        scripts
            .chain(quorums)
            .map(|core| Case::of(Mode::Exclusive, core)),
    );
    let steps = steps::ALL
        .iter()
        .filter(|step| is_thorough || !step.about().is_thorough);
    cases.extend(steps.map(|step| Case::of_steps(vec![*step])));
    for &mode in modes.iter().filter(|mode| **mode != Mode::Exclusive) {
        let steps = steps::ALL.iter().filter(|step| step.about().in_every_mode);
        cases.extend(steps.map(|step| Case {
            mode,
            ..Case::of_steps(vec![*step])
        }));
    }
    for first in combinable().filter(|_| is_thorough) {
        cases.extend(combinable().map(|second| Case::of_steps(vec![first, second])));
    }
    cases
}

/// Whether the case with this name leaves the order of events to chance.
pub(crate) fn is_race(id: &str) -> bool {
    use Script::*;
    matches!(
        Script::of(id),
        Some(DeadHolderWaiters | DeadHolderRace | TimeoutAtHandoff | CancelAtHandoff | Contention)
    )
}

fn combinable() -> impl Iterator<Item = &'static dyn Step> {
    steps::ALL
        .iter()
        .copied()
        .filter(|step| !step.about().is_single)
}

/// The words of which the names of cases consist, apart from modes and request numbers.
pub(super) fn words() -> impl Iterator<Item = &'static str> + Clone {
    (Operation::ALL.iter().map(|word| word.name()))
        .chain(disturbances::ALL.iter().map(|d| d.about().name))
        .chain(steps::ALL.iter().map(|step| step.about().name))
        .chain(Quorum::ALL.iter().map(|word| word.name()))
        .chain(Script::ALL.iter().map(|word| word.name()))
}

/// `id` with its misspelt words corrected, if it has any.
pub(super) fn corrected(id: &str) -> Option<String> {
    let correct = |part| crate::refusal::nearest(part, words()).unwrap_or(part);
    let parts: Vec<&str> = id.split('/').map(correct).collect();
    Some(parts.join("/")).filter(|corrected| corrected != id)
}

/// One case for each disturbance of each of the `requests` of an operation. `baseline` holds the
/// requests of [`Operation::baseline`].
pub(super) fn disturbed(
    (mode, operation): (Mode, Operation),
    requests: &[RequestId],
    baseline: &[RequestId],
) -> Vec<Case> {
    let requests = &without_polls(operation, requests)[..];
    let regular = |request: &&RequestId| !request.is_one_time;
    let numbered = (1..).zip(requests).filter(|(_, request)| regular(request));
    let numbers: Vec<usize> = numbered.clone().map(|(number, _)| number).collect();
    let shared = (numbered.zip(baseline.iter().filter(regular))).take_while(|((_, a), b)| a == b);
    let covered = shared.last().map_or(0, |((number, _), _)| number);
    let useful = |injection: &Injection| {
        injection.disturbance.applies(&Position {
            operation,
            is_first: Some(&injection.number) == numbers.first(),
            is_last: Some(&injection.number) == numbers.last(),
            is_new: injection.number > covered && operation != Operation::Reacquire,
            has_error_reply: injection.request.has_error_reply,
        })
    };
    injections(requests)
        .filter(useful)
        .map(|injection| Case::of(mode, Core::Operation(operation, vec![injection])))
        .collect()
}

/// The cases whose number only a later round of a polling loop gives. Earlier releases numbered
/// those rounds, so `--case` still takes their names.
pub(super) fn later_polls(
    (mode, operation): (Mode, Operation),
    requests: &[RequestId],
) -> Vec<Case> {
    let numbered = without_polls(operation, requests).len();
    injections(requests)
        .filter(|injection| injection.number > numbered)
        .map(|injection| Case::of(mode, Core::Operation(operation, vec![injection])))
        .collect()
}

/// The cases that put each step before `case`, if that disturbs a renewal or a release.
pub(super) fn after_steps(case: &Case) -> Vec<Case> {
    let is_of_holder = matches!(case.operation(), Some((Mode::Exclusive, op)) if !op.acquires());
    let steps = combinable().filter(|_| is_of_holder);
    steps
        .map(|step| Case {
            steps: vec![step],
            ..case.clone()
        })
        .collect()
}

/// The cases that add a second disturbance to `case`, given the `requests` that followed its first.
pub(super) fn pairs(case: &Case, requests: &[RequestId]) -> Vec<Case> {
    match (case.operation(), case.injections()) {
        (Some((mode, operation)), [first])
            if first.disturbance.about().starts_pair && case.steps.is_empty() =>
        {
            injections(&without_polls(operation, requests))
                .filter(|second| second.disturbance.about().ends_pair)
                .map(|second| {
                    Case::of(
                        mode,
                        Core::Operation(operation, vec![first.clone(), second]),
                    )
                })
                .collect()
        }
        _ => Vec::new(),
    }
}

fn injections(requests: &[RequestId]) -> impl Iterator<Item = Injection> {
    let distinct = (1..)
        .zip(requests)
        .filter(|(_, request)| !request.is_one_time && request.occurrence <= MOST_OCCURRENCES);
    distinct.flat_map(move |(number, request)| {
        disturbances::ALL.iter().map(move |disturbance| Injection {
            number,
            request: request.clone(),
            disturbance: *disturbance,
        })
    })
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;
