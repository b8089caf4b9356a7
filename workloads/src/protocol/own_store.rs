//! The parts of the worker protocol that concern a worker's own store.
//!
//! The controller's part is in `store.params` of `init`, because a worker may reject an unknown
//! field anywhere else.

use fencepost_history::run::OwnStore;
use fencepost_history::words;
use serde::{Deserialize, Serialize};

use super::request::{StoreConf, SystemConf};

/// The field `store` of the response to `init`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeclaredStore {
    pub name: String,
    /// Its writes do not depend on what the writer has read.
    #[serde(default)]
    pub blind_writes: bool,
    /// The worker has only this store, and no lock.
    #[serde(default)]
    pub without_lock: bool,
    /// It wants to be told of each grant, with the request `begin`.
    #[serde(default)]
    pub begins: bool,
    /// The names of the ways to change its data, besides `write`.
    #[serde(default)]
    pub other_writes: Vec<String>,
    /// The names of the writes that end their holder's hold. They may include `write`.
    #[serde(default)]
    pub final_writes: Vec<String>,
}

impl DeclaredStore {
    /// What a result records about this store. `service` is the value of `--store`.
    pub fn recorded(&self, service: Option<String>) -> OwnStore {
        OwnStore {
            name: self.name.clone(),
            service,
            blind_writes: self.blind_writes,
            without_lock: self.without_lock,
        }
    }
}

words! {
    /// Where the tokens come from with which a worker uses its own store.
    Tokens {
        /// The worker's lock grants them.
        Granted = "granted",
        /// The controller chooses them, and sends no acquire.
        Chosen = "chosen",
    }
}

impl StoreConf {
    /// Tells a worker to send its reads and writes to its own store, if it has one.
    pub fn use_own(&mut self, tokens: Tokens) {
        self.params.insert("own".into(), tokens.name().into());
    }

    /// Tells a worker how to reach the service of its own store.
    pub fn set_service(&mut self, service: &SystemConf) {
        (self.params).insert("service".into(), serde_json::json!(service));
    }
}
