//! The guarantees that are assumed of a lock service if its system file neither declares them nor
//! inherits them with `like`. For example, its grants are not assumed to be durable. No default
//! lets a violation pass: only a weakness that the user declares does.

use crate::system::Facts;

#[must_use]
pub(crate) fn least(name: &str, nodes: usize) -> Facts {
    Facts {
        durable: false,
        asynchronous: nodes > 1,
        ..Facts::leased(name)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use fencepost_workloads::protocol::Promises;

    use super::*;

    #[test]
    fn what_is_not_said_is_taken_for_the_worse() {
        let facts = Promises::default().over(least("x", 3));
        assert!(!facts.fence && !facts.fifo && !facts.durable && facts.asynchronous);
        assert_eq!(facts.granularity_ms, 1);
        let said: Promises = toml::from_str("fence = true\ngranularity = \"5ms\"").unwrap();
        let facts = said.over(least("x", 1));
        assert!(facts.fence && facts.lease && !facts.asynchronous);
        assert_eq!(facts.granularity_ms, 5);
    }
}
