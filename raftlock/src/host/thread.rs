//! Runs a node's async tasks, by default on one thread. Network I/O, Raft, the state machines and
//! short disk syncs take turns on it, so no other thread has to be woken between them.
//!
//! Syncing the disk is a blocking call, so the thread leaves its runtime for it, and the tasks
//! wait. A disk can stall at any time, but Raft's heartbeats must continue. If the call takes too
//! long, a standby thread therefore drives the runtime until the call returns.

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::io;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Poll, Waker};
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;

/// How often the standby thread checks. It takes over if it sees the same blocking call twice.
const LOOK: Duration = Duration::from_millis(10);

/// A blocking job. It returns a follow-up that runs inside the runtime, where waking a task is
/// cheaper.
pub(crate) type Work = Box<dyn FnOnce() -> Box<dyn FnOnce()>>;

thread_local! {
    /// The waker of this thread's main loop. It is present while the thread can accept a job.
    static WILLING: RefCell<Option<Waker>> = const { RefCell::new(None) };
    static TAKEN: RefCell<Option<Work>> = const { RefCell::new(None) };
}

/// Schedules a job on this thread, after the tasks that are ready. Returns false and drops it
/// unless this is the thread of [`run`] and has no other job.
pub(crate) fn between_tasks(work: Work) -> bool {
    let Some(waker) = WILLING.take() else {
        return false;
    };
    TAKEN.set(Some(work));
    waker.wake();
    true
}

#[derive(Default)]
struct Absence {
    /// Incremented when the main thread leaves the runtime and when it returns, so it is odd while
    /// the thread is away.
    count: AtomicU64,
    back: Notify,
    over: AtomicBool,
}

impl Absence {
    fn stand_in(&self, runtime: &Runtime) {
        let count = || self.count.load(Ordering::SeqCst);
        while !self.over.load(Ordering::SeqCst) {
            let before = count();
            std::thread::sleep(LOOK);
            let back = self.back.notified();
            if before % 2 == 1 && count() == before && !self.over.load(Ordering::SeqCst) {
                runtime.block_on(back);
            }
        }
    }
}

/// Stops the standby thread when dropped, even during a panic.
struct Over<'a>(&'a Absence);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        WILLING.set(None);
        self.0.over.store(true, Ordering::SeqCst);
        self.0.back.notify_waiters();
    }
}

/// Runs a future and its tasks on this many threads.
///
/// # Errors
/// If a thread cannot be created, or the future panics.
pub(crate) fn run<T: Send + 'static>(
    threads: usize,
    future: impl Future<Output = T> + Send + 'static,
) -> io::Result<T> {
    if threads > 1 {
        let runtime = Builder::new_multi_thread()
            .worker_threads(threads)
            .enable_all()
            .build()?;
        return Ok(runtime.block_on(future));
    }
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let (mut task, absence) = (runtime.spawn(future), Absence::default());
    std::thread::scope(|scope| {
        let _over = Over(&absence);
        let stand_in = std::thread::Builder::new().name("raftlock-stand-in".to_owned());
        stand_in.spawn_scoped(scope, || absence.stand_in(&runtime))?;
        let mut then: Option<Box<dyn FnOnce()>> = None;
        loop {
            let next = runtime.block_on(poll_fn(|cx| {
                if let Some(then) = then.take() {
                    then();
                }
                if let Some(work) = TAKEN.take() {
                    return Poll::Ready(ControlFlow::Continue(work));
                }
                WILLING.set(Some(cx.waker().clone()));
                Pin::new(&mut task).poll(cx).map(ControlFlow::Break)
            }));
            let work = match next {
                ControlFlow::Continue(work) => work,
                ControlFlow::Break(ended) => return Ok(ended?),
            };
            absence.count.fetch_add(1, Ordering::SeqCst);
            then = Some(work());
            absence.count.fetch_add(1, Ordering::SeqCst);
            absence.back.notify_waiters();
        }
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn tasks_go_on_while_work_stalls() {
        let node = async {
            let (begun, has_begun) = tokio::sync::oneshot::channel();
            let (go_on, stalled) = std::sync::mpsc::channel();
            let (done, is_done) = tokio::sync::oneshot::channel();
            assert!(between_tasks(Box::new(move || {
                begun.send(()).unwrap();
                let freed = stalled.recv_timeout(Duration::from_secs(60));
                Box::new(move || done.send(freed).unwrap())
            })));
            has_begun.await.unwrap();
            assert!(
                !between_tasks(Box::new(|| Box::new(|| ()))),
                "the stand-in takes none"
            );
            tokio::time::sleep(LOOK).await;
            go_on.send(()).unwrap();
            is_done.await.unwrap()
        };
        assert_eq!(run(1, node).unwrap(), Ok(()));
    }
}
