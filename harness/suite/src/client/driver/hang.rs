//! Finds the line at which an overdue call is stuck. It takes several stacks, because a call that
//! spins is at a different line each time.

use std::time::Duration;

use fencepost_reports::suite::{Frame, Hang};
use fencepost_testbed::worker::stack::Stack;

use super::call_site;
use super::case::ClientCase;
use crate::lock::SLACK;
use crate::workers::now;
use crate::workers::recorder::Call;
use crate::workers::stacks::is_driver;

const SAMPLES: usize = 12;
const INTERVAL: Duration = Duration::from_millis(7);

/// Samples the stacks of the call's worker, and returns the place at which the call is stuck.
pub(super) async fn locate_hang(case: &mut ClientCase, call: Call) -> Option<Hang> {
    let actor = case.recorder.calls[call].actor;
    let process = case.recorder.process(actor)?.clone();

    let mut samples = Vec::new();
    while samples.len() < SAMPLES && process.ask_stacks() {
        case.sleep_until(now() + INTERVAL).await.ok()?;
        let stacks = case.wait(now() + SLACK, "the stacks come", |_| process.stacks());
        let stacks = stacks.await.ok()?;

        let record = &case.recorder.calls[call];
        let frames = frames_of(stacks, record.client, record.f.name());
        samples.push(call_site::without_helpers(case, frames));
    }

    common_place(samples)
}

/// The frames of this client's thread. A call may also run on a task or thread that no client
/// owns. Such stacks count if they are inside `method`, and are all in one place.
fn frames_of(stacks: Vec<Stack>, client: u32, method: &str) -> Vec<Frame> {
    let is_entry = |frame: &Frame| {
        let function = frame.function.to_lowercase().replace('_', "");
        function == method || function == "withlock"
    };
    let (mut candidates, mut others): (Vec<_>, Vec<_>) = stacks
        .into_iter()
        .partition(|stack| stack.client == Some(client));
    if candidates.is_empty() {
        others.retain(|stack| stack.client.is_none() && stack.frames.iter().any(is_entry));
        candidates = others;
    }

    for stack in &mut candidates {
        stack.frames.retain(|frame| !is_driver(frame));
    }
    candidates.dedup_by(|stack, previous| stack.frames == previous.frames);

    match &candidates[..] {
        [only] => only.frames.clone(),
        _ => Vec::new(),
    }
}

/// Locates a hung call: keeps the outer frames that all samples share, and the first that differs.
fn common_place(samples: Vec<Vec<Frame>>) -> Option<Hang> {
    let mut samples = samples.into_iter().filter(|frames| !frames.is_empty());
    let mut hang = Hang::default();
    let mut frames = samples.next()?;

    for sample in samples {
        let callers = frames.iter().rev().zip(sample.iter().rev());
        let shared = callers
            .take_while(|(kept, sampled)| kept == sampled)
            .count();
        hang.is_loop |= sample != frames;
        frames.drain(..frames.len().saturating_sub(shared + 1));
    }

    hang.source.frames = frames;
    Some(hang)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn stack(client: Option<u32>, lines: &[u32]) -> Stack {
        let frame = |line| json!({"file": "lock.py", "line": line, "function": "acquire"});
        let frames: Vec<_> = lines.iter().map(frame).collect();
        serde_json::from_value(json!({"client": client, "frames": frames})).unwrap()
    }

    #[test]
    fn the_call_of_another_client_is_never_taken_for_the_hung_one() {
        let line = |stacks| frames_of(stacks, 1, "acquire").first().map(|f| f.line);
        assert_eq!(line(vec![stack(None, &[5]), stack(Some(1), &[7])]), Some(7));
        assert_eq!(line(vec![stack(None, &[5]), stack(Some(0), &[7])]), Some(5));
        assert_eq!(line(vec![stack(None, &[5]), stack(None, &[7])]), None);
    }

    #[test]
    fn a_call_that_moves_is_placed_in_the_function_with_its_loop() {
        let frames = |lines| stack(None, lines).frames;
        let stuck = common_place(vec![frames(&[30, 11, 1]); 2]).unwrap();
        assert_eq!((stuck.is_loop, stuck.source.frames.len()), (false, 3));
        let spin = common_place(vec![frames(&[30, 11, 1]), frames(&[40, 12, 1])]).unwrap();
        assert_eq!((spin.is_loop, spin.source.frames), (true, frames(&[11, 1])));
    }
}
