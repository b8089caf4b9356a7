//! Follows one write to a worker's own store through its relay. It knows no protocol, and
//! recognises the requests of a write by the name of their lock.

use std::sync::Arc;

pub(crate) use fencepost_systems::scenario::situation::WATCHED_WORKER;
use parking_lot::Mutex;
use tokio::sync::oneshot;

/// Counts the requests of one write of [`WATCHED_WORKER`], and may hold back one response.
#[derive(Debug, Default)]
pub(crate) struct Watch(Mutex<Option<Watched>>);

#[derive(Debug)]
struct Watched {
    lock: Arc<str>,
    requests: usize,
    /// The number of the request whose response is held back.
    stop_after: Option<usize>,
    /// Dropping it lets that response pass.
    held: Option<oneshot::Sender<()>>,
}

impl Watch {
    /// Begins to count the requests that name `lock`.
    pub(crate) fn begin(&self, lock: Arc<str>, stop_after: Option<usize>) {
        *self.0.lock() = Some(Watched {
            lock,
            requests: 0,
            stop_after,
            held: None,
        });
    }

    /// Lets a held response pass, and returns the number of requests since [`Watch::begin`].
    pub(crate) fn end(&self) -> usize {
        self.0.lock().take().map_or(0, |watched| watched.requests)
    }

    /// Counts a request. If its response must be held back, the result says when it may pass.
    pub(crate) fn see(&self, request: &[u8]) -> Option<oneshot::Receiver<()>> {
        let mut watched = self.0.lock();
        let watched = watched.as_mut()?;
        memchr::memmem::find(request, watched.lock.as_bytes())?;

        watched.requests += 1;
        (watched.stop_after == Some(watched.requests)).then(|| {
            let (held, passes) = oneshot::channel();
            watched.held = Some(held);
            passes
        })
    }
}
