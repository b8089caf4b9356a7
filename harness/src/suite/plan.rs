//! The cases of a test, and how they follow from the requests that each operation makes.

use fencepost_history::words;

use super::disturbances::{self, Disturbance, Position};
use super::lock::Need;
use super::operation::Operation;
use crate::proxy::RequestId;

words! {
    /// How many of the servers the client can reach.
    #[derive(PartialOrd, Ord)]
    Quorum { Minority = "minority", Majority = "majority" }
}

words! {
    /// A case that does not aim at one request.
    #[derive(PartialOrd, Ord)]
    Script {
        LongHold = "long-hold",
        FractionalLease = "fractional-lease",
        StaleRelease = "stale-release",
        StaleRenew = "stale-renew",
        ReleaseTwice = "release-twice",
        CrashAfterRenewal = "crash-after-renewal",
        OutageAfterRenewal = "outage-after-renewal",
        TwoCallers = "two-callers",
        DeadHolderWaiters = "dead-holder-waiters",
        WaiterGivesUp = "waiter-gives-up",
        ExpiredWaiter = "expired-waiter",
        KleppmannPause = "kleppmann-pause",
        TimeoutAtHandoff = "timeout-at-handoff",
        CancelAtHandoff = "cancel-at-handoff",
        Contention = "contention",
    }
}

/// A request that repeats more often than this during a wait is a polling loop.
const POLLING: usize = 4;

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

#[derive(Clone)]
pub(super) enum Case {
    /// Without injections the operation runs undisturbed, and its requests are recorded. A second
    /// one disturbs a request with which the client reacts to the first.
    Operation(Operation, Vec<Injection>),
    Quorum(Operation, Quorum),
    Script(Script),
}

impl Script {
    fn describe(self) -> &'static str {
        match self {
            Self::LongHold => "A holds the lock across several renewals",
            Self::FractionalLease => {
                "A is paused with a lease that is not a whole number of seconds"
            }
            Self::StaleRelease => "A releases its expired lock while B holds it",
            Self::StaleRenew => "A renews its expired lock while B holds it, and again afterwards",
            Self::ReleaseTwice => "A releases the lock a second time while B holds it",
            Self::CrashAfterRenewal => "A is killed after a renewal",
            Self::OutageAfterRenewal => "A loses its connections after a renewal",
            Self::TwoCallers => "two callers in one process use the lock, and A's lease expires",
            Self::DeadHolderWaiters => "A is killed, and several clients wait for its lock",
            Self::WaiterGivesUp => "A waits behind C, whose wait times out while B holds the lock",
            Self::ExpiredWaiter => "A is paused past its lease while it waits behind B",
            Self::KleppmannPause => "A is paused past its lease just before it writes",
            Self::TimeoutAtHandoff => "A's wait times out just as B releases the lock",
            Self::CancelAtHandoff => "A's wait is cancelled just as B releases the lock",
            Self::Contention => "three clients take the lock as fast as they can",
        }
    }
}

impl Case {
    /// The name that `--case` takes, such as `release/2/delay-past-lease`.
    pub(super) fn id(&self) -> String {
        match self {
            Case::Operation(operation, steps) => {
                let steps = steps
                    .iter()
                    .map(|s| format!("/{}/{}", s.number, s.disturbance.about().name));
                format!("{operation}{}", steps.collect::<String>())
            }
            Case::Quorum(operation, quorum) => format!("{operation}/{quorum}"),
            Case::Script(script) => script.to_string(),
        }
    }

    pub(super) fn describe(&self) -> String {
        match self {
            Case::Operation(operation, steps) => {
                let steps = steps.iter().enumerate().map(|(nth, step)| {
                    format!(
                        " {} {} ({}) {}.",
                        if nth == 0 {
                            "Request"
                        } else {
                            "After that, request"
                        },
                        step.number,
                        step.request.command,
                        step.disturbance.about().description
                    )
                });
                format!("{}.{}", operation.describe(), steps.collect::<String>())
            }
            Case::Quorum(operation, quorum) => {
                let size = match quorum {
                    Quorum::Minority => "a minority",
                    Quorum::Majority => "a bare majority",
                };
                format!(
                    "{}, and reaches only {size} of the servers.",
                    operation.describe()
                )
            }
            Case::Script(script) => {
                let (first, rest) = script.describe().split_at(1);
                format!("{}{rest}.", first.to_uppercase())
            }
        }
    }

    /// The method of the lock that the case is about.
    pub(super) fn method(&self) -> &'static str {
        match self {
            Case::Operation(operation, _) | Case::Quorum(operation, _) => operation.method(),
            Case::Script(Script::StaleRelease | Script::ReleaseTwice) => {
                Operation::Release.method()
            }
            Case::Script(
                Script::LongHold
                | Script::StaleRenew
                | Script::CrashAfterRenewal
                | Script::OutageAfterRenewal,
            ) => Operation::Renew.method(),
            Case::Script(_) => Operation::Acquire.method(),
        }
    }

    pub(super) fn needs(&self) -> Vec<Need> {
        use Need::*;
        match self {
            Case::Operation(operation, steps) => {
                let of_steps = steps.iter().flat_map(|s| s.disturbance.about().needs);
                operation.needs().iter().chain(of_steps).copied().collect()
            }
            Case::Quorum(operation, _) => [&[Server, ThreeServers], operation.needs()].concat(),
            Case::Script(script) => match script {
                Script::FractionalLease
                | Script::ExpiredWaiter
                | Script::StaleRelease
                | Script::KleppmannPause => vec![Lease],
                Script::StaleRenew => vec![Renewal, RenewalOnRequest],
                Script::CrashAfterRenewal => vec![Renewal],
                Script::OutageAfterRenewal => vec![Server, Renewal],
                Script::DeadHolderWaiters => vec![Crash],
                Script::TwoCallers => vec![TwoClients],
                Script::CancelAtHandoff => vec![Cancellation],
                _ => Vec::new(),
            },
        }
    }

    /// The operation whose requests it records, if it is an undisturbed one.
    pub(super) fn records(&self) -> Option<Operation> {
        match self {
            Case::Operation(operation, steps) if steps.is_empty() => Some(*operation),
            _ => None,
        }
    }

    /// Whether B holds the lock with a longer lease than A's.
    pub(super) fn needs_long_lease(&self) -> bool {
        matches!(self, Case::Operation(operation, steps)
            if steps.iter().any(|s| s.disturbance.about().long_lease_in == Some(*operation)))
    }

    /// Orders cases from the simplest to understand. A case that names a request comes before a
    /// script, because it points at a line of the client. A wrong quorum also fails such cases
    /// whenever servers time out, so the quorum cases come before them.
    pub(super) fn rank(&self) -> impl Ord + use<> {
        match self {
            Case::Operation(operation, steps) => {
                let place = |name| {
                    disturbances::ALL
                        .iter()
                        .position(|d| d.about().name == name)
                };
                let order = steps
                    .iter()
                    .map(|s| (place(s.disturbance.about().name), s.number));
                let order: Vec<_> = order.collect();
                (2 * steps.len(), order, Some(*operation), None, None)
            }
            Case::Quorum(operation, quorum) => (1, vec![], Some(*operation), None, Some(*quorum)),
            Case::Script(script) => (3, vec![], None, Some(*script), None),
        }
    }

    /// Whether this is the case `id`, or must run to discover it.
    pub(super) fn leads_to(&self, id: &str) -> bool {
        let own = self.id();
        let needed_as_baseline = |operation: Operation| {
            let wanted = id.split('/').next().and_then(Operation::of);
            wanted.and_then(Operation::baseline) == Some(operation)
        };
        id == own
            || id.starts_with(&format!("{own}/"))
            || self.records().is_some_and(needed_as_baseline)
    }
}

/// The cases that need no recorded requests.
pub(super) fn first_cases() -> Vec<Case> {
    use Operation::{Acquire, Release, Renew};
    let recordings = Operation::ALL
        .iter()
        .map(|op| Case::Operation(*op, Vec::new()));
    let quorums = [Acquire, Renew, Release].into_iter().flat_map(|op| {
        Quorum::ALL
            .iter()
            .map(move |quorum| Case::Quorum(op, *quorum))
    });
    let scripts = Script::ALL.iter().copied().map(Case::Script);
    recordings.chain(scripts).chain(quorums).collect()
}

/// `id` with its misspelt words corrected, if it has any.
pub(super) fn corrected(id: &str) -> Option<String> {
    let words = (Operation::ALL.iter().map(|word| word.name()))
        .chain(disturbances::ALL.iter().map(|d| d.about().name))
        .chain(Quorum::ALL.iter().map(|word| word.name()))
        .chain(Script::ALL.iter().map(|word| word.name()));
    let correct = |part| crate::refusal::nearest(part, words.clone()).unwrap_or(part);
    let parts: Vec<&str> = id.split('/').map(correct).collect();
    Some(parts.join("/")).filter(|corrected| corrected != id)
}

/// One case for each disturbance of each of the `requests` of an operation. `baseline` holds the
/// requests of [`Operation::baseline`].
pub(super) fn disturbed(
    operation: Operation,
    requests: &[RequestId],
    baseline: &[RequestId],
) -> Vec<Case> {
    let covered = requests
        .iter()
        .zip(baseline)
        .take_while(|(a, b)| a == b)
        .count();
    let useful = |step: &Injection| {
        step.disturbance.applies(&Position {
            operation,
            is_first: step.number == 1,
            is_last: step.number == requests.len(),
            is_new: step.number > covered,
        })
    };
    injections(operation, requests)
        .filter(useful)
        .map(|step| Case::Operation(operation, vec![step]))
        .collect()
}

/// The cases that add a second disturbance to `case`, given the `requests` that followed its first.
pub(super) fn pairs(case: &Case, requests: &[RequestId]) -> Vec<Case> {
    match case {
        Case::Operation(operation, first)
            if first.len() == 1 && first[0].disturbance.about().starts_pair =>
        {
            injections(*operation, requests)
                .filter(|second| second.disturbance.about().ends_pair)
                .map(|second| Case::Operation(*operation, vec![first[0].clone(), second]))
                .collect()
        }
        _ => Vec::new(),
    }
}

fn injections(operation: Operation, requests: &[RequestId]) -> impl Iterator<Item = Injection> {
    let waits = matches!(operation, Operation::Wait | Operation::WaitTimeout);
    let repeats = move |request: &RequestId| {
        let same = requests.iter().filter(|r| r.command == request.command);
        let most = match same.count() {
            count if !waits || count <= POLLING => MOST_OCCURRENCES,
            // The requests of an unknown protocol all have one command, so they may differ.
            _ if request.command == crate::proxy::UNDECODED => POLLING,
            _ => 1,
        };
        request.occurrence > most
    };
    let distinct = (1..)
        .zip(requests)
        .filter(move |(_, request)| !repeats(request));
    distinct.flat_map(move |(number, request)| {
        disturbances::ALL.iter().map(move |disturbance| Injection {
            number,
            request: request.clone(),
            disturbance: *disturbance,
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(commands: &[&str]) -> Vec<RequestId> {
        let id = |(at, command): (usize, &&str)| RequestId {
            command: (*command).into(),
            occurrence: commands[..=at].iter().filter(|c| *c == command).count(),
        };
        commands.iter().enumerate().map(id).collect()
    }

    fn ids(cases: &[Case]) -> Vec<String> {
        cases.iter().map(Case::id).collect()
    }

    #[test]
    fn every_request_gets_every_disturbance_that_differs_from_another() {
        let cases = ids(&disturbed(
            Operation::Release,
            &requests(&["GET", "DEL"]),
            &[],
        ));
        assert_eq!(cases.len(), 2 * disturbances::ALL.len() - 6);
        assert!(cases.contains(&"release/2/delay-past-lease".into()));
        assert!(!cases.contains(&"release/1/kill-after".into()));
        assert!(!cases.contains(&"release/2/outage".into()));
    }

    #[test]
    fn requests_that_a_simpler_operation_covers_are_not_disturbed_again() {
        let (set, takeover) = (requests(&["SETNX"]), requests(&["SETNX", "GETSET"]));
        assert!(disturbed(Operation::Takeover, &set, &set).is_empty());
        let cases = ids(&disturbed(Operation::Takeover, &takeover, &set));
        assert!(cases.iter().all(|id| id.starts_with("takeover/2/")));
        assert!(cases.contains(&"takeover/2/interleave".into()));
    }

    #[test]
    fn a_polling_loop_does_not_multiply_the_cases() {
        let cases = |polls| disturbed(Operation::Wait, &requests(&vec!["SET"; polls]), &[]).len();
        assert_eq!(cases(10), cases(100));
    }

    #[test]
    fn only_the_cases_on_the_way_to_a_named_one_lead_to_it() {
        let mut cases = first_cases();
        cases.retain(|case| case.leads_to("wait/2/drop-request"));
        assert_eq!(ids(&cases), ["acquire-held", "wait"]);
    }
}
