//! The protocol errors of a worker. Each one ends the run with an orderly shutdown.

use std::sync::Arc;

use fencepost_workloads::protocol::{Answer, Hello, Promiser, VERSION};
use thiserror::Error;

/// The maximum length of a worker's line that an error message quotes.
const SHOWN: usize = 160;

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum WorkerError {
    #[error(
        "worker:{worker} printed line {line}, which is not a valid protocol message ({why}): \
         `{text}`; see `fencepost explain worker-protocol`"
    )]
    Rubbish {
        worker: usize,
        line: u64,
        why: String,
        text: String,
    },
    #[error("worker:{worker} sent a second response to request {id} at line {line}: `{text}`")]
    Twice {
        worker: usize,
        line: u64,
        id: u64,
        text: String,
    },
    #[error(
        "worker:{worker} refers to request {id} at line {line}, but no such request was sent: \
         `{text}`"
    )]
    NotAsked {
        worker: usize,
        line: u64,
        id: u64,
        text: String,
    },
    #[error(
        "worker:{worker} did not answer request {id} ({op}) within {ms} ms, although no fault had \
         paused it"
    )]
    Hung {
        worker: usize,
        id: u64,
        op: &'static str,
        ms: u64,
    },
    #[error(
        "worker:{worker} printed far more output than its requests account for, and was stopped at line {line}: `{text}`; see `fencepost explain limits`"
    )]
    Flood {
        worker: usize,
        line: u64,
        text: String,
    },
    #[error("worker:{worker} died: {how}; it had printed {line} lines")]
    Died {
        worker: usize,
        line: u64,
        how: String,
    },
    #[error("worker:{worker} did not answer `init` within {ms} ms (`start_timeout`)")]
    Slow { worker: usize, ms: u64 },
    #[error("worker:{worker} {why}")]
    Greeting { worker: usize, why: BadGreeting },
    #[error("worker:{worker}: {why}")]
    Promises { worker: usize, why: String },
}

/// What is wrong with a response to `init`. The subject of each message is the worker.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BadGreeting {
    #[error("speaks protocol {0}, but this harness requires protocol {VERSION}")]
    Version(u32),
    #[error("declares a maximum of 0 clients, but must support at least one")]
    NoClients,
    #[error("refused to start: {0}")]
    Refused(Arc<str>),
}

/// Validates a response to `init`.
pub(super) fn greeting(answer: Answer) -> Result<Hello, BadGreeting> {
    match answer {
        Answer::Hello(hello) if hello.protocol != VERSION => {
            Err(BadGreeting::Version(hello.protocol))
        }
        Answer::Hello(hello) if hello.clients == 0 => Err(BadGreeting::NoClients),
        Answer::Hello(hello) => match hello.promises.check(Promiser::Worker) {
            Ok(()) => Ok(hello),
            Err(misplaced) => Err(BadGreeting::Refused(misplaced.to_string().into())),
        },
        Answer::Fail(why) | Answer::Info(why) => Err(BadGreeting::Refused(why)),
        _ => Err(BadGreeting::Refused(
            "its response is not a valid response to `init`".into(),
        )),
    }
}

/// Formats a line for an error message: decoded lossily, without control characters, and truncated.
pub(crate) fn shown(line: &[u8]) -> String {
    let text = fencepost_secrets::passwords::mask(&String::from_utf8_lossy(line));
    let length = text.chars().count();
    let mut out: String = text
        .chars()
        .map(|c| if c.is_control() { '·' } else { c })
        .take(SHOWN)
        .collect();
    if length > SHOWN {
        out.push('…');
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_shown_short_and_printable() {
        assert_eq!(shown(b"a\tb"), "a·b");
        let long = shown(&[b'x'; 5000]);
        assert_eq!(long.chars().count(), SHOWN + 1);
        assert!(shown(&[0xff, 0xfe]).starts_with('\u{fffd}'));
    }
}
