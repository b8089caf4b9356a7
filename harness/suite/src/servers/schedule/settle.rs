//! Decides what a failed [chain](crate::servers::cases::chain) shows, once the link in which it
//! failed has been repeated alone. Either that link is the finding, or the chain is.

use fencepost_reports::suite::{CaseResult, Evidence};

use super::attempt::{self, Context, Order, Purpose};
use super::chains::{FailedChain, evidence_of};
use super::pool::Pool;
use crate::engine::ledger::Attempt;
use crate::servers::cases::ServerList;

/// Decides whether each failed chain must run again, once its suspect link has been repeated.
pub(super) async fn settle(pool: &mut Pool) {
    for FailedChain {
        order,
        attempt,
        suspect,
    } in std::mem::take(&mut pool.kept.failed_chains)
    {
        let repeated = pool.kept.ledger.result(&suspect.to_string(), None);
        if repeated.is_some_and(|repeated| accounts_for(pool, &repeated, &attempt)) {
            pool.kept.ledger.append(attempt);
            continue;
        }

        // The ledger decides whether the chain must run again, as it does for any other case.
        let order = played_part(&pool.cx, &order, attempt);
        let stop = pool.cx.site.stop.clone();
        pool.run(std::iter::once(order), |_| false, stop).await;
    }
}

/// The order for those links of a chain that began, with the chain's attempt as its first. A chain
/// stops at a violation, and its finding must not name links that never ran.
fn played_part(cx: &Context, chain: &Order, mut attempt: Attempt) -> Order {
    let list = begun_links(&chain.list, &evidence_of(cx, &attempt));
    let mut order = Order::new(list, chain.seed, Purpose::Fixed);

    let planned = attempt::planned(cx, &order.list, order.seed);
    let failures = attempt.violations.iter_mut().map(|found| &mut found.result);
    for result in failures.chain([&mut attempt.outcome]) {
        result.id.clone_from(&planned.id);
        result.description.clone_from(&planned.description);
        result.repeat.clone_from(&planned.repeat);
        result.is_searched = planned.is_searched;
    }

    attempt.can_retry = true;
    order.earlier = Some(attempt);
    order
}

fn begun_links(chain: &ServerList, evidence: &Evidence) -> ServerList {
    let mut links = chain.links();
    links.truncate(evidence.link_at(i64::MAX) + 1);
    ServerList::chain(&links)
}

/// Whether the result of the repeated link makes the result of its chain redundant. Any new failure
/// does, because a damaged replica can show another symptom each time. An accepted failure does
/// only if the chain's violations are all accepted too, so that it hides nothing new.
fn accounts_for(pool: &Pool, repeated: &CaseResult, chain: &Attempt) -> bool {
    let is_accepted = !chain.violations.is_empty()
        && (chain.violations.iter()).all(|found| pool.kept.ledger.is_accepted(&found.result));
    repeated.is_new_failure() || (is_accepted && repeated.failure.is_some())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    #[test]
    fn a_chain_is_cut_after_the_link_in_which_it_stopped() {
        let chain = "restart.all+audit+failover+audit+restart.leader";
        let link =
            |case, start: usize| json!({"case": case, "steps": {"start": start, "end": start + 1}});
        let evidence = json!({
            "steps": [{"action": "", "began": 1}, {"action": "", "began": 2}, {"action": ""}],
            "links": [link("restart.all", 0), link("failover", 1), link("restart.leader", 2)],
        });
        let evidence = serde_json::from_value(evidence).unwrap();

        let begun = begun_links(&chain.parse().unwrap(), &evidence);

        assert_eq!(begun.to_string(), "restart.all+audit+failover");
    }
}
