//! `trace.jsonl`: the requests and events of one case, in order of time.

use std::path::Path;

use fencepost_checker::verdict::Step;
use fencepost_findings::Hang;
use fencepost_history::{saved, words};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::ReportError;

pub const TRACE_FILE: &str = "trace.jsonl";

/// The [`TraceLine::service`] of an application's outside calls.
pub const CALLS: &str = "calls";

words! {
    /// What an event does to the process of its actor, or what the proxy did to a request.
    Effect { Stops = "stops", Resumes = "resumes", Delays = "delays" }
}

/// Release a2ab6930 wrote no `effect`, and had these texts for such events.
const RELEASED_TEXTS: [(&str, Effect); 3] = [
    ("is paused", Effect::Stops),
    ("is killed", Effect::Stops),
    ("is resumed", Effect::Resumes),
];

words! {
    LineKind {
        /// A request to a server, with its response.
        Request = "request",
        /// A request that keeps a session alive.
        Keepalive = "keepalive",
        /// The result of an operation, other than a refusal.
        Result = "result",
        /// An acquire found the lock busy.
        Refusal = "refusal",
        /// The result of a renewal that the worker started by itself.
        Renewal = "renewal",
        /// A fault, or a client's report that it lost the lock.
        Event = "event",
        /// A client claims a lock that has since been granted to another.
        Claim = "claim",
        /// Something that happened to the servers. The text is a whole sentence.
        Server = "server",
        /// A line of a server's log.
        Log = "log",
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TraceLine {
    /// Nanoseconds since the case began, as in its history.
    pub time: i64,
    /// `A` is worker 0, `B` worker 1, and so on. `A2` is the second client of worker 0.
    pub actor: String,
    /// `request`, `keepalive`, `result`, `refusal`, `renewal`, `claim` or `event`. In a `claim`
    /// line, a client reports that it still holds a lock that has passed to another client. A
    /// server case also has the kinds `server` and `log`.
    pub kind: LineKind,
    /// A request, or a sentence whose subject is the actor.
    pub text: String,
    /// The response to a request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub response: Option<String>,
    /// What the proxy did to the request, such as `delayed 1.6 s`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disturbed: Option<String>,
    /// Which server got the request, if there are several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server: Option<usize>,
    /// When the operation began whose result this is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invoked: Option<i64>,
    /// It is `stops` if the event pauses or kills the process, `resumes` if the process continues,
    /// and `delays` if a request or response arrives late.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub effect: Option<Effect>,
    /// In a server case, the lock that the line is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<String>,
    /// In a server case, the server that was last seen to lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<usize>,
    /// For a call that never returned, where it was stuck.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hang: Option<Hang>,
    /// Whether the line is the result of a call that returned an error.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_error: bool,
    /// In the test of an application, the service that got the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
}

impl TraceLine {
    /// The checker's counterexample as a trace, for a case that is a whole run.
    pub fn of_story(story: &[Step]) -> Vec<TraceLine> {
        // A step names its own client, and a run has more clients than a trace has letters.
        let mut lines = Vec::from_iter(story.iter().map(|step| {
            let text = format!("{:.3} s  {}", step.time as f64 / 1e9, step.text);
            TraceLine::new(step.time, String::new(), LineKind::Event, text)
        }));
        lines.sort_by_key(|line| line.time);
        lines
    }

    pub fn new(time: i64, actor: String, kind: LineKind, text: String) -> TraceLine {
        TraceLine {
            time,
            actor,
            kind,
            text,
            response: None,
            disturbed: None,
            server: None,
            invoked: None,
            effect: None,
            lock: None,
            leader: None,
            hang: None,
            is_error: false,
            service: None,
        }
    }
}

/// Reads the trace of a case's folder.
///
/// # Errors
/// If it is missing or malformed.
pub fn read_trace(dir: &Path) -> Result<Vec<TraceLine>, ReportError> {
    let path = dir.join(TRACE_FILE);
    let text = saved::read_text(&path).map_err(|source| ReportError::Read {
        path: path.clone(),
        source,
    })?;
    let parse = |(number, text): (u64, &str)| {
        let mut line: TraceLine =
            serde_json::from_str(text).map_err(|e| ReportError::Malformed {
                path: path.clone(),
                line: number,
                reason: e.to_string(),
            })?;
        let released = RELEASED_TEXTS.iter().find(|(text, _)| *text == line.text);
        line.effect = line.effect.or(released.map(|(_, effect)| *effect));
        Ok(line)
    };
    (1..).zip(text.lines()).map(parse).collect()
}
