//! The checks by name.

use super::check::Entry;
use super::double_holder;

/// Every name that `expect` may use: the checks, and the classes of those that have some.
pub fn result_names() -> impl Iterator<Item = &'static str> {
    let classes = double_holder::CLASSES.iter().copied();
    CHECKS.iter().map(|c| c.name).chain(classes)
}

/// What docs/reference/checks.md says of this check, as Markdown.
pub fn meaning(name: &str) -> Option<&'static str> {
    let doc = include_str!("../../../docs/reference/checks.md");
    let (_, rest) = doc.split_once(&format!("\n### `{name}`\n"))?;
    rest.split("\n#").next().map(str::trim)
}

/// The line of one check: how other code names it, and its file.
macro_rules! checks {
    ($($name:ident => $module:ident,)*) => {
        /// Every check.
        pub const CHECKS: &[Entry] = &[$(super::$module::ENTRY),*];
        $(pub const $name: &str = super::$module::ENTRY.name;)*
    };
}

checks! {
    DOUBLE_HOLDER => double_holder,
    LEASE_OVERRUN => lease_overrun,
    STALE_FENCE_ACCEPTED => stale_fence,
    FENCE_MONOTONIC => fence_monotonic,
    LOST_UPDATE => lost_update,
    UNHELD_WRITE => unheld_write,
    OWNER_ONLY => owner_only,
    LINEARIZABLE => linearizable,
    FREED_IN_TIME => freed_in_time,
    FAIR => fair,
    HERD => herd,
    REENTRANT => reentrant,
    DEADLOCK => deadlock,
    AVAILABLE => available,
    LOST_EARLY => lost_early,
    SERVERS_RUN_ON => servers,
    COVERAGE => coverage,
}

pub const DOUBLE_HOLDER_SERVICE: &str = double_holder::SERVICE;
pub const DOUBLE_HOLDER_CLIENT: &str = double_holder::CLIENT;
pub const DOUBLE_HOLDER_LIMIT: &str = double_holder::LIMIT;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_check_is_explained() {
        for check in CHECKS {
            let said = meaning(check.name).unwrap_or_default();
            assert!(
                !said.is_empty(),
                "docs/reference/checks.md lacks: ### `{}`",
                check.name
            );
        }
    }
}
