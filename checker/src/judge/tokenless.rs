//! Detects that a user's lock returns no fencing tokens, and warns of that. A store cannot reject
//! the late write of such a lock, so a fault may excuse a lost update.
//!
//! For example, most Redis lock libraries have no token, although Fencepost's built-in Redis client
//! has one.

use std::collections::BTreeMap;

use fencepost_history::RunFile;

use crate::checks::{LOST_UPDATE, STALE_FENCE_ACCEPTED, unknown};
use crate::fold::{Fold, Seen, token_is_optional};
use crate::verdict::{CheckResult, Expected, MissingToken};

const NO_TOKEN: &str = "the lock returns no fencing token";

/// Whether the grants so far had tokens.
#[derive(Default)]
pub(super) struct Tokens {
    granted: bool,
    any_token: bool,
}

impl Tokens {
    pub(super) fn event(&mut self, seen: &Seen, fold: &Fold) {
        if !self.any_token
            && let Some(grant) = seen.granted.and_then(|id| fold.grant(id))
        {
            self.granted = true;
            self.any_token = grant.fence.is_some();
        }
    }

    fn absent(&self, run: &RunFile) -> bool {
        run.foreign_worker && !run.fence_declared && self.granted && !self.any_token
    }

    /// Makes it a gap if the scenario is meant to show that the store rejects old tokens, and the
    /// lock has turned out to have none. A lock that declares this is refused before the run.
    pub(super) fn require(&self, run: &RunFile, checks: &mut BTreeMap<String, CheckResult>) {
        let needs_tokens = run.expect.get(STALE_FENCE_ACCEPTED) == Some(&Expected::Holds);
        if needs_tokens
            && self.absent(run)
            && let Some(check) = checks.get_mut(STALE_FENCE_ACCEPTED)
        {
            *check = unknown(format!("{NO_TOKEN}, which this scenario needs"));
        }
    }

    /// What the user must know about this run, if the lock has no token.
    pub(super) fn missing(&self, run: &RunFile) -> Option<MissingToken> {
        if !self.absent(run) {
            return None;
        }

        let waives_lost_update = token_is_optional(run) && run.faults_planned > 0;
        let warning = if waives_lost_update {
            format!(
                "{NO_TOKEN}, so the store cannot reject a late write; the token checks do not apply and {LOST_UPDATE} is waived during a fault"
            )
        } else if run.system.fence {
            format!("{NO_TOKEN}, so the token checks do not apply")
        } else {
            return None;
        };
        Some(MissingToken {
            waives_lost_update,
            warning,
        })
    }
}
