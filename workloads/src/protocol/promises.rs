//! The guarantees that a lock declares, in a system file, a scenario or a worker's response to
//! `init`.

use std::time::Duration;

use fencepost_history::run::Facts;
use fencepost_history::units::optional_duration;
use humantime_serde::serialize;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Every field is optional. An omitted one keeps the value of the facts that these override.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Promises {
    /// A grant expires after a time unless it is renewed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lease: Option<bool>,
    /// Each grant of a lock has a higher fencing token than the previous one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fence: Option<bool>,
    /// Waiters are granted the lock in the order of their requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fifo: Option<bool>,
    /// The service supports shared (read) locks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared: Option<bool>,
    /// The service supports semaphores, which allow as many holders as they have permits.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub semaphore: Option<bool>,
    /// A holder may acquire its lock again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reentrant: Option<bool>,
    /// How early the service may end a lease because of its clock's resolution.
    #[serde(deserialize_with = "optional_duration", serialize_with = "serialize")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub granularity: Option<Duration>,
    /// The shortest lease that the service grants.
    #[serde(deserialize_with = "optional_duration", serialize_with = "serialize")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub min_ttl: Option<Duration>,
    /// How long a lock stays unavailable after the lease of a failed holder has expired.
    #[serde(deserialize_with = "optional_duration", serialize_with = "serialize")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub lock_delay: Option<Duration>,
    /// A hold ends with the connection that took it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends_with_connection: Option<bool>,
    /// The server ends a session that is idle for this long.
    #[serde(deserialize_with = "optional_duration", serialize_with = "serialize")]
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub idle_limit: Option<Duration>,
    /// Acknowledged operations survive a server crash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub durable: Option<bool>,
    /// A failover may promote a server that lacks acknowledged operations.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub asynchronous: Option<bool>,
    /// The servers have no leader.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaderless: Option<bool>,
    /// The library renews its lease by itself, and the worker reports only what it believes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub self_renewing: Option<bool>,
    /// The worker understands the line `{"cancel": ID}`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cancellable: Option<bool>,
    /// A session ends by design if its server fails a health check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health_checks: Option<bool>,
    /// The multiple of its TTL for which a session may last without a renewal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expiry_factor: Option<u32>,
    /// The tokens of all locks come from one counter.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub one_counter: Option<bool>,
    /// The lock is safe only while its clients' wall clocks agree.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synchronised_clocks: Option<bool>,
    /// An acquire can wait for a busy lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub waits: Option<bool>,
    /// The worker keeps its lock objects if the parameter `keep_objects` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reusable: Option<bool>,
    /// The name and version of the library under test.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub library: Option<String>,
}

/// A place in which promises are declared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promiser {
    SystemFile,
    Worker,
    Scenario,
}

/// A promise that is declared where it would have no effect.
#[derive(Debug, thiserror::Error)]
#[error("only {place} can promise `{promise}`; declare it there")]
pub struct Misplaced {
    pub promise: &'static str,
    place: &'static str,
}

impl Promises {
    /// Checks that `promiser` may declare each of these promises.
    ///
    /// # Errors
    /// The first promise that belongs elsewhere.
    pub fn check(&self, promiser: Promiser) -> Result<(), Misplaced> {
        const FILE: (Promiser, &str) = (Promiser::SystemFile, "a system file");
        const WORKER: (Promiser, &str) = (Promiser::Worker, "a worker");

        for (promise, is_declared, (owner, place)) in [
            ("health_checks", self.health_checks.is_some(), FILE),
            ("expiry_factor", self.expiry_factor.is_some(), FILE),
            ("one_counter", self.one_counter.is_some(), FILE),
            (
                "synchronised_clocks",
                self.synchronised_clocks.is_some(),
                WORKER,
            ),
            ("waits", self.waits.is_some(), WORKER),
            ("reusable", self.reusable.is_some(), WORKER),
            ("library", self.library.is_some(), WORKER),
        ] {
            if is_declared && owner != promiser {
                return Err(Misplaced { promise, place });
            }
        }
        Ok(())
    }

    /// Returns true if no guarantee is declared.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns `facts` with the declared guarantees applied on top.
    #[must_use]
    pub fn over(&self, facts: Facts) -> Facts {
        let ms = |said: Option<Duration>, known: u64| {
            said.map_or(known, |d| u64::try_from(d.as_millis()).unwrap_or(u64::MAX))
        };
        Facts {
            lease: self.lease.unwrap_or(facts.lease),
            fence: self.fence.unwrap_or(facts.fence),
            fifo: self.fifo.unwrap_or(facts.fifo),
            shared: self.shared.unwrap_or(facts.shared),
            semaphore: self.semaphore.unwrap_or(facts.semaphore),
            reentrant: self.reentrant.unwrap_or(facts.reentrant),
            granularity_ms: ms(self.granularity, facts.granularity_ms),
            min_ttl_ms: ms(self.min_ttl, facts.min_ttl_ms),
            lock_delay_ms: ms(self.lock_delay, facts.lock_delay_ms),
            ends_with_connection: self
                .ends_with_connection
                .unwrap_or(facts.ends_with_connection),
            idle_limit_ms: self
                .idle_limit
                .map(|d| ms(Some(d), 0))
                .or(facts.idle_limit_ms),
            durable: self.durable.unwrap_or(facts.durable),
            asynchronous: self.asynchronous.unwrap_or(facts.asynchronous),
            self_renewing: self.self_renewing.unwrap_or(facts.self_renewing),
            cancellable: self.cancellable.unwrap_or(facts.cancellable),
            ..facts
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn what_is_not_said_is_as_the_service_has_it() {
        let redis = || Facts {
            fence: true,
            ..Facts::leased("redis")
        };
        assert_eq!(Promises::default().over(redis()), redis());
        let said: Promises =
            serde_json::from_str(r#"{"shared":true,"fence":false,"granularity":"5ms"}"#).unwrap();
        let facts = said.over(redis());
        assert!(facts.shared && facts.lease && !facts.fence && !facts.semaphore);
        assert_eq!(facts.granularity_ms, 5);
        let typo = serde_json::from_str::<Promises>(r#"{"sharde":true}"#);
        assert!(typo.unwrap_err().to_string().contains("sharde"));
    }

    #[test]
    fn a_promise_in_the_wrong_place_is_refused() {
        let promises: Promises = serde_json::from_str(r#"{"waits":false}"#).unwrap();

        assert!(promises.check(Promiser::Worker).is_ok());
        let error = promises.check(Promiser::SystemFile).unwrap_err();
        assert_eq!(
            error.to_string(),
            "only a worker can promise `waits`; declare it there"
        );
    }

    #[test]
    fn only_what_is_said_is_written() {
        let none = serde_json::to_string(&Promises::default()).unwrap();
        assert_eq!(none, "{}");
        let said = Promises {
            min_ttl: Some(Duration::from_secs(2)),
            ..Promises::default()
        };
        let text = serde_json::to_string(&said).unwrap();
        assert_eq!(text, r#"{"min_ttl":"2s"}"#);
        assert_eq!(serde_json::from_str::<Promises>(&text).unwrap(), said);
    }
}
