//! Limits the number of incoming connections that have not finished their handshake. At the limit,
//! a new connection evicts the oldest, so silent connections cannot keep clients or replicas out.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;

use super::files::room_for_strangers;

/// A bounded pool of unidentified connections. A new one evicts the oldest, so silent connections
/// cannot keep others out. A real handshake takes only milliseconds.
pub(crate) struct Strangers {
    room: Arc<Semaphore>,
    /// Oldest first.
    waiting: VecDeque<(Weak<OwnedSemaphorePermit>, AbortHandle)>,
}

/// A guard that counts a connection as unidentified until it is dropped.
pub(crate) struct Stranger(#[allow(dead_code)] Arc<OwnedSemaphorePermit>);

impl Strangers {
    /// Creates an empty pool. Its size is below `limit` if file descriptors are scarce.
    pub(crate) fn new(limit: usize) -> Self {
        Strangers {
            room: Arc::new(Semaphore::new(room_for_strangers(limit))),
            waiting: VecDeque::new(),
        }
    }

    /// Starts a connection's task. If that evicts another, it first waits for that one to close.
    /// Otherwise a burst would be accepted faster than it is closed.
    pub(crate) async fn enter(&mut self, start: impl FnOnce(Stranger) -> AbortHandle) {
        self.waiting.retain(|(one, _)| one.strong_count() > 0);
        let permit = match Arc::clone(&self.room).try_acquire_owned() {
            Ok(permit) => permit,
            Err(_) => {
                if let Some((_, oldest)) = self.waiting.pop_front() {
                    tracing::debug!("too many unauthenticated connections; dropped the oldest");
                    oldest.abort();
                }
                let freed = Arc::clone(&self.room).acquire_owned().await;
                freed.expect("invariant: the semaphore is never closed")
            }
        };
        let permit = Arc::new(permit);
        let watched = Arc::downgrade(&permit);
        self.waiting.push_back((watched, start(Stranger(permit))));
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::future::pending;

    use tokio::task::{JoinHandle, yield_now};

    use super::*;

    async fn enter(strangers: &mut Strangers, known: bool) -> JoinHandle<()> {
        let mut task = None;
        let entered = strangers.enter(|stranger| {
            let started = tokio::spawn(async move {
                let stranger = (!known).then_some(stranger);
                pending::<()>().await;
                drop(stranger);
            });
            let abort = started.abort_handle();
            task = Some(started);
            abort
        });
        entered.await;
        yield_now().await;
        task.unwrap()
    }

    #[tokio::test]
    async fn the_oldest_stranger_gives_way_and_nobody_who_is_known() {
        let mut strangers = Strangers::new(2);
        let mut tasks = Vec::new();
        for known in [true, false, false, false] {
            tasks.push(enter(&mut strangers, known).await);
        }
        let over: Vec<bool> = tasks.iter().map(JoinHandle::is_finished).collect();
        assert_eq!(over, [false, true, false, false]);
    }
}
