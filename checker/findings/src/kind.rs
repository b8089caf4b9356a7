//! Names the kind of a violation, which users know as its symptom, and gives it a headline.

use fencepost_checker::checks;
use fencepost_checker::verdict::Symptom;

use crate::app::Harm;
use crate::failure::{CLIENT_CRASH, Failure, STALE_RESPONSE, STORE, STRAY_REQUESTS};

/// What went wrong, whichever check has detected it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind<'a> {
    TwoHolders,
    /// Two holders, of which one goes on claiming a lock that it has lost. Only
    /// [`Failure::key_kind`] tells it from [`Kind::TwoHolders`].
    StaleClaim,
    StaysTaken,
    Refused,
    Lost,
    LateTimeout,
    EarlyTimeout,
    MissedWakeup,
    Hang,
    NotOwner,
    TokenOrder,
    Unfair,
    Crash,
    NoRecovery,
    StaleResponse,
    StrayRequests,
    WrongOutcome,
    FailedInRace,
    /// A violation of this check, which has no other name.
    Check(&'a str),
}

impl<'a> Kind<'a> {
    /// The kinds that have a name of their own.
    const SYMPTOMS: [Kind<'static>; 17] = [
        Kind::TwoHolders,
        Kind::StaysTaken,
        Kind::Refused,
        Kind::Lost,
        Kind::LateTimeout,
        Kind::EarlyTimeout,
        Kind::MissedWakeup,
        Kind::Hang,
        Kind::NotOwner,
        Kind::TokenOrder,
        Kind::Unfair,
        Kind::Crash,
        Kind::NoRecovery,
        Kind::StaleResponse,
        Kind::StrayRequests,
        Kind::WrongOutcome,
        Kind::FailedInRace,
    ];

    /// Every name of a kind, apart from the names of checks.
    pub fn symptom_names() -> [&'static str; 17] {
        Kind::SYMPTOMS.map(Kind::name)
    }

    /// The kind that a file of known findings calls `name`.
    pub fn named(name: &'a str) -> Kind<'a> {
        let mut kinds = Kind::SYMPTOMS.into_iter().chain([Kind::StaleClaim]);
        let found = kinds.find(|kind| kind.name() == name);
        found.unwrap_or(Kind::Check(name))
    }

    /// Its name in a file of known findings.
    pub fn name(self) -> &'a str {
        match self {
            Kind::TwoHolders => "two-holders",
            Kind::StaleClaim => checks::DOUBLE_HOLDER_CLIENT,
            Kind::StaysTaken => "stays-taken",
            Kind::Refused => "refused",
            Kind::Lost => "lost",
            Kind::LateTimeout => "late-timeout",
            Kind::EarlyTimeout => "early-timeout",
            Kind::MissedWakeup => "missed-wakeup",
            Kind::Hang => "hang",
            Kind::NotOwner => "not-owner",
            Kind::TokenOrder => "token-order",
            Kind::Unfair => "unfair",
            Kind::Crash => "crash",
            Kind::NoRecovery => "no-recovery",
            Kind::StaleResponse => STALE_RESPONSE,
            Kind::StrayRequests => STRAY_REQUESTS,
            Kind::WrongOutcome => Harm::WrongOutcome.name(),
            Kind::FailedInRace => Harm::FailedInRace.name(),
            Kind::Check(check) => check,
        }
    }
}

/// A kind, and the headline that describes it in one sentence.
type Named = (Kind<'static>, &'static str);

const STAYS_TAKEN: Named = (
    Kind::StaysTaken,
    "The lock stayed taken although nobody held it.",
);

impl Failure {
    pub fn kind(&self) -> Kind<'_> {
        self.named()
            .map_or(Kind::Check(&self.check), |(kind, _)| kind)
    }

    /// Its kind for grouping and accepting. A client that goes on claiming a lost lock has another
    /// bug than one that is granted a held lock.
    pub fn key_kind(&self) -> Kind<'_> {
        if self.check == checks::DOUBLE_HOLDER_CLIENT && !self.assumes_token_order {
            return Kind::StaleClaim;
        }
        self.kind()
    }

    /// The symptom in one sentence.
    pub fn headline(&self) -> &'static str {
        self.named()
            .map_or_else(|| unnamed(&self.check), |(_, headline)| headline)
    }

    fn named(&self) -> Option<Named> {
        if let Some(app) = &self.app {
            return Some((of_harm(app.harm), app.harm.headline()));
        }
        // In a case about the store, these checks say nothing about the lock.
        if self.method == STORE && checks::OF_THE_STORE.contains(&&*self.check) {
            return None;
        }
        if self.assumes_token_order {
            let headline = "The holder's fencing token was lower than another client's.";
            return Some((Kind::TokenOrder, headline));
        }
        if self.symptom == Some(Symptom::NoRecovery)
            && self.fault.is_some()
            && self.faults().is_empty()
        {
            return Some((Kind::NoRecovery, "The service failed without any fault."));
        }
        if self.holder_was_killed {
            let headline = "A killed holder's lock was free before its lease had ended.";
            return Some((Kind::TwoHolders, headline));
        }
        if self.is_semaphore && self.check == checks::DOUBLE_HOLDER_SERVICE {
            return Some((
                Kind::TwoHolders,
                "A semaphore had more holders than permits.",
            ));
        }
        self.symptom.map(of_symptom).or(of_check(&self.check))
    }
}

/// The symptom in one sentence.
pub fn symptom(symptom: Symptom) -> &'static str {
    of_symptom(symptom).1
}

fn of_harm(harm: Harm) -> Kind<'static> {
    match harm {
        Harm::WrongOutcome => Kind::WrongOutcome,
        Harm::TwoHolders => Kind::TwoHolders,
        Harm::StaysTaken => Kind::StaysTaken,
        Harm::FailedInRace => Kind::FailedInRace,
        Harm::NotOwner => Kind::NotOwner,
    }
}

fn of_symptom(symptom: Symptom) -> Named {
    match symptom {
        Symptom::Lost => (
            Kind::Lost,
            "A holder lost its lock without any fault of its own.",
        ),
        Symptom::Leak => STAYS_TAKEN,
        Symptom::Timeout => (
            Kind::LateTimeout,
            "A wait lasted much longer than its timeout.",
        ),
        Symptom::EarlyTimeout => (
            Kind::EarlyTimeout,
            "A wait was refused long before its timeout.",
        ),
        Symptom::Wakeup => (Kind::MissedWakeup, "A waiter slept through a release."),
        Symptom::NoRecovery => (
            Kind::NoRecovery,
            "A server never served again after its faults.",
        ),
        _ => (Kind::Refused, "A client could not get a free lock."),
    }
}

/// The headline of a symptom that a file of known findings calls by the name of its check.
fn unnamed(check: &str) -> &'static str {
    match check {
        checks::AVAILABLE => "The lock was unavailable when it should have been available.",
        checks::UNHELD_WRITE => "A client wrote without holding the lock.",
        checks::STALE_FENCE_ACCEPTED => "The store accepted a write with a lower token.",
        checks::LOST_UPDATE => "The store lost an acknowledged update.",
        checks::REJECTED_WRITE => "A write that the store rejected took effect.",
        checks::HOLDER_REJECTED => "The store rejected the current holder.",
        checks::LEASE_OVERRUN => "A client wrote after its lock had passed to another client.",
        checks::REENTRANT => "A client was refused a lock that it held itself.",
        checks::DEADLOCK => "Clients deadlocked: each held a lock that another was waiting for.",
        checks::LOST_EARLY => "A client abandoned a lock that it still held.",
        _ => "A check was violated.",
    }
}

fn of_check(check: &str) -> Option<Named> {
    Some(match check.split('.').next().unwrap_or(check) {
        _ if check == checks::DOUBLE_HOLDER_CLIENT => (
            Kind::TwoHolders,
            "A client went on holding a lock that it had lost.",
        ),
        checks::DOUBLE_HOLDER | checks::LINEARIZABLE => {
            (Kind::TwoHolders, "Two clients held the lock at once.")
        }
        checks::FREED_IN_TIME => STAYS_TAKEN,
        checks::RETURNS_IN_TIME => (Kind::Hang, "A call to the lock never returned."),
        checks::OWNER_ONLY => (
            Kind::NotOwner,
            "A client released or renewed a lock that it did not hold.",
        ),
        checks::FENCE_MONOTONIC => (
            Kind::TokenOrder,
            "A fencing token was missing, repeated or out of order.",
        ),
        CLIENT_CRASH => (Kind::Crash, "The client's process crashed."),
        STALE_RESPONSE => (
            Kind::StaleResponse,
            "A client took a late response for that of its next request.",
        ),
        STRAY_REQUESTS => (
            Kind::StrayRequests,
            "A client kept sending requests for a lock that it had released.",
        ),
        checks::SERVERS_RUN_ON => (Kind::Crash, "A server crashed."),
        checks::REVOKED_EARLY => (Kind::Lost, "The service ended a lease before its time."),
        checks::LOST_UPDATE => (
            Kind::TwoHolders,
            "An update that was made under the lock was lost.",
        ),
        checks::STALE_FENCE_ACCEPTED => (
            Kind::TokenOrder,
            "The store accepted a stale fencing token.",
        ),
        checks::FAIR => (Kind::Unfair, "A waiter lost its turn."),
        _ => return None,
    })
}
