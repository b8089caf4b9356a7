//! Turns Ctrl-C and its relatives into a cancelled token, which ends a queue.

use fencepost_testbed::signals;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// Listens for as long as it lives.
pub(crate) struct Interrupt {
    pub token: CancellationToken,
    _listener: AbortOnDropHandle<()>,
}

impl Interrupt {
    pub(crate) fn listen() -> Interrupt {
        let (mut signals, token) = (signals::listen(), CancellationToken::new());
        let cancelled = token.clone();
        let listener = tokio::spawn(async move {
            while signals.recv().await.is_some() {
                cancelled.cancel();
            }
        });
        Interrupt {
            token,
            _listener: AbortOnDropHandle::new(listener),
        }
    }
}
