//! Suspends a worker's operation at a named place in its code until the controller sends `go`. This
//! lets a fault hit an exact moment: for example, a holder can be stopped at `before-store-write`
//! until its lease has expired.

use std::collections::{HashMap, HashSet};

use parking_lot::Mutex;
use tokio::sync::oneshot;

#[derive(Default)]
struct State {
    waiting: HashMap<u64, oneshot::Sender<()>>,
    /// The ids whose `go` arrived before the operation reached its point.
    early: HashSet<u64>,
}

/// Where stopped operations wait, by request id.
#[derive(Default)]
pub(crate) struct Points(Mutex<State>);

impl Points {
    /// Resolves once `go` arrives for this id, or immediately if it already has.
    pub(crate) fn wait(&self, id: u64) -> impl Future<Output = ()> + use<> {
        let (tx, rx) = oneshot::channel();
        let mut state = self.0.lock();
        if state.early.remove(&id) {
            // The receiver is still in scope, so sending cannot fail.
            let _ = tx.send(());
        } else {
            state.waiting.insert(id, tx);
        }
        async {
            let _ = rx.await;
        }
    }

    /// Resumes the operation with this id.
    pub(crate) fn go(&self, id: u64) {
        let mut state = self.0.lock();
        match state.waiting.remove(&id) {
            // The operation may have been dropped meanwhile, which is harmless.
            Some(tx) => drop(tx.send(())),
            None => {
                state.early.insert(id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn go_counts_whether_it_comes_before_or_after() {
        let points = Points::default();
        points.go(1);
        points.wait(1).await;
        let late = points.wait(2);
        points.go(3);
        points.go(2);
        late.await;
        points.wait(3).await;
    }
}
