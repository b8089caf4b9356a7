//! `fail_fast`: checks a run while it is in progress, and ends it at the first proven violation
//! that the scenario does not allow.
//!
//! The checks have their own thread, so the run's main loop (`core/`) never waits for them. A
//! violation is found only at the end if its proof needs the whole history, or needs a store's log
//! that is fetched after the run.

use std::fs::File;
use std::io::Read;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use fencepost_checker::judge::{Certain, Live};
use fencepost_checker::store::StoreOp;
use fencepost_history::body::{Body, Phase};
use fencepost_history::json::ValueParser;
use fencepost_history::{Event, RunFile};

use super::core::{Command, CoreHandle};
use super::promised::Promised;

/// Starts the checking thread, and returns the sender for events in history order. The thread ends
/// when the sender is dropped. `log` is the store's log, if the store writes it during the run.
///
/// # Errors
/// If the thread cannot be started.
pub(crate) fn observe(
    run: RunFile,
    promised: Arc<Promised>,
    log: Option<PathBuf>,
    core: CoreHandle,
) -> std::io::Result<Sender<Event>> {
    let (to, events) = channel();
    std::thread::Builder::new()
        .name("fail-fast".into())
        .spawn(move || {
            if let Some(certain) = first(run, &promised, log.map(Tail::of), &events) {
                core.tell(Command::Violated(certain.check));
            }
        })?;
    Ok(to)
}

/// The first violation that ends the run, or `None` if the run finishes without one.
fn first(
    mut run: RunFile,
    promised: &Promised,
    mut log: Option<Tail>,
    events: &Receiver<Event>,
) -> Option<Certain> {
    // Wait for the load, because by then every worker has declared its lock's promises.
    let mut new = Vec::new();
    while !new.last().is_some_and(begins_load) {
        new.push(events.recv().ok()?);
    }
    promised.put_into(&mut run);
    let mut live = Live::new(&run);
    loop {
        // Process all queued events, and then what the store has logged so far.
        let more = std::iter::from_fn(|| events.try_recv().ok());
        for event in new.drain(..).chain(more) {
            let certain = live.push(&event);
            if let Some(certain) = certain.filter(Certain::is_unexpected) {
                return Some(certain);
            }
        }
        for op in log.as_mut().map(Tail::more).unwrap_or_default() {
            let certain = live.push_store(&op);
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

struct Tail {
    path: PathBuf,
    file: Option<File>,
    /// The start of a line that is not complete yet.
    rest: Vec<u8>,
    parser: ValueParser,
}

impl Tail {
    fn of(path: PathBuf) -> Tail {
        Tail {
            path,
            file: None,
            rest: Vec::new(),
            parser: ValueParser::default(),
        }
    }

    /// The operations since the last call. Unreadable lines are skipped, because the final check
    /// reports them.
    fn more(&mut self) -> Vec<StoreOp> {
        if self.file.is_none() {
            self.file = File::open(&self.path).ok();
        }
        let Some(file) = &mut self.file else {
            return Vec::new();
        };
        let read = file.read_to_end(&mut self.rest).unwrap_or(0);
        let Some(end) = self
            .rest
            .iter()
            .rposition(|b| *b == b'\n')
            .filter(|_| read > 0)
        else {
            return Vec::new();
        };
        let rest = self.rest.split_off(end + 1);
        let lines = std::mem::replace(&mut self.rest, rest);
        lines
            .split(|b| *b == b'\n')
            .filter_map(|line| StoreOp::parse(&mut self.parser, line).ok())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::io::Write;

    use super::*;

    #[test]
    fn a_log_is_read_as_it_grows_line_by_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("store.jsonl");
        let mut tail = Tail::of(path.clone());
        assert!(tail.more().is_empty(), "not there yet");
        let mut log = File::create(&path).unwrap();
        let line = |seq: u64| {
            format!(
                "{{\"seq\":{seq},\"op\":\"write\",\"key\":\"L0\",\"fence\":{seq},\"value\":{seq},\"accepted\":true}}\n"
            )
        };
        let (whole, torn) = (line(1) + &line(2), line(3));
        log.write_all(whole.as_bytes()).unwrap();
        log.write_all(&torn.as_bytes()[..9]).unwrap();
        let seqs = |ops: Vec<StoreOp>| ops.iter().map(|o| o.seq).collect::<Vec<_>>();
        assert_eq!(seqs(tail.more()), [1, 2]);
        assert!(tail.more().is_empty());
        log.write_all(&torn.as_bytes()[9..]).unwrap();
        assert_eq!(seqs(tail.more()), [3]);
    }
}
