//! Messages such as "lock acquired", and words such as "success".
//!
//! A message is understood only if every word of it is known. "lock already acquired" is therefore
//! not taken for a grant.

use super::names::has_word;
use crate::EventType::{self, Fail, Info, Invoke, Ok};

/// A lock operation, the words for it, and what those words say about its progress.
const VERBS: &[(&str, &str, Option<EventType>)] = &[
    ("acquire", "acquire acquisition obtain trylock", None),
    (
        "acquire",
        "acquired obtained granted grant locked got",
        Some(Ok),
    ),
    (
        "acquire",
        "acquiring obtaining locking waiting",
        Some(Invoke),
    ),
    ("release", "release unlock", None),
    ("release", "released unlocked freed", Some(Ok)),
    ("release", "releasing unlocking", Some(Invoke)),
    ("release", "lost expired", Some(Info)),
    ("renew", "renew renewal extend refresh keepalive", None),
    ("renew", "renewed extended refreshed", Some(Ok)),
    ("renew", "renewing extending refreshing", Some(Invoke)),
];

/// Words for the type of an event. If a message has several, the first row decides.
const TYPES: &[(EventType, &str)] = &[
    (Info, "info unknown timeout timed error"),
    (
        Fail,
        "fail failed failure busy denied refused rejected not unable cannot",
    ),
    (
        Invoke,
        "invoke invoked start started starting begin call request requested requesting attempt \
         attempting trying",
    ),
    (Ok, "ok success successful successfully succeeded"),
];

const NOUNS: &str = "lock lease mutex";
const FILLERS: &str = "a the to for on of by with was has been could out try distributed token";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phrase {
    /// A lock operation, and its progress if the words tell it.
    Operation(&'static str, Option<EventType>),
    /// It mentions a lock, and has a word that is not known.
    Unclear,
    Unrelated,
}

/// The type that one word stands for.
pub(super) fn event_type(word: &str) -> Option<EventType> {
    let word = word.trim_start_matches(':').to_lowercase();
    let entry = TYPES.iter().find(|(_, words)| has_word(words, &word));
    entry.map(|(kind, _)| *kind)
}

/// Whether a word says something about an operation.
pub(super) fn is_known(word: &str) -> bool {
    let word = word.to_lowercase();
    VERBS.iter().any(|verb| has_word(verb.1, &word))
        || has_word(NOUNS, &word)
        || event_type(&word).is_some()
}

/// Whether a message has a verb that tells an operation's progress, such as "acquired".
pub(super) fn has_tense(text: &str) -> bool {
    let tensed = || VERBS.iter().filter(|verb| verb.2.is_some());
    words(text)
        .iter()
        .any(|word| tensed().any(|verb| has_word(verb.1, word)))
}

/// The `42` of "acquired lock 42", which [`parse`] skips.
pub(super) fn lock_number(text: &str) -> Option<&str> {
    let is_noun = |word: &str| NOUNS.split(' ').any(|noun| noun.eq_ignore_ascii_case(word));
    let mut rest = text.split(' ').skip_while(|word| !is_noun(word));
    let next = rest.nth(1)?.trim_matches(|c: char| !c.is_alphanumeric());
    next.contains(char::is_numeric).then_some(next)
}

pub(super) fn parse(text: &str) -> Phrase {
    let (mut verbs, mut types, mut noun, mut unknown) = (Vec::new(), Vec::new(), false, false);
    for word in words(text) {
        if let Some((f, _, tense)) = VERBS.iter().find(|verb| has_word(verb.1, &word)) {
            verbs.push(*f);
            types.extend(*tense);
        } else if let Some(kind) = event_type(&word) {
            types.push(kind);
        } else if has_word(NOUNS, &word) {
            noun = true;
        } else {
            unknown |= !has_word(FILLERS, &word);
        }
    }
    verbs.dedup();
    let mut by_priority = TYPES.iter().map(|(kind, _)| *kind);
    let kind = by_priority.find(|kind| types.contains(kind));
    match verbs[..] {
        [] if !noun => Phrase::Unrelated,
        _ if unknown => Phrase::Unclear,
        [f] => Phrase::Operation(f, kind),
        // "lock failed" is about an acquire, but "lease ok" could be about anything.
        [] if words(text).iter().any(|word| word == "lock") => Phrase::Operation("acquire", kind),
        _ => Phrase::Unclear,
    }
}

/// The words of `lock_acquired`, `LockAcquired` or `Lock 7 acquired.` in lower case, without those
/// that have digits.
fn words(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut after_lower = false;
    for c in text.chars() {
        if c.is_uppercase() && after_lower {
            spaced.push(' ');
        }
        after_lower = c.is_lowercase();
        spaced.extend(c.to_lowercase());
    }
    let all = spaced.split(|c: char| !c.is_alphanumeric());
    all.filter(|word| !word.is_empty() && !word.contains(char::is_numeric))
        .map(String::from)
        .collect()
}
