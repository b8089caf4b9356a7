//! `AsyncLock` and `run_async`, for testing a lock whose methods are async. They adapt it to the
//! blocking `Lock` trait, and all clients of a worker share one Tokio runtime.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::runtime::{Handle, Runtime};

use crate::grants::locked;
use crate::lock::{Acquire, Held, Lock, NO_RENEWAL, Result, Setup, no_effect};
use crate::thread::RUNTIME;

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

struct Blocking<L>(L, Handle);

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
    let runtime = Runtime::new();
    let _entered = runtime
        .as_ref()
        .map(|runtime| RUNTIME.get_or_init(|| runtime.handle().clone()).enter());
    crate::run(|setup| {
        let runtime = runtime.as_ref().map_err(ToString::to_string)?;
        Ok(Blocking(
            runtime.block_on(open(setup))?,
            runtime.handle().clone(),
        ))
    })
}
