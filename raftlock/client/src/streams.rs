//! Keeps one stream to each node, which is opened on first use. Calls that share a stream are sent
//! in batches, so they cost far less than an HTTP request each.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::error::CallError;
use crate::secure::Security;
use crate::stream::Stream;

/// The streams to the nodes of one cluster. Its clones share them.
#[derive(Clone, Default)]
pub struct Streams {
    by_node: Arc<Mutex<HashMap<String, Arc<OnceCell<Stream>>>>>,
}

impl Streams {
    /// The open stream to `node`. Callers that arrive while it is being opened wait for it.
    pub(crate) async fn to(&self, node: &str, security: &Security) -> Result<Stream, CallError> {
        let slot = {
            let mut by_node = self.by_node.lock();
            match by_node.get(node) {
                Some(slot) if slot.get().is_none_or(Stream::is_open) => slot.clone(),
                _ => {
                    let slot = Arc::<OnceCell<Stream>>::default();
                    by_node.insert(node.to_owned(), slot.clone());
                    slot
                }
            }
        };

        // Connecting needs a large future, which would otherwise be part of every call.
        let connect = || Box::pin(Stream::connect_secured(node, security));
        let stream = slot.get_or_try_init(|| async { Ok(connect().await?.0) });
        stream.await.cloned()
    }

    /// Stops using a stream for new calls. It closes when its open calls have ended.
    pub(crate) fn discard(&self, stream: &Stream) {
        let mut by_node = self.by_node.lock();
        by_node.retain(|_, slot| slot.get().is_none_or(|other| !other.is(stream)));
    }
}

impl fmt::Debug for Streams {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.by_node.lock().keys()).finish()
    }
}
