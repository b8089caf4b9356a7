//! Decides which violation can explain another, so that a finding leads with its cause.

use fencepost_checker::checks;

use crate::failure::Failure;
use crate::kind::Kind;

/// The checks whose violations no delay can cause.
const SAFETY: [&str; 11] = [
    checks::REVOKED_EARLY,
    checks::DOUBLE_HOLDER,
    checks::LINEARIZABLE,
    checks::FENCE_MONOTONIC,
    checks::OWNER_ONLY,
    checks::UNHELD_WRITE,
    checks::REENTRANT,
    checks::LOST_UPDATE,
    checks::STALE_FENCE_ACCEPTED,
    checks::REJECTED_WRITE,
    checks::HOLDER_REJECTED,
];

pub fn is_safety(check: &str) -> bool {
    SAFETY.iter().any(|name| check.starts_with(name))
}

/// Whether the check only repeats what a more specific one finds.
pub fn is_summary(check: &str) -> bool {
    [checks::LINEARIZABLE, checks::DOUBLE_HOLDER].contains(&check)
}

/// Whether one violation can explain another on the same lock.
pub fn can_cause(cause: &Failure, effect: &Failure) -> bool {
    let is_of_tokens = |failure: &Failure| failure.key().kind == Kind::TokenOrder;
    if is_of_tokens(cause) {
        // Wrong tokens defeat the store, and misorder the grants. They do not change who holds a
        // lock.
        return is_of_tokens(effect)
            || [checks::LOST_UPDATE, checks::FAIR].contains(&&*effect.check);
    }
    // Once the clients disagree about who holds a lock, any of its responses can look wrong.
    is_safety(&cause.check) || cause.is_loss() || !is_safety(&effect.check)
}
