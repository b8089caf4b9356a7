//! Tells a program's requests apart without knowing what they mean.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use fencepost_proxy::{Purpose, is_read};
pub(crate) use fencepost_reports::suite::CALLS;
use serde::{Deserialize, Serialize};

/// The first words of the requests that only prepare or wind up others.
const FRAMING: &str = "begin start savepoint release set use deallocate discard reset sync \
    terminate quit endsessions script info";
const ENDING: &str = "commit end rollback abort committransaction aborttransaction";
/// The first words of the requests that usually only read, in SQL, HTTP, Redis and MongoDB.
const READING: &str = "select show get head options mget hmget hgetall lrange llen smembers \
    sismember scard zrange zscore zcard scan keys type find aggregate count distinct getmore";
/// A statement with one of these takes a lock or changes something, although it begins as a read.
const CHANGING: [&str; 7] = [
    "lock(",
    "lock_shared(",
    " for update",
    " for no key",
    " for share",
    "nextval",
    "; ",
];

/// What requests have in common that the same line of a program sends. It is a hash, so that
/// masking a saved folder cannot change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Shape(u32);

impl Shape {
    fn of(parts: [&str; 3]) -> Shape {
        let mut hasher = DefaultHasher::new();
        parts.hash(&mut hasher);
        Shape(hasher.finish() as u32)
    }
}

/// The two shapes that a request can be known by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shapes {
    pub command: Shape,
    /// For a command of one word, such as Redis's `SET`, this also depends on its key.
    pub with_key: Shape,
}

impl Shapes {
    pub(crate) fn new(service: &str, signature: &str, command: &str, text: &str) -> Shapes {
        let key = text.split(' ').nth(1).filter(|_| !command.contains(' '));
        Shapes {
            command: Shape::of([service, signature, ""]),
            with_key: Shape::of([service, signature, &without_ids(key.unwrap_or_default())]),
        }
    }

    /// A key is part of the shape only if it is among those that recur from run to run.
    pub(crate) fn among(self, recurring: &BTreeSet<Shape>) -> Shape {
        if recurring.contains(&self.with_key) {
            self.with_key
        } else {
            self.command
        }
    }
}

/// Replaces each word that may be an id by `*`. Such a word has a digit, or is one of the
/// hexadecimal groups of a UUID, which may by chance have none.
pub(crate) fn without_ids(text: &str) -> String {
    let mut general = String::new();
    for part in text.split_inclusive(|c: char| !c.is_alphanumeric()) {
        let word = part.trim_end_matches(|c: char| !c.is_alphanumeric());
        let is_group =
            [4, 8, 12].contains(&word.len()) && word.chars().all(|c| c.is_ascii_hexdigit());
        let is_id = is_group || word.contains(|c: char| c.is_ascii_digit());
        general.push_str(if is_id { "*" } else { word });
        general.push_str(&part[word.len()..]);
    }
    general
}

/// What a request probably does. A wrong guess changes only where the copies are stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Role {
    Keepalive,
    Framing,
    Read,
    Write,
    /// It ends a transaction.
    Ending,
}

impl Role {
    pub(crate) fn of(purpose: Purpose, command: &str) -> Role {
        let lower = command.to_lowercase();
        let first = lower.split([' ', '(']).next().unwrap_or_default();
        let begins_with = |words: &str| words.split_whitespace().any(|word| word == first);

        if purpose != Purpose::Operation {
            Role::Keepalive
        } else if lower == "set" || CHANGING.iter().any(|part| lower.contains(part)) {
            // A SET without further words is that of Redis.
            Role::Write
        } else if begins_with(ENDING) {
            Role::Ending
        } else if begins_with(FRAMING) {
            Role::Framing
        } else if begins_with(READING) || is_read(command) {
            Role::Read
        } else {
            Role::Write
        }
    }

    /// Whether it shows which way the program has gone. Every way has the other requests.
    pub(crate) fn is_telling(self) -> bool {
        matches!(self, Role::Read | Role::Write)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_select_that_locks_is_a_write() {
        for (command, role) in [
            ("SELECT * FROM jobs", Role::Read),
            ("select pg_try_advisory_lock(?)", Role::Write),
            ("SELECT id FROM jobs FOR UPDATE", Role::Write),
            ("SET search_path = ?", Role::Framing),
            ("SET", Role::Write),
            ("BEGIN; UPDATE jobs SET a = ?", Role::Write),
            ("COMMIT", Role::Ending),
            ("GET /rates", Role::Read),
            ("POST /transfers", Role::Write),
        ] {
            assert_eq!(Role::of(Purpose::Operation, command), role, "{command}");
        }
    }

    #[test]
    fn a_key_counts_without_its_ids() {
        let shape = |text| Shapes::new("redis", "SET", "SET", text).with_key;

        assert_eq!(shape("SET lock:job:17 a"), shape("SET lock:job:4f2 b"));
        assert_eq!(without_ids("job:3f2a9c1e-abcd-4e21"), "job:*-*-*");
        assert_ne!(shape("SET lock:job:17 a"), shape("SET total a"));
    }
}
