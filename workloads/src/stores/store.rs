//! The `Store` trait, through which a client reads and writes the data that its lock protects. Each
//! key has a single value (a register) and a set.

use std::time::Duration;

use async_trait::async_trait;

use crate::locks::client::{CallError, ConfError};
use crate::protocol::{Hold, Item, StoreConf};

/// A change of a key's register or set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Replaces the register; `prev` is what the writer read.
    Write { value: Item, prev: Option<Item> },
    /// Replaces the whole set by `set`, which is what the writer read and `element`.
    Add { element: Item, set: Vec<Item> },
}

/// One client's way to a store. Calls come one after another.
///
/// A refused fence is the definite error `stale-fence`.
#[async_trait]
pub trait Store: Send + Sync {
    /// The register's value.
    async fn read(&self, at: &Hold) -> Result<Option<Item>, CallError>;

    /// The set's elements.
    async fn read_set(&self, at: &Hold) -> Result<Vec<Item>, CallError>;

    /// Makes a change ready to be sent: connection open, request encoded.
    async fn arm(&self, at: &Hold, change: Change) -> Result<Box<dyn Armed>, CallError>;
}

/// A change of which only the sending is left.
#[async_trait]
pub trait Armed: Send {
    async fn fire(self: Box<Self>) -> Result<(), CallError>;
}

/// What a store client is made from.
#[derive(Clone, Debug)]
pub struct StoreContext {
    pub conf: StoreConf,
    pub worker: u32,
    pub client: u32,
    pub timeout: Duration,
}

/// What the controller asks of a store, outside of any grant.
#[async_trait]
pub trait StoreAdmin: Send + Sync {
    /// What a key holds at the end; not logged, no fence looked at.
    async fn final_state(&self, key: &str) -> Result<FinalState, CallError>;

    /// The store's serial log as lines of `store.jsonl`, without newlines.
    /// `None`: the store writes that file by itself, or has no order to tell.
    async fn export_log(&self) -> Result<Option<Vec<String>>, CallError>;
}

/// Contents of one key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FinalState {
    pub value: Option<Item>,
    pub set: Vec<Item>,
}

/// For stores that keep nothing.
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

/// A boxed store, as the registry makes it.
pub type BoxedStore = Box<dyn Store>;

/// Where a store lives, and with it what `StoreConf::addr` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// It keeps nothing.
    Nowhere,
    /// A process of the harness, which writes `store.jsonl` by itself.
    Witness,
    /// The first server of the lock service under test, which must be of the store's name.
    Server,
    /// All servers of such a service.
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
