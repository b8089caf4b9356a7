//! Chooses the fix that `fencepost test` suggests for a failed case, such as "check the owner and
//! release the lock in one atomic step". All fixes are in one table, and the first row that fits
//! the case's diagnosis applies. If no row fits, no fix is printed.
//!
//! A row tests three main facts: the symptom (`shows`), the operation that is blamed (`is_in`) and
//! the likeliest fault (`follows`). For example, two holders after an acquire that a rival
//! interleaved get the fix `atomic-acquire`. A row that tests `precautions` avoids suggesting what
//! the client already does.

use fencepost_checker::checks;
use fencepost_checker::verdict::Role;
use fencepost_findings::Kind;
use fencepost_findings::advice::{self, Advice};
use fencepost_history::names;
use fencepost_reports::suite::Key;

use super::diagnosis::Diagnosis;
use super::past::ERRORS;
use crate::lock::Operation::{Acquire, Release, Renew};
use crate::lock::{INTERVENTION, Operation};

/// One row of the table. Several rows may give the same advice.
struct Fix {
    advice: Advice,
    /// Whether this fix applies to a diagnosis.
    fits: fn(&Diagnosis) -> bool,
}

/// Faults that make a response arrive late.
const LATE_RESPONSES: &[&str] = &["delay-response", "slow-response", "slow-servers"];
/// Faults in which a rival acts between two requests.
const INTERLEAVINGS: &[&str] = &["interleave", "interleave-cycle"];

impl Diagnosis {
    fn shows(&self, kind: Kind<'_>) -> bool {
        self.failure.kind() == kind
    }

    /// Whether `operation` is blamed for the failure.
    fn is_in(&self, operation: Operation) -> bool {
        self.failure.method == operation.method()
    }

    /// Whether the fault that most likely caused the failure is one of `faults`.
    fn follows(&self, faults: &[&str]) -> bool {
        self.fault.as_deref().is_some_and(|f| faults.contains(&f))
    }

    /// A client went on claiming a lock that it had lost.
    fn is_stale_claim(&self) -> bool {
        self.failure.check == checks::DOUBLE_HOLDER_CLIENT && self.shows(Kind::TwoHolders)
    }

    /// Whether `operation` let a second client acquire the lock, or took it from its holder.
    fn breaks_exclusion(&self, operation: Operation) -> bool {
        self.failure.key() == Key::of(Kind::TwoHolders, operation.method())
    }

    /// Whether clients could not acquire the lock after `operation`, although nobody held it.
    fn blocks(&self, operation: Operation) -> bool {
        let is_blocked = self.shows(Kind::StaysTaken) || self.shows(Kind::Refused);
        is_blocked && self.is_in(operation) && !self.ends_in_late_grant
    }
}

/// This fix has two rows. It comes first if the trace shows a renewal that changed a rival's lock.
/// With the weaker condition given here, it comes after the other fixes for renewals.
const ATOMIC_RENEWAL: Fix = Fix {
    advice: advice::ATOMIC_RENEWAL,
    fits: |d| {
        d.breaks_exclusion(Renew)
            && (d.role == Some(Role::StaleRenewal) || d.follows(&["delay-past-lease"]))
            && !d.precautions.renews_atomically
    },
};

/// All fixes in order of precedence. The first one that fits a diagnosis is suggested.
const FIXES: &[Fix] = &[
    Fix {
        fits: |d| d.has_foreign_renewal,
        ..ATOMIC_RENEWAL
    },
    Fix {
        advice: advice::STOP_OLD_RENEWALS,
        fits: |d| d.extends_dead_holder,
    },
    Fix {
        advice: advice::ASK_THE_SERVER,
        fits: |d| d.is_silent_grant && d.shows(Kind::TwoHolders) && d.follows(&["pause", "outage"]),
    },
    Fix {
        advice: advice::KEEP_SESSION,
        fits: |d| d.shows(Kind::TwoHolders) && d.follows(&[names::AGED_CLIENT]),
    },
    Fix {
        advice: advice::PROMISE_ENDS_WITH_CONNECTION,
        fits: |d| d.failure.holder_was_killed && !d.counts_from_response,
    },
    Fix {
        advice: advice::REFUSE_OR_COUNT_NESTING,
        fits: |d| {
            let is_miscounted = d.shows(Kind::TwoHolders) || d.shows(Kind::StaysTaken);
            d.has_nested_acquire && is_miscounted && d.fault.is_none()
        },
    },
    Fix {
        advice: advice::CHECK_LOCK_AT_RENEWAL,
        fits: |d| d.follows(&[INTERVENTION]) && d.shows(Kind::TwoHolders) && d.is_in(Renew),
    },
    Fix {
        advice: advice::RELEASE_AFTER_EXCEPTION,
        fits: |d| {
            d.has_thrown && (d.blocks(Release) || d.shows(Kind::Hang)) && !d.precautions.releases
        },
    },
    Fix {
        advice: advice::RELEASE_ON_SERVER,
        fits: |d| d.is_silent_release,
    },
    Fix {
        advice: advice::OWNER_PER_CALLER,
        fits: |d| {
            d.is_within_process
                && !d.precautions.varies_token
                && d.breaks_exclusion(Acquire)
                && d.fault.is_none()
        },
    },
    Fix {
        advice: advice::PROMISE_FIFO,
        fits: |d| d.shows(Kind::Unfair) && d.fault.is_none(),
    },
    Fix {
        advice: advice::WAIT_UNTIL_TIMEOUT,
        fits: |d| d.shows(Kind::EarlyTimeout),
    },
    Fix {
        advice: advice::KEEP_LONGER_LEASE,
        fits: |d| d.was_cut_short && d.breaks_exclusion(Acquire),
    },
    Fix {
        advice: advice::KEEP_COUNTER,
        fits: |d| d.shows(Kind::TokenOrder) && d.follows(&[names::NEXT_DAY]),
    },
    Fix {
        advice: advice::TOKEN_WITH_GRANT,
        fits: |d| {
            d.failure.assumes_token_order || (d.shows(Kind::TokenOrder) && d.follows(INTERLEAVINGS))
        },
    },
    Fix {
        advice: advice::SERVER_CLOCK,
        fits: |d| {
            d.follows(&[names::WALL_CLOCK]) && (d.shows(Kind::TwoHolders) || d.shows(Kind::Lost))
        },
    },
    Fix {
        advice: advice::MAJORITY_OF_ALL,
        fits: |d| d.follows(&["minority"]) && d.uses_quorum && d.shows(Kind::TwoHolders),
    },
    Fix {
        advice: advice::ERROR_IS_ONE_VOTE,
        fits: |d| d.follows(&["majority"]) && d.uses_quorum && d.blocks(Acquire),
    },
    Fix {
        advice: advice::TOKEN_PER_HOLD,
        fits: |d| d.shares_token && matches!(d.role, Some(Role::StaleRelease | Role::StaleRenewal)),
    },
    Fix {
        advice: advice::TOKEN_PER_HOLD,
        fits: |d| {
            let is_lost_to_refusal = d.shows(Kind::Lost) && d.is_in(Acquire) && d.fault.is_none();
            let frees_next_hold = d.breaks_exclusion(Release) && d.follows(&["late-request"]);
            is_lost_to_refusal || (frees_next_hold && !d.precautions.varies_token)
        },
    },
    Fix {
        advice: advice::REPORT_RELEASE,
        fits: |d| d.shows(Kind::NotOwner) && d.is_in(Release),
    },
    Fix {
        advice: advice::ATOMIC_RELEASE,
        fits: |d| d.breaks_exclusion(Release) && d.role == Some(Role::StaleRelease),
    },
    Fix {
        advice: advice::COUNT_FROM_REQUEST,
        fits: |d| {
            // A short trace does not show whether a watchdog has a wrong deadline or none. The next
            // advice covers both.
            let needs_deadline = d.is_stale_claim() && d.is_self_renewing;
            let is_late =
                d.follows(LATE_RESPONSES) && d.role != Some(Role::StaleRenewal) && !needs_deadline;
            d.shows(Kind::TwoHolders) && !d.is_in(Release) && (is_late || d.counts_from_response)
        },
    },
    Fix {
        advice: advice::OWN_DEADLINE,
        fits: |d| d.is_stale_claim() && d.fault.is_some(),
    },
    Fix {
        advice: advice::RENEW_EVERY_HOLD,
        fits: |d| d.shows(Kind::Lost) && d.is_in(Renew) && d.is_later_hold && d.was_silent,
    },
    Fix {
        advice: advice::RETRY_RENEWAL,
        fits: |d| {
            d.shows(Kind::Lost)
                && d.is_in(Renew)
                && !d.is_later_hold
                && !d.precautions.retries
                && d.follows(&["error-reply"])
                && !d.uses_quorum
        },
    },
    Fix {
        advice: advice::ERROR_IS_NO_RENEWAL,
        fits: |d| {
            d.breaks_exclusion(Renew) && d.follows(ERRORS) && !d.shows(Kind::Lost) && !d.uses_quorum
        },
    },
    ATOMIC_RENEWAL,
    Fix {
        advice: advice::ATOMIC_ACQUIRE,
        fits: |d| {
            d.breaks_exclusion(Acquire)
                && d.follows(INTERLEAVINGS)
                && !d.precautions.acquires_in_one_request
        },
    },
    Fix {
        advice: advice::ERROR_IS_NO_GRANT,
        fits: |d| {
            d.breaks_exclusion(Acquire) && d.follows(ERRORS) && d.hit_acquire && !d.is_later_hold
        },
    },
    Fix {
        advice: advice::CHECK_OWN_ENTRY,
        fits: |d| {
            d.shows(Kind::TwoHolders) && d.is_in(Acquire) && d.follows(&["pause"]) && d.hit_acquire
        },
    },
    Fix {
        advice: advice::LOOK_AT_QUEUE_AGAIN,
        fits: |d| d.breaks_exclusion(Acquire) && d.fault.is_none() && d.outlived_waiter,
    },
    Fix {
        advice: advice::EXPIRY_WITH_GRANT,
        fits: |d| {
            d.blocks(Acquire)
                && d.follows(&["kill"])
                && d.hit_acquire
                && d.was_cut_off
                && !d.precautions.sets_expiry
        },
    },
    Fix {
        advice: advice::EXPIRE_OR_PROMISE_DELAY,
        fits: |d| d.blocks(Acquire) && d.follows(&["kill"]) && d.hit_acquire && !d.was_cut_off,
    },
    Fix {
        advice: advice::FIND_OWN_WRITE,
        fits: |d| d.blocks(Acquire) && d.follows(&["drop-response", "silent-response"]),
    },
    Fix {
        advice: advice::RETRY_CLEAN_UP,
        fits: |d| {
            d.shows(Kind::StaysTaken)
                && d.follows(&["drop-request", "silent-request", "error-reply"])
                && !d.precautions.retries
                && !d.is_in(Renew)
        },
    },
    Fix {
        advice: advice::UNDO_CANCELLED,
        fits: |d| d.blocks(Acquire) && (d.follows(&["cancel"]) || d.has_cancellation),
    },
    Fix {
        advice: advice::UNDO_REFUSED,
        fits: |d| {
            d.shows(Kind::StaysTaken) && d.is_in(Acquire) && d.fault.is_none() && d.follows_refusal
        },
    },
    Fix {
        advice: advice::RESTORE_SERVER_STATE,
        fits: |d| d.blocks(Release) && d.follows(&["restart"]) && d.has_error,
    },
    Fix {
        advice: advice::LOOK_AGAIN,
        fits: |d| {
            let hang = d.failure.hang.as_ref();
            let sleeps_on = hang.is_some_and(|hang| hang.missed_release && !hang.is_loop);
            (sleeps_on || d.shows(Kind::MissedWakeup) || d.shows(Kind::Refused))
                && d.follows(&["interleave"])
        },
    },
];

/// The first fix that fits `diagnosis` and its lock, if any.
pub(super) fn choose(diagnosis: &Diagnosis) -> Option<Advice> {
    let mut suitable = FIXES
        .iter()
        .filter(|fix| fix.advice.suits(diagnosis.lacking));
    let fix = suitable.find(|fix| (fix.fits)(diagnosis))?;
    Some(fix.advice)
}

#[cfg(test)]
#[path = "fixes_tests.rs"]
mod tests;
