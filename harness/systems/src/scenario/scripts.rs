//! Validates and summarises the scripts of a scenario's `[[situations]]`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fencepost_nemesis::schedule::Plan;
use fencepost_nemesis::{ProcId, Target};

use super::Mode;
use super::situation::{Client, Feature, Situation, Step, WATCHED_WORKER};
use super::times::in_order;
use super::types::{Scenario, longest};

/// The most clients that situations may use in one worker.
const MAX_CLIENTS: u32 = 64;
/// The most leases for which a `renew-at` step may wait.
const MAX_AGE: f64 = 10.0;

impl Scenario {
    fn steps(&self) -> impl Iterator<Item = &Step> {
        self.situations.iter().flat_map(|each| &each.steps)
    }

    /// A plan for each fault that a situation injects.
    pub fn situation_plans(&self) -> Vec<Plan> {
        self.steps().filter_map(Step::plan).collect()
    }

    /// The plans of the situations' faults, followed by those of `faults`.
    pub fn all_plans(&self) -> Vec<Plan> {
        [self.situation_plans(), self.faults.clone()].concat()
    }

    /// A rough estimate of how long the situations take: the waits of the longest one in each
    /// round, and half a lease for the other steps. It leaves out those that only some locks can
    /// run.
    pub fn situation_time(&self) -> Duration {
        let ttl = self.ttl();
        let mut rounds: BTreeMap<u32, Duration> = BTreeMap::new();
        for situation in self.situations.iter().filter(|own| own.needs.is_none()) {
            let waits = situation.steps.iter().filter_map(|step| match step {
                Step::Wait { time } => Some(longest(time, ttl)),
                _ => None,
            });
            let round = rounds.entry(situation.round).or_default();
            *round = (*round).max(waits.sum::<Duration>() + ttl / 2);
        }
        rounds.values().sum()
    }

    /// The clients that the situations use.
    pub fn situation_clients(&self) -> BTreeSet<Client> {
        self.steps().filter_map(Step::client).collect()
    }

    /// The locks that the situations acquire in order to hold them or to write under them.
    pub fn situation_locks(&self) -> BTreeSet<&str> {
        let locks = self.steps().filter_map(|step| match step {
            Step::Acquire { lock, .. } => Some(lock.as_str()),
            _ => None,
        });
        locks.collect()
    }

    /// The locks of the situations that need one of these features.
    pub fn locks_for(&self, features: &[Feature]) -> BTreeSet<String> {
        let mut situations = Vec::from_iter(&self.situations);
        situations.retain(|own| own.needs.is_some_and(|needed| features.contains(&needed)));
        let locks = situations.into_iter().flat_map(Situation::locks);
        locks.cloned().collect()
    }

    /// The longest time for which an acquire of a situation may wait.
    pub fn longest_situation_wait(&self) -> Duration {
        let waits = self.steps().filter_map(|step| match step {
            Step::StartWait { time, .. } => Some(longest(time, self.ttl())),
            _ => None,
        });
        waits.max().unwrap_or_default()
    }
}

/// Checks what the types of the situations do not enforce.
pub(super) fn validate(scenario: &Scenario) -> Result<(), String> {
    let is_scripted = !scenario.situations.is_empty() || scenario.audited;
    if is_scripted && scenario.mode != Mode::Exclusive {
        return Err("`situations` and `audited` need an exclusive lock; remove `mode`".into());
    }

    let mut users: BTreeMap<(u32, Client), usize> = BTreeMap::new();
    let mut rounds_with_interruption = BTreeSet::new();
    for (index, situation) in scenario.situations.iter().enumerate() {
        if situation.name.is_empty() || situation.name.contains(char::is_control) {
            return Err(format!("`situations[{index}]` needs a `name` of one line"));
        }
        if situation.steps.is_empty() {
            return Err(format!("`situations[{index}]` needs `steps`"));
        }

        for (position, step) in situation.steps.iter().enumerate() {
            let place = format!("situations[{index}].steps[{position}]");
            validate_step(step, &situation.steps[..position], scenario.workers)
                .map_err(|what| format!("`{place}` {what}"))?;
            let lacking = match step {
                Step::Acquire { shared: true, .. } => Some((Feature::Shared, "shared")),
                Step::Reenter { .. } => Some((Feature::Reentrant, "reentrant")),
                _ => None,
            };
            if let Some((_, name)) = lacking.filter(|(used, _)| situation.needs != Some(*used)) {
                return Err(format!(
                    "`{place}` works only with a {name} lock; add `needs = \"{name}\"` to its situation"
                ));
            }

            if let Step::InterruptWrite { client } = step {
                let is_first = rounds_with_interruption.insert(situation.round);
                validate_interruption(*client, situation, is_first)
                    .map_err(|what| format!("`{place}` {what}"))?;
            }

            let Some(client) = step.client() else {
                continue;
            };
            let user = *users.entry((situation.round, client)).or_insert(index);
            if user != index {
                return Err(format!(
                    "`{place}` uses client {client}, as `situations[{user}]` does in the same round; \
                     change the client or the round"
                ));
            }
        }
    }
    Ok(())
}

/// A run can follow only one write at a time, and only through the relay of one worker.
fn validate_interruption(
    client: Client,
    situation: &Situation,
    is_first_of_round: bool,
) -> Result<(), String> {
    if situation.needs != Some(Feature::OwnStore) {
        return Err(
            "works only with a worker's own store; add `needs = \"own-store\"` to its situation"
                .into(),
        );
    }
    if client.worker as usize != WATCHED_WORKER {
        return Err(format!(
            "uses client {client}; only a write of worker {WATCHED_WORKER} can be interrupted"
        ));
    }
    if !is_first_of_round {
        return Err("interrupts a second write in its round; use another round".into());
    }
    Ok(())
}

fn validate_step(step: &Step, earlier: &[Step], workers: u32) -> Result<(), String> {
    for time in step.times() {
        in_order(time).map_err(|why| format!("has the time \"{time}\", which {why}"))?;
    }

    if let Some(client) = step.client() {
        if client.worker >= workers || client.number >= MAX_CLIENTS {
            return Err(format!(
                "uses client {client}; the worker must be below {workers}, and the number below {MAX_CLIENTS}"
            ));
        }
        let own = || {
            earlier
                .iter()
                .filter(|other| other.client() == Some(client))
        };
        if own().any(|other| matches!(other, Step::Contend { .. })) {
            return Err(format!(
                "uses client {client}, which is a rival by then; use another client"
            ));
        }
        if own().any(|other| matches!(other, Step::KeepRenewing { .. })) {
            return Err(format!(
                "uses client {client}, which keeps renewing by then; use another client"
            ));
        }
        let is_unattended = |other: &Step| {
            matches!(
                other,
                Step::Acquire {
                    unattended: true,
                    ..
                }
            )
        };
        let times_renewals = matches!(step, Step::RenewAt { .. } | Step::KeepRenewing { .. });
        if times_renewals && !own().any(is_unattended) {
            return Err(format!(
                "needs a grant that its worker does not renew; let client {client} `acquire` one with `unattended = true`"
            ));
        }
        let needs_grant = !matches!(
            step,
            Step::Acquire { .. } | Step::Try { .. } | Step::Contend { .. } | Step::StartWait { .. }
        );
        let may_grant =
            |other: &Step| matches!(other, Step::Acquire { .. } | Step::StartWait { .. });
        if needs_grant && !own().any(may_grant) {
            return Err(format!(
                "needs a grant; let client {client} `acquire` a lock first"
            ));
        }
    }

    let is_contended = |lock: &String| {
        let mut earlier = earlier.iter();
        earlier.any(|other| matches!(other, Step::Contend { locks, .. } if locks.contains(lock)))
    };
    let is_missing_worker = |target: &Target| match target {
        Target::Proc(ProcId::Worker(number)) => *number >= workers,
        _ => false,
    };
    let is_injected = |name: &String| {
        let mut earlier = earlier.iter();
        earlier.any(|other| matches!(other, Step::Inject { fault, .. } if fault == name))
    };
    let no_rival =
        || Err("waits for a rival, so let a client `contend` for its locks first".into());
    match step {
        Step::Contend { locks, .. } if locks.is_empty() => Err("needs `locks`".into()),
        Step::RenewAt { age, .. } if !(0.0..=MAX_AGE).contains(age) => Err(format!(
            "has the age {age}; write a share of the lease from 0 to {MAX_AGE}, such as 0.99"
        )),
        Step::AwaitGrant { lock } if !is_contended(lock) => no_rival(),
        Step::AwaitTries { locks } if !locks.iter().all(is_contended) => no_rival(),
        Step::Heal { fault: Some(fault) } if !is_injected(fault) => Err(format!(
            "heals the fault {fault:?}, which no earlier step injects"
        )),
        Step::Inject { target, .. } if target.0.is_empty() => Err("needs a `target`".into()),
        Step::Inject { target, .. } if target.0.iter().any(is_missing_worker) => Err(format!(
            "targets a worker that does not exist; its number must be below {workers}"
        )),
        Step::Inject { fault, params, .. } => {
            let built = fencepost_nemesis::registry::build_fault(fault, params);
            built.map(drop).map_err(|why| format!("is invalid: {why}"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use crate::scenario::parse;

    #[test]
    fn only_one_watched_write_can_be_interrupted() {
        let error = |needs: &str, client: &str, times: usize| {
            let acquire = format!("{{ do = 'acquire', client = '{client}', lock = 'x' }}");
            let interrupt = format!(", {{ do = 'interrupt-write', client = '{client}' }}");
            let steps = acquire + &interrupt.repeat(times);
            let text = format!("[[situations]]\nname = 'a'\n{needs}\nsteps = [{steps}]");
            parse("own.toml", &text).err().map(|e| e.to_string())
        };
        let own_store = "needs = 'own-store'";

        assert_eq!(error(own_store, "0/0", 1), None);
        assert!(error("", "0/0", 1).unwrap().contains("own-store"));
        assert!(error(own_store, "1/0", 1).unwrap().contains("worker 0"));
        assert!(error(own_store, "0/0", 2).unwrap().contains("second write"));
    }

    #[test]
    fn an_invalid_step_is_named() {
        let acquire = "{ do = 'acquire', client = '0/0', lock = 'x' }";
        for (steps, wanted) in [
            (
                "{ do = 'renew', client = '0/0' }",
                "steps[0]` needs a grant",
            ),
            ("{ do = 'read', client = 'A' }", "such as \"1/0\""),
            ("{ do = 'try', client = '9/0', lock = 'x' }", "below 3"),
            ("{ do = 'wait', for = '2s..1s' }", "ends before it starts"),
            ("{ do = 'inject', fault = 'x', target = 'all' }", "invalid"),
            (
                "{ do = 'inject', fault = 'pause', target = 'worker:9' }",
                "does not exist",
            ),
            ("{ do = 'heal', fault = 'pause' }", "no earlier step"),
            ("{ do = 'heal', for = '1s' }", "`for`"),
            ("{ do = 'await-grant', lock = 'x' }", "`contend`"),
            (
                "{ do = 'renew-at', client = '0/0', age = 1 }",
                "`unattended = true`",
            ),
            (
                "{ do = 'acquire', client = '1/0', lock = 'x', unattended = true }, { do = 'renew-at', client = '1/0', age = nan }",
                "a share of the lease",
            ),
            (
                "{ do = 'acquire', client = '1/0', lock = 'x', shared = true }",
                "add `needs = \"shared\"`",
            ),
            (acquire, "in the same round"),
        ] {
            let text = format!(
                "situations = [{{ name = 'a', steps = [{acquire}] }}, {{ name = 'b', steps = [{steps}] }}]"
            );
            let error = parse("own.toml", &text).unwrap_err().to_string();
            assert!(error.contains(wanted), "{error}");
        }
    }
}
