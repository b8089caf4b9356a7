//! `AsyncLock` and `AsyncStore`, for testing a lock or a store whose methods are async. They are
//! adapted to the blocking traits, and all clients of a worker share one Tokio runtime.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::runtime::{Handle, Runtime};

use crate::grants::locked;
use crate::lock::{Acquire, Held, Lock, NO_RENEWAL, NoLock, Result, Setup, no_effect};
use crate::store::{Holder, NO_OTHER_WRITES, Store, StoreSpec, short_name};
use crate::thread::RUNTIME;
use crate::worker::run_worker;

/// The async version of [`Lock`], which documents the methods. If `promises` declares
/// `cancellable`, the worker cancels an acquire by dropping its future.
#[allow(async_fn_in_trait)] // Each future stays on the thread that made it.
pub trait AsyncLock: Send + Sync + 'static {
    type Guard: Send + Sync + 'static;

    fn promises(&self) -> Value {
        json!({})
    }

    async fn acquire(&self, ask: &Acquire) -> Result<Option<Held<Self::Guard>>>;

    async fn renew(&self, _held: &Held<Self::Guard>) -> Result<bool> {
        no_effect(NO_RENEWAL)
    }

    async fn release(&self, held: &Held<Self::Guard>) -> Result<Option<bool>>;

    async fn is_held(&self, _held: &Held<Self::Guard>) -> Result<bool> {
        Ok(true)
    }

    fn lease_left(&self, _held: &Held<Self::Guard>) -> Option<Duration> {
        None
    }
}

/// The async version of [`Store`], which documents the methods.
#[allow(async_fn_in_trait)] // Each future stays on the thread that made it.
pub trait AsyncStore: Send + 'static {
    const BLIND_WRITES: bool = false;
    const OTHER_WRITES: &[&str] = &[];
    const FINAL_WRITES: &[&str] = &[];

    async fn begin(&mut self, _holder: &Holder) -> Result<()> {
        Ok(())
    }

    async fn read(&mut self, holder: &Holder) -> Result<Option<i64>>;

    async fn write(&mut self, holder: &Holder, value: i64) -> Result<()>;

    async fn write_as(&mut self, _name: &str, _holder: &Holder, _value: i64) -> Result<()> {
        no_effect(NO_OTHER_WRITES)
    }
}

struct Blocking<T>(T, Handle);

impl<T> Blocking<T> {
    fn open(opening: impl Future<Output = Result<T>>) -> Result<Blocking<T>> {
        let runtime = Handle::current();
        Ok(Blocking(runtime.block_on(opening)?, runtime))
    }
}

impl<S: AsyncStore> Store for Blocking<S> {
    const BLIND_WRITES: bool = S::BLIND_WRITES;
    const OTHER_WRITES: &[&str] = S::OTHER_WRITES;
    const FINAL_WRITES: &[&str] = S::FINAL_WRITES;

    fn begin(&mut self, holder: &Holder) -> Result<()> {
        self.1.block_on(self.0.begin(holder))
    }

    fn write_as(&mut self, name: &str, holder: &Holder, value: i64) -> Result<()> {
        self.1.block_on(self.0.write_as(name, holder, value))
    }

    fn read(&mut self, holder: &Holder) -> Result<Option<i64>> {
        self.1.block_on(self.0.read(holder))
    }

    fn write(&mut self, holder: &Holder, value: i64) -> Result<()> {
        self.1.block_on(self.0.write(holder, value))
    }
}

impl<L: AsyncLock> Lock for Blocking<L> {
    type Guard = L::Guard;

    fn promises(&self) -> Value {
        self.0.promises()
    }

    fn acquire(&self, ask: &Acquire) -> Result<Option<Held<L::Guard>>> {
        self.1.block_on(async {
            let mut acquire = pin!(self.0.acquire(ask));
            let cancellable = poll_fn(|cx| {
                *locked(&ask.call.waker) = Some(cx.waker().clone());
                match acquire.as_mut().poll(cx) {
                    Poll::Pending if ask.is_cancelled() => Poll::Ready(Ok(None)),
                    polled => polled,
                }
            });
            cancellable.await
        })
    }

    fn renew(&self, held: &Held<L::Guard>) -> Result<bool> {
        self.1.block_on(self.0.renew(held))
    }

    fn release(&self, held: &Held<L::Guard>) -> Result<Option<bool>> {
        self.1.block_on(self.0.release(held))
    }

    fn is_held(&self, held: &Held<L::Guard>) -> Result<bool> {
        self.1.block_on(self.0.is_held(held))
    }

    fn lease_left(&self, held: &Held<L::Guard>) -> Option<Duration> {
        self.0.lease_left(held)
    }
}

/// Runs the worker for an [`AsyncLock`], as [`run`](crate::run) does for a [`Lock`]. It starts its
/// own Tokio runtime, so call it from a plain `fn main`, and not under `#[tokio::main]`.
pub fn run_async<L: AsyncLock>(open: impl AsyncFn(Setup) -> Result<L>) -> ! {
    run_in_runtime(|setup| Blocking::open(open(setup)), None)
}

/// Runs the worker for an [`AsyncStore`], as [`run_store`](crate::run_store) does for a [`Store`].
/// Like [`run_async`], it starts its own Tokio runtime.
pub fn run_store_async<S: AsyncStore>(
    open: impl AsyncFn(Setup) -> Result<S> + Send + 'static,
) -> ! {
    run_in_runtime(|_| Ok(NoLock), Some(blocking_store(open)))
}

/// Runs the worker for an [`AsyncLock`] and an [`AsyncStore`], which receives the lock's grants.
/// Like [`run_async`], it starts its own Tokio runtime.
pub fn run_with_store_async<L: AsyncLock, S: AsyncStore>(
    open_lock: impl AsyncFn(Setup) -> Result<L>,
    open_store: impl AsyncFn(Setup) -> Result<S> + Send + 'static,
) -> ! {
    let store = blocking_store(open_store);
    run_in_runtime(|setup| Blocking::open(open_lock(setup)), Some(store))
}

fn blocking_store<S: AsyncStore>(
    open: impl AsyncFn(Setup) -> Result<S> + Send + 'static,
) -> StoreSpec {
    let mut spec = StoreSpec::new(move |setup| Blocking::open(open(setup)));
    spec.name = short_name::<S>();
    spec
}

/// Runs the worker with a Tokio runtime, whose context all threads of the kit enter.
fn run_in_runtime<L: Lock>(open: impl Fn(Setup) -> Result<L>, store: Option<StoreSpec>) -> ! {
    let runtime = Runtime::new();
    let _entered = runtime
        .as_ref()
        .map(|runtime| RUNTIME.get_or_init(|| runtime.handle().clone()).enter());

    // If the runtime has not started, the response to `init` reports why.
    let open = |setup| match &runtime {
        Ok(_) => open(setup),
        Err(e) => Err(e.to_string().into()),
    };
    run_worker(open, store)
}
