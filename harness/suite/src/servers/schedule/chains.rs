//! Turns the attempt at a [chain](crate::servers::cases::chain) into results for its links.
//!
//! If a chain passes, each of its links passes. Otherwise the link in which it went wrong is
//! repeated on a new cluster, and the other links form a new chain. If the failure does not recur
//! in that link, it needs the earlier links too, and the chain is the finding.

use fencepost_reports::suite::{CaseResult, CaseStatus, Evidence};

use super::attempt::{self, Context, Order, Purpose};
use crate::engine::ledger::Attempt;
use crate::servers::cases::ServerList;

/// A chain whose attempt has shown a violation, or has ended undecided.
pub(super) struct FailedChain {
    pub order: Order,
    pub attempt: Attempt,
    /// The link that is repeated alone.
    pub suspect: ServerList,
}

/// One attempt for each link of a chain that has passed. They all refer to the chain's folder.
pub(super) fn passed_links(cx: &Context, order: &Order, chain: &Attempt) -> Vec<(Order, Attempt)> {
    let evidence = evidence_of(cx, chain);
    let link = |list: ServerList| {
        let mut outcome = attempt::planned(cx, &list, order.seed);
        outcome.status = CaseStatus::Passed;
        outcome.folder.clone_from(&chain.outcome.folder);
        outcome.evidence = Some(evidence.tally_of(&outcome.id));

        let notes = chain.outcome.notes.iter();
        let own = notes.filter(|note| !evidence.is_note_of_other_link(&outcome.id, note));
        outcome.notes = own.cloned().collect();
        (
            Order::new(list, order.seed, Purpose::Fixed),
            Attempt::of(outcome),
        )
    };
    order.list.links().into_iter().map(link).collect()
}

/// The link in which a chain first went wrong.
pub(super) fn suspect(cx: &Context, order: &Order, chain: &Attempt) -> ServerList {
    let failures = chain.violations.iter().flat_map(|v| &v.result.failure);
    // Without a violation, the chain has stopped in the last link that began.
    let time = failures.map(|failure| failure.time).min();
    let position = evidence_of(cx, chain).link_at(time.unwrap_or(i64::MAX));

    let link = order.list.links().into_iter().nth(position);
    link.unwrap_or_default()
}

pub(super) fn evidence_of(cx: &Context, chain: &Attempt) -> Evidence {
    let dir = chain.outcome.dir(&cx.dir);
    dir.and_then(|dir| Evidence::read(&dir).ok())
        .unwrap_or_default()
}

/// The orders for the links of a failed chain other than `suspect`. They are chained only once
/// more, because a service that fails in most lists would otherwise run each of them twice.
pub(super) fn other_links(order: &Order, suspect: &ServerList) -> Vec<Order> {
    let mut links = order.list.links();
    links.retain(|link| link != suspect);

    if links.len() > 1 && !order.is_remainder {
        let mut remainder = Order::new(ServerList::chain(&links), order.seed, Purpose::Chain);
        remainder.is_remainder = true;
        return vec![remainder];
    }
    let alone = |link| Order::new(link, order.seed, Purpose::Fixed);
    links.into_iter().map(alone).collect()
}

/// The failure of a chain as its suspect link would show it, for the progress output.
pub(super) fn as_failure_of(link: &ServerList, chain: &CaseResult) -> CaseResult {
    let mut kinds = Vec::new();
    for kind in link.0.iter().filter_map(|step| step.reported_as()) {
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }

    let mut result = chain.clone();
    result.id = link.to_string();
    if let Some(failure) = &mut result.failure {
        kinds.retain(|kind| failure.case_faults().contains(kind));
        if !kinds.is_empty() {
            failure.fault = Some(kinds.into());
        }
    }
    result
}
