//! Shortens client names in the checker's text, so that they match the rest of a report.
//!
//! The checker writes `worker 1, client 0`. Headlines and diagrams write `worker 1` if no two
//! clients of the finding share a worker, and this module applies that rule to the checker's text.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::words::without_padding;

/// Writes `server 0` for a leading `node:0`, and removes the padding of generated lock names.
pub(super) fn with_plain_names(text: &str) -> String {
    let text = without_padding(text);
    match text.strip_prefix("node:") {
        Some(rest) => format!("server {rest}"),
        None => text.into_owned(),
    }
}

/// Removes the client numbers from `texts`, unless a worker appears with two different clients.
pub(super) fn shorten(mut texts: Vec<&mut String>) {
    let mut clients = BTreeMap::new();
    for text in &texts {
        for (worker, client) in mentions(text) {
            if *clients.entry(worker).or_insert(&text[client.clone()]) != &text[client] {
                return;
            }
        }
    }
    for text in &mut texts {
        let suffixes: Vec<_> = mentions(text).map(|(_, client)| client).collect();
        for suffix in suffixes.into_iter().rev() {
            text.replace_range(suffix, "");
        }
    }
}

/// The number of each worker that is named with a client, and the position of its `, client N`.
/// Quoted text is a lock name, and is skipped.
fn mentions(text: &str) -> impl Iterator<Item = (&str, Range<usize>)> {
    const CLIENT: &str = ", client ";
    let is_digit = |c: char| c.is_ascii_digit();
    text.match_indices(CLIENT).filter_map(move |(at, _)| {
        let before = text[..at].trim_end_matches(is_digit);
        let after = text[at + CLIENT.len()..].trim_start_matches(is_digit);
        let is_quoted = before.matches('"').count() % 2 == 1;
        (before.ends_with("worker ") && !is_quoted)
            .then(|| (&text[before.len()..at], at..text.len() - after.len()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shortened(texts: [&str; 2]) -> [String; 2] {
        let mut texts = texts.map(String::from);
        shorten(texts.iter_mut().collect());
        texts
    }

    #[test]
    fn clients_of_different_workers_are_named_by_their_workers() {
        assert_eq!(
            shortened([
                "worker 0, client 12 and worker 10, client 1 wait",
                "worker 0, client 12 acquires lock \"worker 0, client 3\""
            ]),
            [
                "worker 0 and worker 10 wait",
                "worker 0 acquires lock \"worker 0, client 3\""
            ]
        );
    }

    #[test]
    fn clients_of_one_worker_keep_their_numbers() {
        let texts = ["worker 0, client 0 acquires", "worker 0, client 1 waits"];
        assert_eq!(shortened(texts), texts);
    }
}
