//! Chooses the fix that `fencepost test` suggests for a failed case, such as "check the owner and
//! release the lock in one atomic step". All fixes are in one table, and the first row that fits
//! the case's diagnosis applies. If no row fits, no fix is printed.
//!
//! A row tests three main facts: the symptom (`shows`), the operation that is blamed (`is_in`) and
//! the likeliest fault (`follows`). For example, two holders after an acquire that a rival
//! interleaved get the fix `atomic-acquire`. A row that tests `precautions` avoids suggesting what
//! the client already does. In the texts, to "promise" something is to declare it as a property of
//! the lock.

use fencepost_checker::checks;
use fencepost_checker::verdict::Role;
use fencepost_findings::Kind;
use fencepost_history::names;
use fencepost_reports::suite::Key;

use super::diagnosis::Diagnosis;
use super::past::ERRORS;
use crate::cases::INTERVENTION;
use crate::cases::Operation::{self, Acquire, Release, Renew};
use crate::cases::plan::is_cancel_race;

/// One row of the table. Several rows may have the same name.
pub(super) struct Fix {
    /// The name of the fix in `test.json` and in the track record.
    pub name: &'static str,
    /// Whether this fix applies to a diagnosis.
    fits: fn(&Diagnosis) -> bool,
    /// The advice that is printed for the user.
    pub text: &'static str,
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
    name: "atomic-renewal",
    fits: |d| {
        d.breaks_exclusion(Renew)
            && (d.role == Some(Role::StaleRenewal) || d.follows(&["delay-past-lease"]))
            && !d.precautions.renews_atomically
    },
    text: "Check that this client still holds the lock and extend the lease in one atomic step, and report success only if the server confirms both.",
};

/// All fixes in order of precedence. The first one that fits a diagnosis is suggested.
const FIXES: &[Fix] = &[
    Fix {
        fits: |d| d.has_foreign_renewal,
        ..ATOMIC_RENEWAL
    },
    Fix {
        name: "promise-ends-with-connection",
        fits: |d| d.failure.holder_was_killed && !d.counts_from_response,
        text: "If the lock is meant to end with its holder's process or connection, promise `ends_with_connection`. Otherwise the worker reports a longer lease than the lock has.",
    },
    Fix {
        name: "refuse-or-count-nesting",
        fits: |d| {
            let is_miscounted = d.shows(Kind::TwoHolders) || d.shows(Kind::StaysTaken);
            d.case.ends_with("nested-acquire") && is_miscounted && d.fault.is_none()
        },
        text: "Refuse an acquire by the holder, and leave its hold as it is. Or count the holds, free the lock at the last release, and promise `reentrant`.",
    },
    Fix {
        name: "check-lock-at-renewal",
        fits: |d| d.follows(&[INTERVENTION]) && d.shows(Kind::TwoHolders) && d.is_in(Renew),
        text: "At each renewal, check that the lock itself still belongs to this client. If the lock or its session is gone, tell the holder at once.",
    },
    Fix {
        name: "release-after-exception",
        fits: |d| {
            d.case == "work-throws"
                && (d.blocks(Release) || d.shows(Kind::Hang))
                && !d.precautions.releases
        },
        text: "If the work throws, stop renewing and release the lock, for example in a `finally` block.",
    },
    Fix {
        name: "owner-per-caller",
        fits: |d| {
            d.is_within_process
                && !d.precautions.varies_token
                && d.breaks_exclusion(Acquire)
                && d.fault.is_none()
        },
        text: "The lock does not tell two callers in one process apart. Give each its own owner, connection or open file. If they are meant to share a hold, promise `reentrant`.",
    },
    Fix {
        name: "promise-fifo",
        fits: |d| d.shows(Kind::Unfair) && d.fault.is_none(),
        text: "If the lock is not meant to serve waiters in order, promise `fifo` as false.",
    },
    Fix {
        name: "wait-until-timeout",
        fits: |d| d.shows(Kind::EarlyTimeout),
        text: "Keep trying until the wait is over. If the lock cannot wait at all, promise `waits` as false.",
    },
    Fix {
        name: "keep-longer-lease",
        fits: |d| d.was_cut_short && d.breaks_exclusion(Acquire),
        text: "When a lock that is held is acquired again or shared, keep the later of the two expiries. A renewal must do the same.",
    },
    Fix {
        name: "keep-counter",
        fits: |d| d.shows(Kind::TokenOrder) && d.follows(&[names::NEXT_DAY]),
        text: "Never let the counter of fencing tokens expire. Your store remembers the last token for longer than any lease.",
    },
    Fix {
        name: "token-with-grant",
        fits: |d| {
            d.failure.assumes_token_order || (d.shows(Kind::TokenOrder) && d.follows(INTERLEAVINGS))
        },
        text: "Keep one counter for each lock, and increment it in the same atomic step that grants the lock.",
    },
    Fix {
        name: "server-clock",
        fits: |d| {
            d.follows(&[names::WALL_CLOCK]) && (d.shows(Kind::TwoHolders) || d.shows(Kind::Lost))
        },
        text: "Let the server decide when a lease has expired, and keep the client's deadline on a monotonic clock. If your clocks are synchronised, promise `synchronised_clocks`.",
    },
    Fix {
        name: "majority-of-all",
        fits: |d| d.follows(&["minority"]) && d.uses_quorum && d.shows(Kind::TwoHolders),
        text: "Require a majority of all servers, including those that cannot be reached.",
    },
    Fix {
        name: "error-is-one-vote",
        fits: |d| d.follows(&["majority"]) && d.uses_quorum && d.blocks(Acquire),
        text: "Count an error from one server as a missing vote, and succeed if a majority has agreed.",
    },
    Fix {
        name: "token-per-hold",
        fits: |d| d.shares_token && matches!(d.role, Some(Role::StaleRelease | Role::StaleRenewal)),
        text: "The request checked the owner, but it carried the next holder's token. Use a new token for every acquire, and keep it with that hold, where no other caller can replace it.",
    },
    Fix {
        name: "token-per-hold",
        fits: |d| {
            let is_lost_to_refusal = d.shows(Kind::Lost) && d.is_in(Acquire) && d.fault.is_none();
            let frees_next_hold = d.breaks_exclusion(Release) && d.follows(&["late-request"]);
            is_lost_to_refusal || (frees_next_hold && !d.precautions.varies_token)
        },
        text: "Use a new owner token for every acquire, and check it in the same atomic step that releases the lock or cleans up after a refusal.",
    },
    Fix {
        name: "report-release",
        fits: |d| d.shows(Kind::NotOwner) && d.is_in(Release),
        text: "Report a release as successful only if the server confirms that this client held the lock. If the result is unknown, return null.",
    },
    Fix {
        name: "atomic-release",
        fits: |d| d.breaks_exclusion(Release) && d.role == Some(Role::StaleRelease),
        text: "Check the owner and release the lock in one atomic step on the server.",
    },
    Fix {
        name: "count-from-request",
        fits: |d| {
            let is_late = d.follows(LATE_RESPONSES) && d.role != Some(Role::StaleRenewal);
            d.shows(Kind::TwoHolders) && !d.is_in(Release) && (is_late || d.counts_from_response)
        },
        text: "Count the lease from when the first request was sent, not from the response. Fail an operation that ends after that lease, and tell the holder when it ends without a renewal.",
    },
    Fix {
        name: "own-deadline",
        fits: |d| d.is_stale_claim() && d.fault.is_some(),
        text: "Keep a deadline in the client, one lease after the last successful acquire or renewal was sent. When it passes, tell the holder, without waiting for any response.",
    },
    Fix {
        name: "renew-every-hold",
        fits: |d| d.shows(Kind::Lost) && d.is_in(Renew) && d.is_later_hold && d.was_silent,
        text: "After the fault, the client no longer renewed a new grant. Start a renewal for every grant, whatever became of the last one.",
    },
    Fix {
        name: "retry-renewal",
        fits: |d| {
            d.shows(Kind::Lost)
                && d.is_in(Renew)
                && !d.is_later_hold
                && !d.precautions.retries
                && d.follows(&["error-reply"])
                && !d.uses_quorum
        },
        text: "If a renewal fails, try again while the lease lasts, or tell the holder at once.",
    },
    Fix {
        name: "error-is-no-renewal",
        fits: |d| {
            d.breaks_exclusion(Renew) && d.follows(ERRORS) && !d.shows(Kind::Lost) && !d.uses_quorum
        },
        text: "Report a renewal as successful only if the server has confirmed it. An error extends nothing.",
    },
    ATOMIC_RENEWAL,
    Fix {
        name: "atomic-acquire",
        fits: |d| {
            d.breaks_exclusion(Acquire)
                && d.follows(INTERLEAVINGS)
                && !d.precautions.acquires_in_one_request
        },
        text: "The acquire relied on something that was no longer true. Check it and take the lock in one atomic step.",
    },
    Fix {
        name: "error-is-no-grant",
        fits: |d| d.breaks_exclusion(Acquire) && d.follows(ERRORS) && d.hit_acquire,
        text: "After an error, report no grant unless the server confirms one, and clean up only what this attempt created.",
    },
    Fix {
        name: "check-own-entry",
        fits: |d| {
            d.shows(Kind::TwoHolders) && d.is_in(Acquire) && d.follows(&["pause"]) && d.hit_acquire
        },
        text: "After a wait, check that this client's own entry or session still exists before reporting a grant.",
    },
    Fix {
        name: "look-at-queue-again",
        fits: |d| d.breaks_exclusion(Acquire) && d.fault.is_none() && d.outlived_waiter,
        text: "The client ahead of a waiter may only have given up. After a wake-up, check again that nobody is ahead.",
    },
    Fix {
        name: "expiry-with-grant",
        fits: |d| {
            d.blocks(Acquire)
                && d.follows(&["kill"])
                && d.hit_acquire
                && d.was_cut_off
                && !d.precautions.sets_expiry
        },
        text: "Set the lease in the same request that takes the lock, so that the lock expires if its client crashes.",
    },
    Fix {
        name: "expire-or-promise-delay",
        fits: |d| d.blocks(Acquire) && d.follows(&["kill"]) && d.hit_acquire && !d.was_cut_off,
        text: "The acquire was complete, but the lock outlasted its lease. Give it an expiry. If the server removes it later, for example in a periodic sweep, promise that time as `lock_delay`.",
    },
    Fix {
        name: "find-own-write",
        fits: |d| d.blocks(Acquire) && d.follows(&["drop-response", "silent-response"]),
        text: "A request without a response may have been applied. Mark the entry with an ID of this attempt and give it an expiry in the same request. After an error, look for it, and use or remove it.",
    },
    Fix {
        name: "retry-clean-up",
        fits: |d| {
            d.shows(Kind::StaysTaken)
                && d.follows(&["drop-request", "silent-request", "error-reply"])
                && !d.precautions.retries
                && !d.is_in(Renew)
        },
        text: "After an error, retry the removal of this client's entry until the server confirms it, or stop keeping the entry alive.",
    },
    Fix {
        name: "undo-cancelled",
        fits: |d| d.blocks(Acquire) && (d.follows(&["cancel"]) || is_cancel_race(&d.case)),
        text: "If an acquire is cancelled, wait for its open request, and release the lock if that request took it.",
    },
    Fix {
        name: "undo-refused",
        fits: |d| {
            d.shows(Kind::StaysTaken) && d.is_in(Acquire) && d.fault.is_none() && d.follows_refusal
        },
        text: "An acquire that gave up has left something on the server. Before it returns, remove its place in the queue, and release the lock if that was granted at the last moment.",
    },
    Fix {
        name: "restore-server-state",
        fits: |d| d.blocks(Release) && d.follows(&["restart"]) && d.has_error,
        text: "A server that has restarted has forgotten scripts and sessions. Create them again when it reports that they are missing.",
    },
    Fix {
        name: "look-again",
        fits: |d| {
            let hang = d.failure.hang.as_ref();
            let sleeps_on = hang.is_some_and(|hang| hang.missed_release && !hang.is_loop);
            (sleeps_on || d.shows(Kind::MissedWakeup) || d.shows(Kind::Refused))
                && d.follows(&["interleave"])
        },
        text: "Check the lock again after subscribing to its release, so that a release in between is not missed.",
    },
];

/// The first fix that fits `diagnosis`, if any.
pub(super) fn choose(diagnosis: &Diagnosis) -> Option<&'static Fix> {
    FIXES.iter().find(|fix| (fix.fits)(diagnosis))
}

#[cfg(test)]
#[path = "fixes_tests.rs"]
mod tests;
