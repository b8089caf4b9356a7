//! The list of all checks, and their names.

use super::check::Entry;
use super::liveness::freed_in_time;
use super::safety::double_holder;

/// Every name that `expect` may use: the checks, and the classes of those that have some.
pub fn result_names() -> impl Iterator<Item = &'static str> {
    let classes = double_holder::CLASSES
        .iter()
        .chain(freed_in_time::CLASSES)
        .copied();
    CHECKS.iter().map(|c| c.name).chain(classes)
}

/// The pages that describe the checks.
const PAGES: [&str; 2] = [
    include_str!("../../safety.md"),
    include_str!("../../liveness.md"),
];

/// The manual's section on this check, as Markdown.
pub fn meaning(name: &str) -> Option<&'static str> {
    let heading = format!("\n### `{name}`\n");
    let (_, rest) = PAGES.into_iter().find_map(|p| p.split_once(&heading))?;
    rest.split("\n#").next().map(str::trim)
}

/// Registers the checks. Each line gives the constant for a check's name, and its module.
macro_rules! checks {
    ($($name:ident => $($module:ident)::+,)*) => {
        /// Every check.
        pub const CHECKS: &[Entry] = &[$(super::$($module)::+::ENTRY),*];
        $(pub const $name: &str = super::$($module)::+::ENTRY.name;)*
    };
}

checks! {
    DOUBLE_HOLDER => safety::double_holder,
    REVOKED_EARLY => safety::revoked_early,
    LEASE_OVERRUN => safety::lease_overrun,
    STALE_FENCE_ACCEPTED => safety::stale_fence,
    FENCE_MONOTONIC => safety::fence_monotonic,
    LOST_UPDATE => safety::lost_update,
    REJECTED_WRITE => safety::rejected_write,
    HOLDER_REJECTED => safety::holder_rejected,
    UNHELD_WRITE => safety::unheld_write,
    OWNER_ONLY => safety::owner_only,
    LINEARIZABLE => safety::linearizable,
    FREED_IN_TIME => liveness::freed_in_time,
    RETURNS_IN_TIME => liveness::returns_in_time,
    USABLE => liveness::usable,
    FAIR => liveness::fair,
    HERD => liveness::herd,
    REENTRANT => safety::reentrant,
    DEADLOCK => liveness::deadlock,
    AVAILABLE => available,
    LOST_EARLY => liveness::lost_early,
    SERVERS_RUN_ON => liveness::servers,
    COVERAGE => coverage,
}

pub const DOUBLE_HOLDER_SERVICE: &str = double_holder::SERVICE;
pub const DOUBLE_HOLDER_CLIENT: &str = double_holder::CLIENT;
pub const DOUBLE_HOLDER_LIMIT: &str = double_holder::LIMIT;
pub const FREED_IN_TIME_ORPHAN: &str = freed_in_time::ORPHAN;
pub const FREED_IN_TIME_LEAK: &str = freed_in_time::LEAK;
pub const FREED_IN_TIME_WAKEUP: &str = freed_in_time::WAKEUP;

/// The checks that are about the store, and not about the lock.
pub const OF_THE_STORE: [&str; 4] = [
    REJECTED_WRITE,
    HOLDER_REJECTED,
    STALE_FENCE_ACCEPTED,
    LOST_UPDATE,
];

/// Whether the check finds only what no lease can prevent: a holder that acts too late because a
/// fault hid the end of its lease.
pub fn is_limit_of_leases(check: &str) -> bool {
    [DOUBLE_HOLDER_LIMIT, LEASE_OVERRUN].contains(&check)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_check_is_explained() {
        for check in CHECKS {
            let said = meaning(check.name).unwrap_or_default();
            assert!(
                !said.is_empty(),
                "checker/safety.md or liveness.md needs: ### `{}`",
                check.name
            );
        }
    }
}
