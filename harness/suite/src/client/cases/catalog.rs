//! Describes the built-in cases and the parts of their names, for the manual and for
//! `fencepost list cases`.

use fencepost_systems::system::Intervention;

use super::sequences::Sequence;
use super::{disturbances, sequences};
use crate::lock::{Need, Operation};

/// A case, or a part of a case's name.
pub struct Entry {
    pub name: &'static str,
    pub description: String,
    /// What the lock must have, in words.
    pub needs: Vec<&'static str>,
}

/// The entries of each kind, in the order in which a test lists their cases.
pub struct Catalog {
    pub operations: Vec<Entry>,
    pub disturbances: Vec<Entry>,
    pub written: Vec<Entry>,
}

impl Catalog {
    pub(crate) fn new() -> Catalog {
        let operations = Operation::ALL.iter().map(|operation| {
            let description = format!("{}.", operation.describe());
            Entry::new(operation.name(), description, operation.needs())
        });
        let disturbances = disturbances::ALL.iter().map(|disturbance| {
            let about = disturbance.about();
            let description = format!("The request {}.", about.description);
            Entry::new(about.name, description, about.needs)
        });
        let written = sequences::all()
            .map(|sequence| Entry::new(sequence.name, describe(sequence), sequence.needs));

        Catalog {
            operations: operations.collect(),
            disturbances: disturbances.collect(),
            written: written.collect(),
        }
    }
}

impl Entry {
    fn new(name: &'static str, description: String, needs: &[Need]) -> Entry {
        Entry {
            name,
            description,
            needs: needs.iter().copied().map(phrase).collect(),
        }
    }
}

fn describe(sequence: &Sequence) -> String {
    let mut text = format!("{}.", sequence.description);
    if let Some(bug) = sequence.exposes {
        text += &format!(" This exposes {bug}.");
    }
    if let Some(list) = sequence.list {
        text += &format!(" The name stands for `{list}`.");
    }
    if sequence.with_kept_object {
        text += " The case also has a `kept/` version.";
    }
    if sequence.is_thorough {
        text += " The case runs only with `--thorough`.";
    }
    text
}

fn phrase(need: Need) -> &'static str {
    match need {
        Need::Lease => "a lease",
        Need::NoLease => "a lock without a lease",
        Need::Renewal => "renewals",
        Need::Tokens => "fencing tokens",
        Need::Server => "a server",
        Need::ThreeServers => "three or more servers",
        Need::NoServer => "a lock without a server",
        Need::OwnServers => "servers that Fencepost started",
        Need::Quorum => "a client that collects a quorum",
        Need::Reentrant => "the promise `reentrant`",
        Need::NotReentrant => "a lock that is not reentrant",
        Need::Callback => "a callback lock",
        Need::Mode(mode) => mode.name(),
        Need::Cancellation => "the promise `cancellable`",
        Need::TwoClients => "two clients in one worker",
        Need::StopsBeforeWrite => "a worker that can stop before a write",
        Need::LeasePerRequest => "a lease that each acquire chooses",
        Need::LastingHold => "a hold that can last",
        Need::Refusal => "an acquire that can be refused",
        Need::Waiting => "an acquire that can wait",
        Need::Operator(Intervention::Delete) => "a way to delete a lock",
        Need::Operator(Intervention::Revoke) => "a way to end a session",
        Need::Maintenance => "maintenance hooks",
        Need::ShortLease => "a usual lease below 10 s",
        Need::UnequalLeases => "leases that can differ between clients",
        Need::Reusable => "the promise `reusable`",
    }
}
