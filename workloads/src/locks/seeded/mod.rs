//! Lock clients with one deliberate (*seeded*) bug each, which prove that the checks detect those
//! bugs. The system parameter `bug` selects one, as in `bug = "unchecked-delete"`.
//!
//! Each bug has one line in [`MISTAKES`]. It also has its own file, unless it is only a small
//! switch in a client or in the worker. Each bug has a correct version, which no check may flag.
//! That is usually the ordinary client. If the bug needs a different locking technique, the
//! parameter `twin = true` selects a correct version in the same file.
//!
//! Some bugs take the parameter `gap_ms`, which can make them occur more often. It usually adds a
//! pause between two steps that should be atomic, such as the GET and the SET of `get-then-set`.

mod clients_clocks;
mod clock_as_owner;
mod count_then_add;
mod counted_twice;
mod endless_renewal;
mod error_as_grant;
mod get_then_set;
mod lasting_backup;
mod lease_outlives_lock;
mod leased_set;
mod missed_wake_up;
mod pooled_session;
mod random_fence;
mod reaped_alive;
mod release_in_steps;
mod reviving_renewal;
mod separate_expire;
mod shared_owner;
mod unchecked_delete;
mod wrapped_tickets;

use super::client::{ConfError, Mistake, param};
use crate::protocol::Params;

/// All seeded bugs. `system.params.bug` selects one.
pub const MISTAKES: &[Mistake] = &[
    separate_expire::MISTAKE,
    unchecked_delete::MISTAKE,
    release_in_steps::MISTAKE,
    clock_as_owner::MISTAKE,
    shared_owner::MISTAKE,
    get_then_set::MISTAKE,
    reviving_renewal::MISTAKE,
    endless_renewal::MISTAKE,
    counted_twice::MISTAKE,
    missed_wake_up::MISTAKE,
    error_as_grant::MISTAKE,
    reaped_alive::MISTAKE,
    clients_clocks::MISTAKE,
    lease_outlives_lock::MISTAKE,
    count_then_add::MISTAKE,
    wrapped_tickets::MISTAKE,
    lasting_backup::MISTAKE,
    random_fence::MISTAKE,
    pooled_session::MISTAKE,
    of_a_client(
        "redlock",
        "elapsed-ignored",
        &["A19"],
        "the acquire's duration is not subtracted from the lease",
    ),
    of_a_client(
        "etcd",
        "no-second-look",
        &["A29"],
        "a waiter checks neither its lease while it waits nor its key after the grant",
    ),
    of_a_client(
        "etcd",
        "repeated-unlock",
        &["A30"],
        "the release deletes by name, and is repeated if its response is lost",
    ),
    of_a_client(
        "zookeeper",
        "no-guid",
        &["A37"],
        "nodes have no GUID, so a lost response makes the client create a second one",
    ),
    of_a_client(
        "zookeeper",
        "any-sessions-node",
        &["A38"],
        "the client recognizes its node by name, even if an older session created it",
    ),
    of_a_client(
        "zookeeper",
        "herd",
        &[],
        "every waiter watches the whole queue, so each handoff wakes them all",
    ),
    of_a_holder(
        "dead-watchdog",
        &["A10", "A34"],
        "the watchdog dies silently after its first renewal",
    ),
    of_a_holder(
        "early-release",
        &["A25"],
        "a write is acknowledged at once, but performed after the release",
    ),
    of_a_holder(
        "hung-renewal",
        &["A26"],
        "a renewal hangs forever, and the client has no deadline of its own",
    ),
    of_a_holder(
        "told-losses",
        &["A27"],
        "the client notices a lost lock only if the service reports it",
    ),
    of_a_holder(
        "gives-up",
        &[],
        "the client abandons its lease if one renewal's response is lost",
    ),
];

/// Declares a bug that is a small switch in the ordinary client.
const fn of_a_client(
    client: &'static str,
    name: &'static str,
    ids: &'static [&'static str],
    about: &'static str,
) -> Mistake {
    Mistake {
        of: Some(client),
        ..of_a_holder(name, ids, about)
    }
}

/// Declares a bug in how the worker treats its leases (`worker::Behaviour`). It applies to every
/// client.
const fn of_a_holder(
    name: &'static str,
    ids: &'static [&'static str],
    about: &'static str,
) -> Mistake {
    Mistake {
        name,
        ids,
        of: None,
        about,
        params: &[],
        client: None,
    }
}

/// The seeded bugs that this client supports.
fn of(client: &str) -> impl Iterator<Item = &'static Mistake> {
    let fits = move |m: &&Mistake| m.of.is_none_or(|of| of == client);
    MISTAKES.iter().filter(fits)
}

/// The parameters of the seeded bugs that this client supports.
pub fn params_of(client: &str) -> impl Iterator<Item = &'static &'static str> {
    of(client).flat_map(|m| m.params)
}

/// Returns the seeded bug that the parameter `bug` selects, by name or id.
///
/// # Errors
/// Fails if this client does not support the bug. The message lists those that it does.
pub fn asked(client: &str, params: &Params) -> Result<Option<&'static Mistake>, ConfError> {
    let Some(word) = param(params, "bug", None::<String>)? else {
        return Ok(None);
    };
    let called = |m: &&Mistake| m.name == word || m.ids.contains(&&*word);
    if let Some(mistake) = of(client).find(called) {
        return Ok(Some(mistake));
    }
    let known: Vec<String> = of(client).map(Mistake::to_string).collect();
    let known = known.join(", ");
    Err(ConfError(format!(
        "no bug \"{word}\" of {client}; known: {known}"
    )))
}

#[cfg(test)]
mod check_tests;
#[cfg(test)]
mod redis_check_tests;
#[cfg(test)]
mod tests;
