//! Saves CPU time on client connections by skipping needless polls of futures. A task that awaits
//! several futures normally polls all of them whenever one wakes it. A future that is wrapped in a
//! `Gate` is polled only after its own wake-up. This matters because polling a WebSocket zeroes its
//! buffer, and polling a cancellation token takes two locks.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use parking_lot::Mutex;

struct Latch {
    shut: AtomicBool,
    task: Mutex<Waker>,
}

impl Wake for Latch {
    fn wake(self: Arc<Self>) {
        self.shut.store(false, Ordering::SeqCst);
        self.task.lock().wake_by_ref();
    }
}

/// A gate for one future, which must keep its waker from one poll to the next.
pub(super) struct Gate {
    latch: Arc<Latch>,
    waker: Waker,
    /// A copy of the latch's waker, so that polling a shut gate writes nothing.
    task: Waker,
}

impl Gate {
    pub(crate) fn new() -> Self {
        let task = Waker::noop().clone();
        let latch = Arc::new(Latch {
            shut: AtomicBool::new(false),
            task: Mutex::new(task.clone()),
        });
        let waker = Waker::from(Arc::clone(&latch));
        Gate { latch, waker, task }
    }

    /// Polls with `ask`, unless the future was pending last time and has not been woken since.
    pub(crate) fn poll<T>(
        &mut self,
        cx: &Context<'_>,
        ask: impl FnOnce(&mut Context<'_>) -> Poll<T>,
    ) -> Poll<T> {
        if !self.task.will_wake(cx.waker()) {
            self.task.clone_from(cx.waker());
            self.latch.task.lock().clone_from(cx.waker());
        }
        if self.latch.shut.load(Ordering::SeqCst) {
            return Poll::Pending;
        }
        self.latch.shut.store(true, Ordering::SeqCst);
        let answer = ask(&mut Context::from_waker(&self.waker));
        if answer.is_ready() {
            self.latch.shut.store(false, Ordering::Release);
        }
        answer
    }
}

/// Wraps a future in its own gate.
pub(super) async fn gated<F: Future>(future: F) -> F::Output {
    let (mut gate, mut future) = (Gate::new(), pin!(future));
    poll_fn(|cx| gate.poll(cx, |cx| future.as_mut().poll(cx))).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thing_is_asked_while_it_gives_and_again_when_it_stirs() {
        let (mut gate, mut task) = (Gate::new(), Gate::new());
        let (tx, mut rx) = tokio::sync::mpsc::unbounded_channel();
        let cx = Context::from_waker(Waker::noop());
        let mut next = |task: &mut Gate| task.poll(&cx, |cx| gate.poll(cx, |cx| rx.poll_recv(cx)));
        assert_eq!(next(&mut task), Poll::Pending);
        assert_eq!(task.poll(&cx, |_| Poll::Ready(())), Poll::Pending);
        assert!(tx.send(1).is_ok() && tx.send(2).is_ok());
        let all = [Poll::Ready(Some(1)), Poll::Ready(Some(2)), Poll::Pending];
        assert_eq!([(); 3].map(|()| next(&mut task)), all);
    }

    #[test]
    fn a_shut_gate_wakes_who_came_last() {
        let (mut gate, mut task) = (Gate::new(), Gate::new());
        let (tx, mut rx) = tokio::sync::mpsc::unbounded_channel();
        let cx = Context::from_waker(Waker::noop());
        assert_eq!(gate.poll(&cx, |cx| rx.poll_recv(cx)), Poll::Pending);
        let mut next = || task.poll(&cx, |cx| gate.poll(cx, |cx| rx.poll_recv(cx)));
        assert_eq!(next(), Poll::Pending);
        assert!(tx.send(1).is_ok());
        assert_eq!(next(), Poll::Ready(Some(1)));
    }
}
