//! Decides which checks the `rules` of `run.json` waive. A waived check is still applied and
//! reported, but its violation does not fail the history.

use fencepost_history::run::Waiver;
use fencepost_history::{FaultKind, RunFile};

use crate::checks::{
    AVAILABLE, COVERAGE, DEADLOCK, DOUBLE_HOLDER_CLIENT, DOUBLE_HOLDER_SERVICE, FENCE_MONOTONIC,
    FREED_IN_TIME, FREED_IN_TIME_LEAK, FREED_IN_TIME_ORPHAN, HERD, HOLDER_REJECTED, LINEARIZABLE,
    LOST_EARLY, LOST_UPDATE, OF_THE_STORE, OWNER_ONLY, RETURNS_IN_TIME, REVOKED_EARLY,
    STALE_FENCE_ACCEPTED, USABLE,
};
use crate::verdict::{Details, GrantRecord};

/// Whether the rules of `run` waive `check`. `details` describe its violation, if it has one.
pub(super) fn is_waived(run: &RunFile, check: &str, details: &Details) -> bool {
    let rules = &run.rules;
    if rules.requires_only_fencing && !is_about_fencing(run, check) {
        return true;
    }
    if (rules.waivers.iter()).any(|waiver| waived_checks(*waiver).contains(&check)) {
        return true;
    }

    match check {
        LOST_UPDATE | STALE_FENCE_ACCEPTED => {
            rules.tolerates_late_writes && follows_expiry(run, details)
        }
        LOST_EARLY | HERD => rules.tolerates_wasted_work,
        REVOKED_EARLY => rules.tolerates_early_revocations,
        AVAILABLE | COVERAGE => rules.waives_load_checks,
        RETURNS_IN_TIME | DEADLOCK => rules.waives_client_checks,
        DOUBLE_HOLDER_CLIENT => rules.waives_client_checks && !run.system.self_renewing,
        _ => false,
    }
}

/// The checks that no client can satisfy for this reason.
pub fn waived_checks(waiver: Waiver) -> &'static [&'static str] {
    match waiver {
        Waiver::SynchronisedClocks => &[
            DOUBLE_HOLDER_SERVICE,
            DOUBLE_HOLDER_CLIENT,
            LINEARIZABLE,
            OWNER_ONLY,
            FENCE_MONOTONIC,
            USABLE,
        ],
        Waiver::LostState => &[DOUBLE_HOLDER_SERVICE, LINEARIZABLE, FENCE_MONOTONIC],
        Waiver::NestedAcquire => &[
            DOUBLE_HOLDER_SERVICE,
            DOUBLE_HOLDER_CLIENT,
            LINEARIZABLE,
            OWNER_ONLY,
            USABLE,
        ],
        Waiver::PartlyRemoved => &[LINEARIZABLE, OWNER_ONLY, FENCE_MONOTONIC],
        Waiver::UnnoticedDeletion | Waiver::NoRenewal => &[
            DOUBLE_HOLDER_SERVICE,
            DOUBLE_HOLDER_CLIENT,
            LINEARIZABLE,
            OWNER_ONLY,
            FENCE_MONOTONIC,
        ],
        Waiver::GuessedKeys => &[
            FREED_IN_TIME,
            FREED_IN_TIME_ORPHAN,
            FREED_IN_TIME_LEAK,
            USABLE,
        ],
        Waiver::FailedRequest => &[HOLDER_REJECTED],
    }
}

/// Whether `check` is about the store, or its violation would defeat any store.
fn is_about_fencing(run: &RunFile, check: &str) -> bool {
    OF_THE_STORE.contains(&check)
        || check == FENCE_MONOTONIC
        || (check == DOUBLE_HOLDER_SERVICE && run.system.lease)
}

/// Whether an expired lease can explain a lost update or an accepted stale token. No lock can
/// prevent those after an expiry.
fn follows_expiry(run: &RunFile, details: &Details) -> bool {
    let end = details.at.map_or(i64::MAX, |at| at.time);
    let has_expired = |grant: &GrantRecord| {
        grant
            .lease
            .is_some_and(|lease| lease.earliest_expiry.time <= end)
    };

    // Either a lease may have run out before the violation, or a fault may have ended a hold
    // without its holder noticing. If the lock ends with its connection, any fault can do that.
    details.grants.iter().any(has_expired)
        || details.faults.iter().any(|fault| {
            let pauses_client = fault.kind == Some(FaultKind::Pause) && !fault.servers;
            fault.hid_expiry || pauses_client || run.system.ends_with_connection
        })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;
    use crate::checks::result_names;

    /// The sorted names of the checks that this `run.json` waives, whatever their violation.
    fn waived(run: Value) -> Vec<&'static str> {
        let run = RunFile::parse(&run.to_string()).unwrap();
        let mut names = Vec::from_iter(result_names());
        names.retain(|name| is_waived(&run, name, &Details::default()));
        names.sort_unstable();
        names
    }

    #[test]
    fn each_rule_waives_only_its_own_checks() {
        let of = |rule: &str| waived(json!({"rules": {rule: true}}));

        assert!(waived(json!({"rules": {"case": "server"}})).is_empty());
        assert!(of("tolerates_late_writes").is_empty());
        assert_eq!(of("tolerates_wasted_work"), [HERD, LOST_EARLY]);
        assert_eq!(of("tolerates_early_revocations"), [REVOKED_EARLY]);
        assert_eq!(of("waives_load_checks"), [AVAILABLE, COVERAGE]);
        assert_eq!(
            of("waives_client_checks"),
            [DEADLOCK, DOUBLE_HOLDER_CLIENT, RETURNS_IN_TIME]
        );
        assert_eq!(
            waived(json!({"rules": {"waivers": ["lost-state"]}})),
            [DOUBLE_HOLDER_SERVICE, FENCE_MONOTONIC, LINEARIZABLE]
        );
    }

    #[test]
    fn the_claims_of_a_self_renewing_client_always_count() {
        let run =
            json!({"system": {"self_renewing": true}, "rules": {"waives_client_checks": true}});

        assert_eq!(waived(run), [DEADLOCK, RETURNS_IN_TIME]);
    }

    #[test]
    fn a_store_needs_single_grants_only_from_a_lease() {
        for lease in [false, true] {
            let rules = json!({"requires_only_fencing": true});
            let waived = waived(json!({"system": {"lease": lease}, "rules": rules}));

            assert_eq!(waived.contains(&DOUBLE_HOLDER_SERVICE), !lease);
            assert!(waived.contains(&DOUBLE_HOLDER_CLIENT));
            assert!(!waived.contains(&LOST_UPDATE) && !waived.contains(&FENCE_MONOTONIC));
        }
    }
}
