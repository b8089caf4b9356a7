//! Parses a worker's response to the optional `stack` request, which has the call stacks of its
//! threads. `fencepost test` uses them to find the code that sent a request, or that hangs.

use fencepost_reports::suite::Frame;
use serde::Deserialize;

/// The entry in `points` by which a worker declares support for `stack`. A new field would make an
/// older controller reject the worker.
pub const STACK: &str = "stack";
/// The entry in `points` by which a worker declares that it names the client of each stack.
pub const CLIENT_STACKS: &str = "client-stacks";

/// The call stack of one thread or task, without the frames of the kit and the standard library.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Stack {
    /// The stack's frames, innermost call first.
    pub frames: Vec<Frame>,
    /// Whether the thread is in the standard library's network code.
    #[serde(default)]
    pub io: bool,
    /// The client whose calls the thread runs, if the worker names one.
    pub client: Option<u32>,
}

/// Reads the response to `stack`. A response without a value has no stacks.
pub(super) fn parse(line: &[u8]) -> Result<Vec<Stack>, serde_json::Error> {
    #[derive(Deserialize)]
    struct Value {
        stacks: Vec<Stack>,
    }
    #[derive(Deserialize)]
    struct Response {
        value: Option<Value>,
    }
    let response: Response = serde_json::from_slice(line)?;
    Ok(response.value.map_or(Vec::new(), |value| value.stacks))
}
