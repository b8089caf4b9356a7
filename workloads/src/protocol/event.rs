//! The messages that a worker sends to the controller on its own initiative, for example when it
//! has renewed a lease in the background or has lost a lock.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::error::put;
use super::scalar::Fence;

/// A line from the worker that is not a response.
///
/// `after` is the id of the last request that the worker had read before it sent the renewal or
/// noticed the loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "lowercase", deny_unknown_fields)]
pub enum WorkerEvent {
    Renew {
        key: Arc<str>,
        owner: Arc<str>,
        fence: Option<Fence>,
        /// `None` if the outcome is unknown.
        ok: Option<bool>,
        ttl_ms: Option<u64>,
        after: u64,
    },
    Lost {
        key: Arc<str>,
        owner: Arc<str>,
        fence: Option<Fence>,
        #[serde(default = "none_given")]
        reason: Arc<str>,
        after: u64,
    },
    /// The acquire with this id is waiting in the service's queue.
    Queued { id: u64 },
    /// The service sent a message about the queued acquire with this id. There is one event per
    /// message.
    Woken { id: u64 },
    /// The operation with this id has stopped at a named point and is waiting for `go`.
    Point { name: Arc<str>, id: u64 },
}

pub(super) fn none_given() -> Arc<str> {
    "no reason given".into()
}

impl WorkerEvent {
    /// Appends the line and its newline.
    pub fn write_line(&self, out: &mut Vec<u8>) {
        put(self, out);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::protocol::{FromWorker, OpName};

    fn parse(line: &[u8]) -> Result<FromWorker, String> {
        FromWorker::parse(line, |id| (id == 7).then_some(OpName::Acquire))
            .map_err(|e| e.to_string())
    }

    #[test]
    fn every_event_survives_a_round_trip() {
        for event in [
            WorkerEvent::Renew {
                key: "L0".into(),
                owner: "o".into(),
                fence: Some(Fence(3)),
                ok: None,
                ttl_ms: None,
                after: 41,
            },
            WorkerEvent::Lost {
                key: "L0".into(),
                owner: "o".into(),
                fence: None,
                reason: "deadline".into(),
                after: 41,
            },
            WorkerEvent::Queued { id: 7 },
            WorkerEvent::Woken { id: 7 },
            WorkerEvent::Point {
                name: "before-store-write".into(),
                id: 9,
            },
        ] {
            let mut out = Vec::new();
            event.write_line(&mut out);
            assert_eq!(parse(&out).unwrap(), FromWorker::Event(event));
        }
    }

    #[test]
    fn the_documented_lines_are_read() {
        for line in [
            r#"{"event":"renew","key":"L0","owner":"9","fence":33,"ok":true,"ttl_ms":2000,"after":41}"#,
            r#"{"event":"renew","key":"L0","owner":"9","after":41}"#,
            r#"{"id":7,"event":"queued"}"#,
            r#"{"event":"woken","id":7}"#,
        ] {
            assert!(
                matches!(parse(line.as_bytes()), Ok(FromWorker::Event(_))),
                "{line}"
            );
        }
    }

    #[test]
    fn what_is_wrong_is_named() {
        for (line, want) in [
            (r#"{"type":"ok"}"#, "missing field `id`"),
            (
                r#"{"event":"lost","key":"k","owner":"o"}"#,
                "missing field `after`",
            ),
            (
                r#"{"event":"queued","id":7,"place":2}"#,
                "unknown field `place`",
            ),
            (r#"{"event":"found","id":7}"#, "unknown variant `found`"),
            (
                "Traceback (most recent call last):",
                "expected a JSON object",
            ),
        ] {
            let err = parse(line.as_bytes()).unwrap_err();
            assert!(err.contains(want), "{line}: {err}");
        }
        assert_eq!(
            parse(br#"{"id":8,"type":"ok"}"#),
            Ok(FromWorker::Unasked(8))
        );
    }
}
