//! `fail_fast`: checks a run while it is in progress, and ends it at the first proven violation
//! that the scenario does not allow.
//!
//! The checks have their own thread, so the run's main loop (`core/`) never waits for them. A
//! violation is found only at the end if its proof needs the whole history.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use fencepost_checker::judge::{Certain, Live};
use fencepost_history::body::{Body, Phase};
use fencepost_history::{Event, RunFile};

use super::core::{Command, CoreHandle};
use super::promised::Promised;

/// Starts the checking thread, and returns the sender for events in history order. The thread ends
/// when the sender is dropped.
///
/// # Errors
/// If the thread cannot be started.
pub(crate) fn observe(
    run: RunFile,
    promised: Arc<Promised>,
    core: CoreHandle,
) -> std::io::Result<Sender<Event>> {
    let (to, events) = channel();
    std::thread::Builder::new()
        .name("fail-fast".into())
        .spawn(move || {
            if let Some(certain) = first(run, &promised, &events) {
                core.tell(Command::Violated(certain.check));
            }
        })?;
    Ok(to)
}

/// The first violation that ends the run, or `None` if the run finishes without one.
fn first(mut run: RunFile, promised: &Promised, events: &Receiver<Event>) -> Option<Certain> {
    // Wait for the load, because by then every worker has declared its lock's promises.
    let mut new = Vec::new();
    while !new.last().is_some_and(begins_load) {
        new.push(events.recv().ok()?);
    }
    promised.put_into(&mut run);
    let mut live = Live::new(&run);
    loop {
        let more = std::iter::from_fn(|| events.try_recv().ok());
        for event in new.drain(..).chain(more) {
            let certain = live.push(&event);
            if let Some(certain) = certain.filter(Certain::is_unexpected) {
                return Some(certain);
            }
        }
        new.push(events.recv().ok()?);
    }
}

fn begins_load(event: &Event) -> bool {
    let phase = Some(Phase::Load);
    matches!(Body::decode(event), Body::Phase { phase: told, .. } if told == phase)
}
