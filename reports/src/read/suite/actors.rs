//! The names that a test gives to its clients: `A` for worker 0, `B2` for the second client of
//! worker 1.

use fencepost_checker::fold::Who;

const WORKERS: u32 = 4;
const CLIENTS: u32 = 2;

/// The name of a client or a whole worker in a trace.
pub(crate) fn actor(who: Who) -> Option<String> {
    let letter = char::from_u32(u32::from('A') + who.worker.filter(|n| *n < WORKERS)?)?;
    Some(match who.client {
        None | Some(0) => letter.to_string(),
        Some(n) => format!("{letter}{}", u64::from(n) + 1),
    })
}

/// Replaces `worker 1, client 0` and `worker 1` by `client B`.
pub(crate) fn with_actor_names(sentence: &str) -> String {
    let mut text = sentence.to_owned();
    for worker in 0..WORKERS {
        for client in (0..CLIENTS).map(Some).chain([None]) {
            let who = Who {
                process: 0,
                worker: Some(worker),
                client,
            };
            if let Some(name) = actor(who) {
                text = text.replace(&who.to_string(), &format!("client {name}"));
            }
        }
    }
    text
}
