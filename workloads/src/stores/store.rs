//! The `Store` trait, through which a client reads and writes the data that its lock protects. Each
//! key has a single value (a register) and a set.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;

use crate::locks::client::{CallError, ConfError};
use crate::protocol::{Hold, Item, StoreConf};
use crate::wire::pipeline::Pipeline;

/// A change of a key's register or set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Replaces the register; `prev` is what the writer read.
    Write { value: Item, prev: Option<Item> },
    /// Replaces the whole set with `set`, which is the set that the writer read plus `element`.
    Add { element: Item, set: Vec<Item> },
}

/// One client's connection to a store. Its calls are sequential.
///
/// A rejected fencing token causes the definite error `stale-fence`.
#[async_trait]
pub trait Store: Send + Sync {
    /// The register's value.
    async fn read(&self, at: &Hold) -> Result<Option<Item>, CallError>;

    /// The set's elements.
    async fn read_set(&self, at: &Hold) -> Result<Vec<Item>, CallError>;

    /// Prepares a change by opening the connection and encoding the request, but does not send it.
    async fn arm(&self, at: &Hold, change: Change) -> Result<Box<dyn Armed>, CallError>;
}

/// A prepared change that only needs to be sent.
#[async_trait]
pub trait Armed: Send {
    async fn fire(self: Box<Self>) -> Result<(), CallError>;
}

/// The inputs for creating a store client.
#[derive(Clone, Debug)]
pub struct StoreContext {
    pub conf: StoreConf,
    pub worker: u32,
    pub client: u32,
    pub timeout: Duration,
    /// The connection to the reference store that this client shares with the others of its
    /// worker.
    pub pipeline: Arc<Pipeline>,
}

/// The controller's access to a store, which needs no grant.
#[async_trait]
pub trait StoreAdmin: Send + Sync {
    /// Returns a key's final contents. The read is not logged and checks no token.
    async fn final_state(&self, key: &str) -> Result<FinalState, CallError>;

    /// Returns the store's serial log as lines of `store.jsonl`, without newlines. Returns `None`
    /// if the store writes that file itself or has no log.
    async fn export_log(&self) -> Result<Option<Vec<String>>, CallError>;
}

/// Contents of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FinalState {
    pub value: Option<Item>,
    pub set: Vec<Item>,
}

/// Creates the admin of a store that keeps no data.
pub(crate) fn no_admin(_: StoreContext) -> Result<Box<dyn StoreAdmin>, ConfError> {
    struct Nothing;
    #[async_trait]
    impl StoreAdmin for Nothing {
        async fn final_state(&self, _: &str) -> Result<FinalState, CallError> {
            Ok(FinalState::default())
        }
        async fn export_log(&self) -> Result<Option<Vec<String>>, CallError> {
            Ok(None)
        }
    }
    Ok(Box::new(Nothing))
}

pub type BoxedStore = Box<dyn Store>;

/// Where a store runs, which determines the meaning of `StoreConf::addr`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// The store keeps no data.
    Nowhere,
    /// A harness process, which writes `store.jsonl` itself.
    Witness,
    /// The first server of the lock service under test, which must have the same name as the store.
    Server,
    /// All servers of the lock service under test, which must have the same name as the store.
    Cluster,
}

/// One kind of store. Connections are made on first use.
pub struct StoreKind {
    pub name: &'static str,
    /// One line for `fencepost list`.
    pub about: &'static str,
    pub home: Home,
    pub new: fn(StoreContext) -> Result<BoxedStore, ConfError>,
    pub admin: fn(StoreContext) -> Result<Box<dyn StoreAdmin>, ConfError>,
}
