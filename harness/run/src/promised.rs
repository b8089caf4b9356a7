//! Tracks the guarantees of the lock under test, such as leases or fencing tokens, as the workers
//! declare them during a run. They determine which checks apply and which requests the load sends.
//! It is an error if two workers disagree, or if the scenario needs a guarantee that the lock
//! lacks.

use std::sync::{Arc, OnceLock};

use fencepost_checker::checks::{LOST_UPDATE, STALE_FENCE_ACCEPTED};
use fencepost_checker::verdict::{Excuse, Expected};
use fencepost_history::RunFile;
use fencepost_history::run::{OwnStore, StoreFacts};
use fencepost_systems::scenario::situation::Feature;
use fencepost_systems::scenario::{Mode, Scenario};
use fencepost_systems::system::Facts;
use fencepost_systems::system::promises::merged;
use fencepost_testbed::store_service::NO_OWN_STORE;
use fencepost_workloads::protocol::{DeclaredStore, Promises};
use parking_lot::Mutex;

use super::fits::fits;
use super::store_watch::Watch;

#[derive(Debug)]
pub(crate) struct Promised {
    scenario: Scenario,
    service: Facts,
    is_own_worker: bool,
    /// The promises that apply before any worker has declared its own.
    known: Facts,
    told: OnceLock<Facts>,
    /// What the first worker has declared.
    of_worker: OnceLock<Promises>,
    /// The workers' own store, if they have declared one and the run uses it.
    own_store: OnceLock<OwnStore>,
    /// Follows the requests of a write to that store.
    pub store_watch: Arc<Watch>,
    refused: Mutex<Option<String>>,
}

impl Promised {
    pub(crate) fn new(scenario: &Scenario, service: Facts) -> Self {
        Promised {
            known: merged(&service, &[&scenario.promises]),
            scenario: scenario.clone(),
            service,
            is_own_worker: false,
            told: OnceLock::new(),
            of_worker: OnceLock::new(),
            own_store: OnceLock::new(),
            store_watch: Arc::default(),
            refused: Mutex::default(),
        }
    }

    /// The promises for a user's own worker. If the scenario uses a lock mode, the lock is assumed
    /// to have that mode, unless the worker or the scenario's `[promises]` denies it.
    pub(crate) fn of_own_worker(scenario: &Scenario, mut service: Facts) -> Self {
        let modes = scenario.modes();
        service.shared |= modes.contains(&Mode::Shared);
        service.semaphore |= modes.contains(&Mode::Semaphore);
        Promised {
            is_own_worker: true,
            ..Self::new(scenario, service)
        }
    }

    pub(crate) fn facts(&self) -> &Facts {
        self.told.get().unwrap_or(&self.known)
    }

    /// Whether a situation may use this feature. A user's lock need not have the features of its
    /// service, so its worker or the scenario must declare them.
    pub(crate) fn offers(&self, feature: Feature) -> bool {
        let declared = || {
            let layers = self.of_worker.get().into_iter();
            let layers = Vec::from_iter(layers.chain([&self.scenario.promises]));
            merged(&Facts::default(), &layers)
        };
        let declared = self.is_own_worker.then(declared);

        let facts = declared.as_ref().unwrap_or(self.facts());
        match feature {
            Feature::Shared => facts.shared,
            Feature::Semaphore => facts.semaphore,
            Feature::Reentrant => facts.reentrant,
            Feature::OwnStore => self.has_own_store(),
        }
    }

    /// Records the promises that a worker declares.
    ///
    /// # Errors
    /// If the scenario needs something that the lock lacks, or another worker declared other
    /// promises.
    pub(crate) fn hear(&self, said: &Promises) -> Result<(), String> {
        let facts = merged(&self.service, &[said, &self.scenario.promises]);
        if *self.told.get_or_init(|| facts.clone()) != facts {
            return Err("its `init` response declares different promises from another worker's; all workers must declare the same".into());
        }
        self.of_worker.get_or_init(|| said.clone());
        fits(&self.scenario, &facts).map_err(|e| self.refuse(e.to_string()))
    }

    /// Records the store that a worker declares, if it has one.
    ///
    /// # Errors
    /// If the worker has no lock, or lacks the store whose service the run has started.
    pub(crate) fn hear_store(&self, declared: Option<&DeclaredStore>) -> Result<(), String> {
        let service = self.scenario.store.system.as_ref();
        match declared {
            None if service.is_some() => Err(self.refuse(NO_OWN_STORE.into())),
            Some(store) if store.without_lock => Err(self.refuse(
                "the worker has a store but no lock; add your lock to it, or use `fencepost test`"
                    .into(),
            )),
            Some(store) if self.scenario.why_not_own_store().is_none() => {
                (self.own_store).get_or_init(|| store.recorded(service.map(ToString::to_string)));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn has_own_store(&self) -> bool {
        self.own_store.get().is_some()
    }

    fn refuse(&self, why: String) -> String {
        self.refused.lock().get_or_insert_with(|| why.clone());
        why
    }

    /// Why the scenario does not fit the promises that a worker declared, if it does not.
    pub(crate) fn refusal(&self) -> Option<String> {
        self.refused.lock().clone()
    }

    /// The lease that a cycle requests: `ttl_ms`, or `None` if the lock has no lease.
    pub(crate) fn lease(&self, ttl_ms: u64) -> Option<u64> {
        self.facts().lease.then_some(ttl_ms)
    }

    /// Stores the promises in `run.json`, where the checks read them.
    pub(crate) fn put_into(&self, file: &mut RunFile) {
        file.system = Facts {
            version: std::mem::take(&mut file.system.version),
            ..self.facts().clone()
        };
        file.lease.ttl_ms = self.lease(self.scenario.ttl().as_millis() as u64);

        if let Some(own) = self.own_store.get() {
            // A scenario may weaken Fencepost's store to show the harm, but a user's must prevent
            // it.
            if !self.scenario.store.fenced || !self.scenario.store.raise_on_read {
                file.expect.remove(STALE_FENCE_ACCEPTED);
                file.expect.insert(LOST_UPDATE.into(), Expected::Holds);
            }
            file.store = StoreFacts::of_own(own.clone());
        }

        let declared = |is_so: fn(&Promises) -> bool| self.declarations().any(is_so);
        file.fence_declared = file.system.fence && declared(|own| own.fence == Some(true));
        for (excuse, is_declared) in [
            (Excuse::Crash, declared(|own| own.durable == Some(false))),
            (
                Excuse::Failover,
                declared(|own| own.asynchronous == Some(true)),
            ),
        ] {
            if is_declared && !file.rules.weaknesses.contains(&excuse) {
                file.rules.weaknesses.push(excuse);
            }
        }
    }

    /// The promises that were stated for this lock. The defaults of a system file and the promises
    /// of a built-in system are not among them, so they neither require a token nor waive anything.
    fn declarations(&self) -> impl Iterator<Item = &Promises> {
        let of_system = self.scenario.system.own_promises();
        let all = [
            of_system,
            self.of_worker.get(),
            Some(&self.scenario.promises),
        ];
        all.into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn shared(promises: &str) -> Promised {
        let s = Scenario {
            mode: Mode::Shared,
            promises: toml::from_str(promises).unwrap(),
            ..Scenario::default()
        };
        Promised::new(&s, Facts::leased("redis"))
    }

    #[test]
    fn own_worker_must_declare_a_feature_of_its_service() {
        let scenario = Scenario::default();
        let service = Facts {
            shared: true,
            ..Facts::leased("zookeeper")
        };
        assert!(Promised::new(&scenario, service.clone()).offers(Feature::Shared));

        for (declared, is_offered) in [("", false), ("shared = true", true)] {
            let lock = Promised::of_own_worker(&scenario, service.clone());
            lock.hear(&toml::from_str(declared).unwrap()).unwrap();
            assert_eq!(lock.offers(Feature::Shared), is_offered);
        }
    }

    #[test]
    fn the_worker_speaks_for_its_lock_and_the_scenario_has_the_last_word() {
        let said = |text: &str| serde_json::from_str::<Promises>(text).unwrap();
        let lock = shared("fifo = false");
        assert!(!lock.facts().shared);
        lock.hear(&said(r#"{"shared":true,"fifo":true,"lease":false}"#))
            .unwrap();
        assert!(lock.facts().shared && !lock.facts().fifo);
        assert_eq!(lock.lease(5), None);
        let other = lock.hear(&said(r#"{"shared":true}"#)).unwrap_err();
        assert!(other.contains("another worker's"), "{other}");
        let mut file = RunFile::default();
        file.system.version = "7.0".into();
        lock.put_into(&mut file);
        assert!(file.system.shared && file.lease.ttl_ms.is_none());
        assert_eq!(file.system.version, "7.0");
    }

    #[test]
    fn a_lease_on_a_service_without_leases_outlives_its_connection() {
        let ends_with_connection = |worker: &str| {
            let sessions = Facts {
                ends_with_connection: true,
                ..Facts::default()
            };
            let lock = Promised::new(&Scenario::default(), sessions);
            lock.hear(&serde_json::from_str(worker).unwrap()).unwrap();
            lock.facts().ends_with_connection
        };
        assert!(ends_with_connection("{}"));
        assert!(!ends_with_connection(r#"{"lease":true}"#));
        assert!(ends_with_connection(
            r#"{"lease":true,"ends_with_connection":true}"#
        ));
    }

    #[test]
    fn a_lock_without_what_is_asked_for_is_refused() {
        let lock = shared("");
        let why = lock.hear(&Promises::default()).unwrap_err();
        assert!(why.contains("has no shared locks"), "{why}");
        assert_eq!(lock.refusal(), Some(why));
        assert!(shared("shared = true").hear(&Promises::default()).is_ok());
    }

    #[test]
    fn asking_an_own_worker_for_a_mode_declares_that_mode() {
        for (mode, denial) in [
            (Mode::Shared, r#"{"shared":false}"#),
            (Mode::Semaphore, r#"{"semaphore":false}"#),
        ] {
            let s = Scenario {
                mode,
                ..Scenario::default()
            };
            let lock = || Promised::of_own_worker(&s, Facts::leased("redis"));
            lock().hear(&Promises::default()).unwrap();
            assert!(lock().hear(&serde_json::from_str(denial).unwrap()).is_err());
        }
    }

    /// The `run.json` of a lock on an asynchronous service with tokens and without durability.
    fn run_file(scenario: &str, worker: &str) -> RunFile {
        let service = Facts {
            fence: true,
            durable: false,
            asynchronous: true,
            ..Facts::leased("mine")
        };
        let lock = Promised::new(&toml::from_str(scenario).unwrap(), service);
        lock.hear(&serde_json::from_str(worker).unwrap()).unwrap();

        let mut file = RunFile::default();
        lock.put_into(&mut file);
        file
    }

    #[test]
    fn only_a_stated_weakness_waives_anything() {
        let weaknesses = |scenario, worker| run_file(scenario, worker).rules.weaknesses;

        assert_eq!(weaknesses("system = 'sentinel'", "{}"), []);
        assert_eq!(weaknesses("system.promises.lease = true", "{}"), []);
        assert_eq!(
            weaknesses("system.promises.durable = false", "{}"),
            [Excuse::Crash]
        );
        assert_eq!(
            weaknesses("", r#"{"asynchronous":true}"#),
            [Excuse::Failover]
        );
    }

    #[test]
    fn a_token_in_the_users_system_file_is_required() {
        let promised = "system.promises.fence = true";

        assert!(run_file(promised, "{}").fence_declared);
        assert!(!run_file(promised, r#"{"fence":false}"#).fence_declared);
    }

    #[test]
    fn a_token_is_declared_by_the_worker_or_the_scenario_but_not_by_a_built_in_service() {
        let declared = |scenario: &str, worker: &str| {
            let s = Scenario {
                promises: toml::from_str(scenario).unwrap(),
                ..Scenario::default()
            };
            let service = Facts {
                fence: true,
                ..Facts::leased("redis")
            };
            let (lock, mut file) = (Promised::new(&s, service), RunFile::default());
            lock.hear(&serde_json::from_str(worker).unwrap()).unwrap();
            lock.put_into(&mut file);
            file.fence_declared
        };
        assert!(!declared("", "{}"));
        assert!(declared("", r#"{"fence":true}"#));
        assert!(declared("fence = true", "{}"));
        assert!(!declared("fence = false", r#"{"fence":true}"#));
    }
}
