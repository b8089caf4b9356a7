//! Finds a client that mistook a late response for the response to its next request. For example, a
//! handshake times out, the client sends an acquire on the same connection, and it reports the
//! handshake's error as the result of the acquire.
//!
//! If the late response looks like a grant, the checker sees two holders. If it is an error, the
//! bug shows only in the trace, which lists the clients' requests, responses and results in order.
//! This module looks for the second kind.

use fencepost_reports::suite::{Effect, Failure, LineKind, STALE_RESPONSE, TraceLine};

/// A shorter response, such as `OK` or `nil`, can be part of an error message by chance.
const SHORTEST_RESPONSE: usize = 16;

/// The failure of the first operation that reported a delayed response as its own error.
pub(super) fn find(trace: &[TraceLine], method: &str) -> Option<Failure> {
    let mut delayed = (0..trace.len()).filter(|&at| trace[at].effect == Some(Effect::Delays));
    delayed.find_map(|at| mistaken_response(trace, at, method))
}

/// The failure, if the client mistook the delayed response of line `at` for that of a later
/// request.
fn mistaken_response(trace: &[TraceLine], at: usize, method: &str) -> Option<Failure> {
    let late = &trace[at];
    let response = (late.response.as_deref()).filter(|r| r.len() >= SHORTEST_RESPONSE)?;

    // The operation's last request must have got a different response.
    let (requests, result) = rest_of_operation(&trace[at..])?;
    let last = requests.last()?;
    let own_response = last.response.as_deref().filter(|own| *own != response)?;

    // The operation must have reported the late response, and only because of the delay.
    if !result.text.contains(response) || !is_ignored_when_prompt(trace, late, response) {
        return None;
    }

    let explanation = format!(
        "{} reported \"{response}\", the late response to {}, although the server answered \
         its last request with {own_response}",
        late.actor, late.text
    );
    Some(Failure::new(
        STALE_RESPONSE,
        method,
        explanation,
        result.time,
    ))
}

/// The requests that the client of the first line sends until its call returns, and the line with
/// the result of that call. Returns `None` if the call never returns.
fn rest_of_operation(lines: &[TraceLine]) -> Option<(Vec<&TraceLine>, &TraceLine)> {
    let actor = &lines.first()?.actor;
    let mut requests = Vec::new();
    for line in lines.iter().filter(|line| line.actor == *actor) {
        match line.kind {
            LineKind::Request => requests.push(line),
            LineKind::Result | LineKind::Refusal => return Some((requests, line)),
            _ => {}
        }
    }
    None
}

/// Whether the same request also got `response` without a delay, in an operation that did not
/// report it. Otherwise, the client may be right to fail because of that response.
fn is_ignored_when_prompt(trace: &[TraceLine], late: &TraceLine, response: &str) -> bool {
    trace.iter().enumerate().any(|(at, line)| {
        (&line.actor, &line.text, &line.response) == (&late.actor, &late.text, &late.response)
            && line.disturbed.is_none()
            && rest_of_operation(&trace[at..])
                .is_some_and(|(_, result)| !result.text.contains(response))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const UNKNOWN: &str = "ERR unknown subcommand 'setinfo'";

    /// A handshake and an acquire on a new connection.
    fn operation(is_delayed: bool, result: &str) -> Vec<TraceLine> {
        let line = |kind, text: &str, response: Option<&str>| {
            let mut line = TraceLine::new(0, "A".into(), kind, text.into());
            line.response = response.map(Into::into);
            line
        };
        let mut handshake = line(LineKind::Request, "CLIENT SETINFO", Some(UNKNOWN));
        handshake.effect = is_delayed.then_some(Effect::Delays);
        handshake.disturbed = is_delayed.then(|| "response delayed 3.0 s".into());
        let acquire = line(LineKind::Request, "SET lock A NX", Some("nil"));
        vec![handshake, acquire, line(LineKind::Result, result, None)]
    }

    #[test]
    fn an_error_is_stale_only_if_the_client_ignores_it_without_the_delay() {
        let is_found = |delayed: &str, prompt: &str| {
            let trace = [operation(true, delayed), operation(false, prompt)].concat();
            find(&trace, "acquire").is_some()
        };
        assert!(is_found(UNKNOWN, "is refused the lock"));
        assert!(!is_found(UNKNOWN, UNKNOWN));
        assert!(!is_found("i/o timeout", "is refused the lock"));
        assert!(find(&operation(true, UNKNOWN), "acquire").is_none());
    }
}
