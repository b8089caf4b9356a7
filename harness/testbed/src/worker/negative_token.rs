//! Handles a fencing token below zero, which the worker protocol cannot express.
//!
//! A counter that has overflowed or has been set back can produce such a token. That is a bug of
//! the lock and not of its worker, so it must not end the run. The token is refused: its grant has
//! none, and the history keeps the number for the check `fence-monotonic`.

use fencepost_workloads::protocol::{Answer, FromWorker, OpName, Reply};
use serde_json::Value;

/// Parses a line without its negative tokens. Returns `None` if it has none, or has another error.
pub(super) fn parse(line: &[u8], op_of: impl Fn(u64) -> Option<OpName>) -> Option<FromWorker> {
    let mut message: Value = serde_json::from_slice(line).ok()?;
    let token = remove(&mut message)?;

    let mut parsed = FromWorker::parse(&serde_json::to_vec(&message).ok()?, op_of).ok()?;
    if let FromWorker::Reply(Reply {
        answer: Answer::Granted(granted),
        ..
    }) = &mut parsed
    {
        granted.negative_fence = Some(token);
    }
    Some(parsed)
}

/// Replaces the negative tokens anywhere in `value` by null, and returns the lowest of them.
fn remove(value: &mut Value) -> Option<i64> {
    match value {
        Value::Array(items) => items.iter_mut().filter_map(remove).min(),
        Value::Object(fields) => {
            let own = match fields.get("fence") {
                Some(Value::String(digits)) => digits.parse().ok(),
                other => other.and_then(Value::as_i64),
            };
            let own = own.filter(|token| *token < 0);
            if own.is_some() {
                fields.insert("fence".into(), Value::Null);
            }
            fields.values_mut().filter_map(remove).chain(own).min()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn parsed(op: OpName, value: Value) -> Option<Answer> {
        let line = json!({"id": 1, "type": "ok", "value": value}).to_string();
        match parse(line.as_bytes(), |_| Some(op))? {
            FromWorker::Reply(reply) => Some(reply.answer),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_grant_keeps_its_negative_token_aside() {
        for token in [json!(-2), json!("-2")] {
            let answer = parsed(OpName::Acquire, json!({"owner": "a", "fence": token}));

            let Some(Answer::Granted(granted)) = answer else {
                panic!("{answer:?}");
            };
            assert_eq!((granted.fence, granted.negative_fence), (None, Some(-2)));
        }
    }

    #[test]
    fn other_errors_stay_errors() {
        let grant = json!({"owner": "a", "fence": 1.5, "ttl_ms": -1});

        assert_eq!(parsed(OpName::Acquire, grant), None);
    }
}
