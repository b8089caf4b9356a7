//! Handles a fencing token below zero, which the worker protocol cannot express.
//!
//! A counter that has overflowed or has been set back can produce such a token. That is a bug of
//! the lock and not of its worker, so it must not end the run. The token is recorded as 0, which is
//! lower than every earlier valid token or equal to it, and the checks then report the order.

use std::sync::Once;

use serde_json::Value;

/// Returns the line with each negative token replaced by 0, or `None` if it has no such token.
pub(super) fn replace(line: &[u8], worker: usize) -> Option<Vec<u8>> {
    static WARNED: Once = Once::new();

    let mut message: Value = serde_json::from_slice(line).ok()?;
    let token = raise_to_zero(&mut message)?;
    WARNED.call_once(|| {
        tracing::warn!(
            "worker {worker} reported the fencing token {token}; a token cannot be negative, so each such token is recorded as 0"
        );
    });
    serde_json::to_vec(&message).ok()
}

/// Replaces the negative tokens anywhere in `value`, and returns the lowest of them.
fn raise_to_zero(value: &mut Value) -> Option<i64> {
    match value {
        Value::Array(items) => items.iter_mut().filter_map(raise_to_zero).min(),
        Value::Object(fields) => {
            let own = fields
                .get("fence")
                .and_then(Value::as_i64)
                .filter(|token| *token < 0);
            if own.is_some() {
                fields.insert("fence".into(), 0.into());
            }
            fields
                .values_mut()
                .filter_map(raise_to_zero)
                .chain(own)
                .min()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn replaced(message: &Value) -> Option<Value> {
        let line = replace(message.to_string().as_bytes(), 0)?;
        Some(serde_json::from_slice(&line).unwrap())
    }

    #[test]
    fn only_negative_tokens_are_replaced() {
        let claims = |a: i64, b: i64| json!({"value": {"claims": [{"fence": a}, {"fence": b}]}});
        assert_eq!(replaced(&claims(-2, 7)), Some(claims(0, 7)));
        assert_eq!(replaced(&claims(2, 7)), None);
        assert_eq!(
            replaced(&json!({"value": {"ttl_ms": -1, "fence": 1.5}})),
            None
        );
    }
}
