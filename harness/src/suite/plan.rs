//! The cases of a test, and how they follow from the requests that each operation makes.

use fencepost_history::words;

use crate::proxy::{RequestId, StopAt};

words! {
    /// A lock operation together with the state that it starts from.
    #[derive(PartialOrd, Ord)]
    Operation {
        Acquire = "acquire",
        AcquireHeld = "acquire-held",
        Takeover = "takeover",
        Wait = "wait",
        WaitTimeout = "wait-timeout",
        Renew = "renew",
        Release = "release",
    }
}

words! {
    /// What happens to a request. The simplest to understand comes first.
    #[derive(PartialOrd, Ord)]
    Disturbance {
        Interleave = "interleave",
        InterleaveCycle = "interleave-cycle",
        Cancel = "cancel",
        KillBefore = "kill-before",
        KillAfter = "kill-after",
        DelayPastLease = "delay-past-lease",
        DelayResponse = "delay-response",
        DropRequest = "drop-request",
        DropResponse = "drop-response",
        Outage = "outage",
        NoResponse = "no-response",
    }
}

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
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    /// The request's position in its operation, from 1.
    pub number: usize,
    pub request: RequestId,
    pub disturbance: Disturbance,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Case {
    /// Without steps the operation runs undisturbed, and its requests are recorded. A second step
    /// disturbs a request with which the client reacts to the first.
    Operation(Operation, Vec<Step>),
    Quorum(Operation, Quorum),
    Script(Script),
}

impl Operation {
    fn describe(self) -> &'static str {
        match self {
            Operation::Acquire => "A acquires a free lock",
            Operation::AcquireHeld => "A tries a lock that B holds",
            Operation::Takeover => "A takes over the lock of a crashed holder",
            Operation::Wait => "A waits for a lock that B releases",
            Operation::WaitTimeout => "A waits for a lock until its wait times out",
            Operation::Renew => "A renews its lease",
            Operation::Release => "A releases its lock",
        }
    }

    /// The method of the lock that it calls.
    pub(crate) fn method(self) -> &'static str {
        match self {
            Operation::Renew | Operation::Release => self.name(),
            _ => Operation::Acquire.name(),
        }
    }

    /// The simpler operation whose cases already cover the requests that both start with.
    pub(crate) fn baseline(self) -> Option<Operation> {
        match self {
            Operation::Takeover => Some(Operation::Acquire),
            Operation::Wait | Operation::WaitTimeout => Some(Operation::AcquireHeld),
            _ => None,
        }
    }
}

impl Disturbance {
    pub(crate) fn stop_at(self) -> StopAt {
        match self {
            Self::Cancel | Self::KillAfter | Self::DelayResponse | Self::DropResponse => {
                StopAt::Response
            }
            _ => StopAt::Request,
        }
    }

    fn describe(self) -> &'static str {
        match self {
            Self::Interleave => "is held while a rival acts",
            Self::InterleaveCycle => "is held while a rival acquires and releases the lock",
            Self::Cancel => "is applied, and the acquire is cancelled before the response",
            Self::KillBefore => "never arrives, because A is killed",
            Self::KillAfter => "is applied, and then A is killed",
            Self::DelayPastLease => "is delayed past the lease",
            Self::DelayResponse => "is applied, and its response is delayed past the lease",
            Self::DropRequest => "is dropped, and the connection is reset",
            Self::DropResponse => "is applied, but the connection is reset before the response",
            Self::Outage => "fails, and so does every later request for a whole lease",
            Self::NoResponse => "gets no response, and the connection stays open",
        }
    }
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
    pub(crate) fn id(&self) -> String {
        match self {
            Case::Operation(operation, steps) => {
                let steps = steps
                    .iter()
                    .map(|s| format!("/{}/{}", s.number, s.disturbance));
                format!("{operation}{}", steps.collect::<String>())
            }
            Case::Quorum(operation, quorum) => format!("{operation}/{quorum}"),
            Case::Script(script) => script.to_string(),
        }
    }

    pub(crate) fn describe(&self) -> String {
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
                        step.disturbance.describe()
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
    pub(crate) fn method(&self) -> &'static str {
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

    /// Whether B holds the lock with a longer lease than A's. A late renewal that cuts B's lease
    /// down to A's shows only then, and so does a waiter that sleeps until the holder's lease
    /// would end.
    pub(crate) fn needs_long_lease(&self) -> bool {
        let Case::Operation(operation, steps) = self else {
            return false;
        };
        steps.iter().any(|step| {
            matches!(
                (operation, step.disturbance),
                (Operation::Renew, Disturbance::DelayPastLease)
                    | (Operation::Wait, Disturbance::Interleave)
            )
        })
    }

    /// Orders cases from the simplest to understand. A case that names a request comes before a
    /// script, because it points at a line of the client. A wrong quorum also fails such cases
    /// whenever servers time out, so the quorum cases come before them.
    pub(crate) fn rank(&self) -> impl Ord + use<> {
        match self {
            Case::Operation(operation, steps) => {
                let order: Vec<_> = steps.iter().map(|s| (s.disturbance, s.number)).collect();
                (2 * steps.len(), order, Some(*operation), None, None)
            }
            Case::Quorum(operation, quorum) => (1, vec![], Some(*operation), None, Some(*quorum)),
            Case::Script(script) => (3, vec![], None, Some(*script), None),
        }
    }

    /// Whether this is the case `id`, or must run to discover it.
    pub(crate) fn leads_to(&self, id: &str) -> bool {
        let own = self.id();
        let needed_as_baseline = |operation: Operation| {
            let wanted = id.split('/').next().and_then(Operation::of);
            wanted.and_then(Operation::baseline) == Some(operation)
        };
        id == own
            || id.starts_with(&format!("{own}/"))
            || matches!(self, Case::Operation(op, steps) if steps.is_empty() && needed_as_baseline(*op))
    }
}

/// The cases that need no recorded requests.
pub(crate) fn first_cases() -> Vec<Case> {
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
pub(crate) fn corrected(id: &str) -> Option<String> {
    let words = (Operation::ALL.iter().map(|word| word.name()))
        .chain(Disturbance::ALL.iter().map(|word| word.name()))
        .chain(Quorum::ALL.iter().map(|word| word.name()))
        .chain(Script::ALL.iter().map(|word| word.name()));
    let correct = |part| crate::refusal::nearest(part, words.clone()).unwrap_or(part);
    let parts: Vec<&str> = id.split('/').map(correct).collect();
    Some(parts.join("/")).filter(|corrected| corrected != id)
}

/// One case for each disturbance of each of the `requests` of an operation. `baseline` holds the
/// requests of [`Operation::baseline`].
pub(crate) fn disturbed(
    operation: Operation,
    requests: &[RequestId],
    baseline: &[RequestId],
) -> Vec<Case> {
    let covered = requests
        .iter()
        .zip(baseline)
        .take_while(|(a, b)| a == b)
        .count();
    let acquires = operation.method() == Operation::Acquire.method();
    let useful = |step: &Step| match step.disturbance {
        // During a wait the holder releases the lock instead, which can lose a wake-up.
        Disturbance::Interleave if operation == Operation::Wait => true,
        _ if step.number <= covered => false,
        // It makes what an earlier request has read stale, although the lock is free again.
        Disturbance::InterleaveCycle => step.number > 1 && acquires,
        Disturbance::Cancel => acquires,
        Disturbance::KillBefore => step.number > 1 || !acquires,
        // After any other response, this is the same as a kill before the next request.
        Disturbance::KillAfter => step.number == requests.len(),
        Disturbance::Outage => step.number == 1,
        _ => true,
    };
    steps(operation, requests, Disturbance::ALL)
        .filter(useful)
        .map(|step| Case::Operation(operation, vec![step]))
        .collect()
}

/// The cases that add a second disturbance to `case`, given the `requests` that followed its first.
pub(crate) fn pairs(case: &Case, requests: &[RequestId]) -> Vec<Case> {
    use Disturbance::{DelayPastLease, DropRequest, DropResponse, Interleave, KillBefore};
    let Case::Operation(operation, first) = case else {
        return Vec::new();
    };
    let [
        Step {
            disturbance: DropRequest | DropResponse,
            ..
        },
    ] = first[..]
    else {
        return Vec::new();
    };
    steps(
        *operation,
        requests,
        &[
            Interleave,
            KillBefore,
            DelayPastLease,
            DropRequest,
            DropResponse,
        ],
    )
    .map(|second| Case::Operation(*operation, vec![first[0].clone(), second]))
    .collect()
}

fn steps<'a>(
    operation: Operation,
    requests: &'a [RequestId],
    disturbances: &'a [Disturbance],
) -> impl Iterator<Item = Step> + 'a {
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
        disturbances.iter().map(move |disturbance| Step {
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
        assert_eq!(cases.len(), 2 * Disturbance::ALL.len() - 6);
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
