//! Parses a long file on a second thread, while the first thread checks what has been parsed.

use std::sync::mpsc::sync_channel;
use std::{iter, thread};

/// The number of items that the caller's thread parses itself. A shorter file would cost more CPU
/// time on two threads, and save little waiting.
const INLINE: usize = 1 << 17;
/// The number of items that pass between the threads at once, and the number of such batches that
/// may wait.
const BATCH: usize = 256;
const WAITING: usize = 6;

/// Gives `consume` all `items`, in order. If it returns early, some further items have been read.
pub(crate) fn read_ahead<T: Send, R>(
    items: impl Iterator<Item = T> + Send,
    consume: impl FnOnce(&mut dyn Iterator<Item = T>) -> R,
) -> R {
    thread::scope(|scope| {
        let (sender, batches) = sync_channel(WAITING);
        let mut source = Some((items, sender));
        let mut inline = 0..INLINE;

        let first = iter::from_fn(move || {
            let (mut items, sender) = match (inline.next(), &mut source) {
                (Some(_), Some((items, _))) => return items.next().or_else(|| end(&mut source)),
                _ => source.take()?,
            };
            scope.spawn(move || {
                loop {
                    let mut batch = Vec::with_capacity(BATCH);
                    batch.extend(items.by_ref().take(BATCH));
                    let is_last = batch.len() < BATCH;
                    if sender.send(batch).is_err() || is_last {
                        return;
                    }
                }
            });
            None
        });
        consume(&mut first.chain(batches.into_iter().flatten()))
    })
}

/// Drops the source of the items, which closes the channel.
fn end<S, T>(source: &mut Option<S>) -> Option<T> {
    *source = None;
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn yields_every_item_in_order() {
        for count in [0, 1, INLINE, INLINE + BATCH, INLINE + 20 * BATCH + 1] {
            assert!(read_ahead(0..count, |items| items.eq(0..count)), "{count}");
        }
    }

    #[test]
    fn stops_reading_when_the_consumer_returns() {
        assert_eq!(
            read_ahead(0.., |items| items.nth(INLINE + 5)),
            Some(INLINE + 5)
        );
    }
}
