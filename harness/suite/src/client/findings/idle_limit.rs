//! Writes the note about a holder whose server would close its connection in a long hold. No case
//! can last that long, and a jump of the server's clock does not shorten the timeout of a socket.

use std::path::Path;

use fencepost_history::F;
use fencepost_history::stamp::millis;
use fencepost_reports::suite::{LineKind, TraceLine, read_trace};

use super::foreign_write::requests_of_a;
use super::past::Past;

/// The case in which A holds the lock for the longest time without a fault.
const LONG_HOLD: &str = "long-hold";

/// A holder counts as silent if it sends nothing for this long.
const SILENCE_MS: u64 = 2000;

/// A lock that ends with its connection, on a server that closes idle connections by default.
struct Limit {
    /// The call that takes the lock, in upper case.
    call: &'static str,
    setting: &'static str,
    default: &'static str,
}

const LIMITS: &[Limit] = &[Limit {
    call: "GET_LOCK(",
    setting: "wait_timeout",
    default: "8 hours",
}];

/// The note for the case named `case`, whose folder is `dir`.
pub(super) fn note(dir: &Path, case: &str) -> Option<String> {
    if case != LONG_HOLD {
        return None;
    }

    let past = Past::read(dir, i64::MAX);
    let calls = Vec::from_iter(past.calls_of_a());
    let holds = calls.windows(2).filter(|pair| pair[1].f == F::Release);
    let holds = holds.map(|pair| pair[0].ended()..pair[1].invoked);
    let longest = holds.max_by_key(|hold| hold.end.saturating_sub(hold.start))?;
    of_hold(&read_trace(dir).ok()?, longest)
}

fn of_hold(trace: &[TraceLine], hold: std::ops::Range<i64>) -> Option<String> {
    let sends = |text: &str| {
        let text = text.to_uppercase();
        requests_of_a(trace).any(|line| line.text.to_uppercase().contains(&text))
    };
    let Limit {
        setting, default, ..
    } = (LIMITS.iter()).find(|limit| sends(limit.call) && !sends(limit.setting))?;

    let is_traffic = |line: &TraceLine| {
        line.actor == "A" && matches!(line.kind, LineKind::Request | LineKind::Keepalive)
    };
    let is_silent = hold.end.saturating_sub(hold.start) >= millis(SILENCE_MS)
        && !trace
            .iter()
            .any(|line| is_traffic(line) && hold.contains(&line.time));
    is_silent.then(|| {
        format!(
            "A holder sent nothing during its hold. The server closes a connection that is idle \
             for `{setting}` ({default} by default), which frees the lock without telling its \
             holder. If a hold can last that long, ping the connection or raise that limit."
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_silent_holder_that_keeps_the_limit_gets_the_note() {
        let request =
            |ms, text: &str| TraceLine::new(millis(ms), "A".into(), LineKind::Request, text.into());
        let has_note = |other: TraceLine| {
            let trace = [request(1, "select get_lock('a', 0)"), other];
            of_hold(&trace, millis(2)..millis(2500)).is_some()
        };

        assert!(has_note(request(2600, "SELECT RELEASE_LOCK('a')")));
        assert!(!has_note(request(900, "SELECT 1")));
        assert!(!has_note(request(0, "SET SESSION wait_timeout = 86400")));
    }
}
