//! The `Store` trait, with which the author of a worker tests their own fenced write, and the code
//! that calls it.

use std::any::Any;
use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};

use crate::grants::locked;
use crate::lock::{Error, Held, NoEffect, Result, Setup, no_effect};

/// One client of the data that the lock protects. That data is one integer for each
/// [`Holder::key`].
///
/// Any error other than [`Rejected`] or [`NoEffect`] leaves the outcome of a call unknown.
pub trait Store: Send + 'static {
    /// Set this if no write depends on what its holder has read. `read` then need not save its
    /// token.
    const BLIND_WRITES: bool = false;

    /// The names of further ways to change the value, which [`Store::write_as`] implements. Each is
    /// tried as the late write.
    const OTHER_WRITES: &[&str] = &[];

    /// The names of the writes that also end the hold, such as one that completes a job. They may
    /// include `write`.
    const FINAL_WRITES: &[&str] = &[];

    /// Runs once for each grant, before its first read or write. A store that takes its own epoch
    /// does that here.
    fn begin(&mut self, _holder: &Holder) -> Result<()> {
        Ok(())
    }

    /// Returns the value, or `None` if there is none yet. It fails with [`Rejected`] if the store
    /// refuses the holder.
    fn read(&mut self, holder: &Holder) -> Result<Option<i64>>;

    /// Succeeds if the write was accepted, and fails with [`Rejected`] if it was not.
    fn write(&mut self, holder: &Holder, value: i64) -> Result<()>;

    /// Is like `write`, but uses one of the [`Store::OTHER_WRITES`].
    fn write_as(&mut self, _name: &str, _holder: &Holder, _value: i64) -> Result<()> {
        no_effect(NO_OTHER_WRITES)
    }
}

pub(crate) const NO_OTHER_WRITES: &str = "a store with `OTHER_WRITES` needs the method `write_as`";

/// The error to return if a store has refused the holder, and nothing was changed. It may also be
/// the `source` of another error.
#[derive(Debug)]
pub struct Rejected;

impl std::fmt::Display for Rejected {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the store has rejected the holder")
    }
}

impl std::error::Error for Rejected {}

/// The grant under which a store is read or written. The grant may have ended already.
#[non_exhaustive]
pub struct Holder {
    pub key: String,
    pub owner: String,
    /// The fencing token, or 0 if the lock grants none.
    pub fence: u64,
    /// The lock's `Held`, unless Fencepost has chosen the token.
    held: Option<Arc<dyn Any + Send + Sync>>,
}

impl Holder {
    /// The lock's guard, for a store that checks the lease itself. It is `None` if Fencepost has
    /// chosen the token, or if `G` is not the lock's `Guard`. If the store then fails, Fencepost
    /// tests it with the grants of the lock.
    pub fn guard<G: 'static>(&self) -> Option<&G> {
        let held = self.held.as_ref()?.downcast_ref::<Held<G>>()?;
        Some(&held.guard)
    }

    pub(crate) fn granted<G: Send + Sync + 'static>(held: Arc<Held<G>>) -> Holder {
        Holder {
            key: held.key.clone(),
            owner: held.owner.clone(),
            fence: held.fence.unwrap_or(0),
            held: Some(held),
        }
    }

    pub(crate) fn chosen(key: String, owner: String, fence: u64) -> Holder {
        Holder {
            key,
            owner,
            fence,
            held: None,
        }
    }
}

/// A [`Store`] as a trait object, which its associated constants rule out.
trait AnyStore: Send {
    /// Performs an operation of the worker protocol.
    fn perform(&mut self, holder: &Holder, operation: &Value) -> Result<Value>;
}

impl<S: Store> AnyStore for S {
    fn perform(&mut self, holder: &Holder, operation: &Value) -> Result<Value> {
        match (operation["op"].as_str(), operation["value"].as_i64()) {
            (Some("read"), _) => Ok(json!({"value": self.read(holder)?})),
            (Some("begin"), _) => self.begin(holder).map(|()| Value::Null),
            (Some("write"), Some(value)) => match operation["name"].as_str() {
                Some(name) => self.write_as(name, holder, value).map(|()| Value::Null),
                None => self.write(holder, value).map(|()| Value::Null),
            },
            _ => no_effect("this store keeps only integers"),
        }
    }
}

type Open = dyn Fn(Setup) -> Result<Box<dyn AnyStore>> + Send;

/// What a worker declares about its store, and the function that creates one for each client.
#[derive(Clone)]
pub(crate) struct StoreSpec {
    pub name: &'static str,
    /// The field `store` of the response to `init`, apart from `without_lock`.
    pub declaration: Value,
    /// The mutex ensures that stores are created one at a time.
    open: Arc<Mutex<Open>>,
}

impl StoreSpec {
    pub(crate) fn new<S: Store>(open: impl Fn(Setup) -> Result<S> + Send + 'static) -> StoreSpec {
        let open = move |setup| open(setup).map(|store| Box::new(store) as Box<dyn AnyStore>);
        StoreSpec {
            name: short_name::<S>(),
            declaration: json!({
                "name": short_name::<S>(),
                "blind_writes": S::BLIND_WRITES,
                "begins": true,
                "other_writes": S::OTHER_WRITES,
                "final_writes": S::FINAL_WRITES,
            }),
            open: Arc::new(Mutex::new(open)),
        }
    }
}

/// The name of a type without its path and its generic arguments.
pub(crate) fn short_name<T>() -> &'static str {
    let full = std::any::type_name::<T>();
    let path = full.split_once('<').map_or(full, |(path, _)| path);
    path.rsplit_once("::").map_or(path, |(_, name)| name)
}

/// Creates a client's store when it is first needed, and translates its results into the worker
/// protocol.
pub(crate) struct OwnStore {
    spec: StoreSpec,
    setup: Setup,
    store: Option<Box<dyn AnyStore>>,
    /// The owner and the token for which each key has begun.
    begun: HashMap<String, (String, u64)>,
}

impl OwnStore {
    pub(crate) fn new(spec: StoreSpec, setup: Setup) -> OwnStore {
        OwnStore {
            spec,
            setup,
            store: None,
            begun: HashMap::new(),
        }
    }

    pub(crate) fn open(&mut self) -> Result<()> {
        if self.store.is_none() {
            let store = catch_panic(|| locked(&self.spec.open)(self.setup.clone()))
                .map_err(|e| NoEffect(format!("the worker cannot create its store: {e}")))?;
            self.store = Some(store);
        }
        Ok(())
    }

    pub(crate) fn send(&mut self, holder: &Holder, operation: &Value) -> Result<Value> {
        let store = self.store.as_mut().ok_or("the store is not open")?;
        let mut perform = |operation: &Value| {
            catch_panic(|| store.perform(holder, operation)).map_err(translate_rejection)
        };

        let grant = (holder.owner.clone(), holder.fence);
        let only_begins = operation["op"] == "begin";
        if only_begins || self.begun.get(&holder.key) != Some(&grant) {
            perform(&json!({"op": "begin"}))?;
            self.begun.insert(holder.key.clone(), grant);
        }

        if only_begins {
            return Ok(Value::Null);
        }
        perform(operation)
    }
}

fn catch_panic<T>(call: impl FnOnce() -> Result<T>) -> Result<T> {
    catch_unwind(AssertUnwindSafe(call)).unwrap_or_else(|_| Err("the store panicked".into()))
}

/// Gives [`Rejected`] its name in the protocol, and keeps the text of an error that wraps it.
fn translate_rejection(error: Error) -> Error {
    let mut sources = std::iter::successors(error.source(), |source| source.source());
    if error.is::<Rejected>() {
        NoEffect("stale-fence".into()).into()
    } else if sources.any(|source| source.is::<Rejected>()) {
        NoEffect(format!("stale-fence: {error}")).into()
    } else {
        error
    }
}
