//! Describes a lock that was granted to a second client while the first provably held it.

use fencepost_checker::fold::Naming;
use fencepost_checker::verdict::{Details, Role};

use super::phrases::name_pair;
use crate::words::{quoted, seconds};

/// Both grants, the operation that caused the second, and whether their tokens can protect a store.
/// `None` if the finding does not list exactly two grants.
pub(super) fn account(naming: Naming, details: &Details) -> Option<String> {
    let [first, second] = details.grants.as_slice() else {
        return None;
    };
    let (holder, rival) = name_pair(naming, first.who, second.who);
    let held = format!(
        "lock {}, which {holder} had acquired at {} and still held",
        quoted(&second.lock),
        seconds(first.granted.time)
    );
    let renewal = details
        .operation
        .filter(|op| op.role == Role::StaleRenewal && op.who == second.who);
    if let Some(at) = renewal
        .and_then(|op| op.completion)
        .filter(|at| Some(*at) == details.at)
    {
        return Some(format!("At {}, {rival} renewed {held}.", seconds(at.time)));
    }
    let operation = details.operation.as_ref().and_then(|op| {
        let (who, _) = name_pair(naming, op.who, first.who);
        let (sent, at) = (
            seconds(op.invoke.time),
            seconds(op.completion.unwrap_or(op.invoke).time),
        );
        Some(match op.role {
            Role::StaleRelease => {
                format!(" At {sent}, {who} had sent a release, which completed at {at}, when it no longer held the lock.")
            }
            Role::StaleRenewal => {
                format!(" At {at}, {who} had renewed the lock although it no longer held it.")
            }
            Role::IgnoredRenewal => {
                format!(" At {at}, a renewal by {holder} had been reported as successful.")
            }
            _ => return None,
        })
    });
    let tokens = match (first.fence, second.fence) {
        (Some(x), Some(y)) if x == y => {
            format!(" Both received fencing token {x}, so a store cannot tell them apart.")
        }
        (Some(x), Some(y)) if x > y => format!(
            " The newer grant has the lower fencing token ({y} < {x}), so a store that checks tokens rejects the newer holder."
        ),
        _ => String::new(),
    };
    Some(format!(
        "At {}, {rival} acquired {held}.{}{tokens}",
        seconds(second.granted.time),
        operation.unwrap_or_default(),
    ))
}
