//! Messages such as "lock acquired", and words such as "success".
//!
//! A grant or a release is understood only if every word of its clause is known. "lock already
//! acquired" is therefore not taken for a grant. A refusal has no effect, so it may have any words.

use std::sync::{Arc, LazyLock};

use hashbrown::HashMap;

use super::names::{Role, has_word, meaning};
use super::time::duration;
use crate::EventType::{self, Fail, Info, Invoke, Ok};
use crate::Value;

#[derive(Clone, Copy, PartialEq)]
enum Word {
    /// A lock operation, and what the word says about its progress.
    Verb(&'static str, Option<EventType>),
    /// A word such as "removed", which is only such a verb if the text has no other and says
    /// "lock".
    Common(&'static str, Option<EventType>),
    Type(EventType),
    Noun,
    Filler,
}

const WORDS: &[(Word, &str)] = &[
    (
        Word::Verb("acquire", None),
        "acquire acquisition obtain trylock",
    ),
    (
        Word::Verb("acquire", Some(Ok)),
        "acquired obtained granted grant locked got",
    ),
    (
        Word::Verb("acquire", Some(Invoke)),
        "acquiring obtaining locking waiting",
    ),
    (Word::Verb("release", None), "release unlock"),
    (Word::Verb("release", Some(Ok)), "released unlocked freed"),
    (Word::Verb("release", Some(Invoke)), "releasing unlocking"),
    (Word::Verb("release", Some(Info)), "lost expired"),
    (
        Word::Verb("renew", None),
        "renew renewal extend refresh keepalive",
    ),
    (Word::Verb("renew", Some(Ok)), "renewed extended refreshed"),
    (
        Word::Verb("renew", Some(Invoke)),
        "renewing extending refreshing",
    ),
    (Word::Common("acquire", None), "get take claim"),
    (Word::Common("acquire", Some(Ok)), "claimed grabbed took"),
    (
        Word::Common("release", Some(Ok)),
        "dropped removed deleted relinquished",
    ),
    (Word::Type(Info), "info unknown timeout timed error"),
    (
        Word::Type(Fail),
        "fail failed failure busy denied refused rejected not unable cannot couldn false contended unavailable",
    ),
    (
        Word::Type(Invoke),
        "invoke invoked start started starting begin call request requested \
      requesting attempt attempting trying",
    ),
    (
        Word::Type(Ok),
        "ok success successful successfully succeeded true",
    ),
    (Word::Noun, "lock lease mutex"),
    (
        Word::Filler,
        "a the to for on of by with was has been could out try distributed redis in after \
      leader token fencing fence ttl owner key name resource ms s sec seconds milliseconds",
    ),
];

/// Words next to "lock" that qualify the event, and are not the lock's name.
const QUALIFIERS: &str = "already never still almost nearly again previously maybe twice is held \
                          stale read write shared exclusive taken will another other someone";

/// Words that say that another client has the lock, if they come with one of [`OCCUPIED`].
const OTHERS: &str = "already another other someone elsewhere skipping skipped retrying not";
const OCCUPIED: &str = "held taken owned locked available use";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phrase {
    /// A lock operation, and its progress if the words tell it.
    Operation(&'static str, Option<EventType>),
    /// It mentions a lock, and has a word that is not known.
    Unclear,
    Unrelated,
}

impl Phrase {
    pub(super) fn has_tense(self) -> bool {
        matches!(self, Phrase::Operation(_, Some(_)))
    }
}

fn lookup(word: &str) -> Option<Word> {
    static KNOWN: LazyLock<HashMap<&str, Word>> = LazyLock::new(|| {
        let spellings = |(word, texts): &(Word, &'static str)| {
            texts.split_ascii_whitespace().zip(std::iter::repeat(*word))
        };
        WORDS.iter().flat_map(spellings).collect()
    });
    match word.bytes().any(|b| b.is_ascii_uppercase()) {
        true => KNOWN.get(word.to_ascii_lowercase().as_str()).copied(),
        false => KNOWN.get(word).copied(),
    }
}

/// The type that one word stands for.
pub(super) fn event_type(word: &str) -> Option<EventType> {
    match (word, lookup(word.trim_start_matches(':'))) {
        // The statuses of HTTP.
        ("200" | "201" | "204", _) => Some(Ok),
        ("409" | "423", _) => Some(Fail),
        (_, Some(Word::Type(kind))) if !has_word("true false", &word.to_lowercase()) => Some(kind),
        _ => None,
    }
}

/// Whether a word says something about an operation.
pub(super) fn is_known(word: &str) -> bool {
    lookup(word).is_some_and(|word| word != Word::Filler)
}

/// Whether a text has a verb such as "acquire" or "released".
pub(super) fn has_verb(text: &str) -> bool {
    words(text)
        .iter()
        .any(|word| matches!(lookup(word), Some(Word::Verb(..))))
}

/// Whether a text says "lock", "lease" or "mutex".
pub(super) fn has_noun(text: &str) -> bool {
    let is_noun = |word: &String| lookup(word) == Some(Word::Noun);
    words(text).iter().any(is_noun)
}

/// Whether a text begins like "Released after …", so that its object may be left out.
pub(super) fn starts_with_verb(text: &str) -> bool {
    let first = words(text).first().and_then(|word| lookup(word));
    matches!(first, Some(Word::Verb("acquire" | "release", Some(Ok))))
}

/// The progress that a text tells, even if some of its words are not known.
pub(super) fn tense(text: &str) -> Option<EventType> {
    let told = |word: &String| match lookup(word)? {
        Word::Verb(_, tense) => tense,
        Word::Type(kind) => Some(kind),
        _ => None,
    };
    let words = words(text);
    let told: Vec<EventType> = words.iter().filter_map(told).collect();
    // "request granted" is a grant, and "acquiring ok" is not.
    let is_done = |word: &String| matches!(lookup(word), Some(Word::Verb(_, Some(Ok))));
    let third = if words.iter().any(is_done) {
        Ok
    } else {
        Invoke
    };
    [Info, Fail, third, Ok]
        .into_iter()
        .find(|kind| told.contains(kind))
}

/// Whether the words say that an acquire was refused, as in "could not get lock within 5 s" or
/// "lock is held by another host".
fn is_refusal(words: &[String]) -> bool {
    let has = |list: &str| words.iter().any(|word| has_word(list, word));
    let (mut is_negated, mut is_refused) = (false, false);
    for (n, word) in words.iter().enumerate() {
        let is_state = n > 0 && has_word("already is s", &words[n - 1]);
        match lookup(word) {
            Some(Word::Verb("acquire", None | Some(Invoke)) | Word::Common("acquire", None)) => {
                is_refused |= is_negated
            }
            Some(Word::Verb("acquire", Some(Ok))) if is_state => {}
            Some(Word::Verb(..) | Word::Common(..) | Word::Type(Info)) => return false,
            other => is_negated |= other == Some(Word::Type(Fail)),
        }
    }
    // "lock not held" is about a release, and "taken over from another" is a grant.
    let is_other = has("not") && has("held owned") || has("over from");
    let is_occupied = has(OCCUPIED) && has(OTHERS) && !is_other;
    is_refused || is_occupied || has("busy contended unavailable")
}

pub(super) fn parse(text: &str) -> Phrase {
    let words = words(text);
    let (mut verbs, mut common, mut noun, mut unknown) = (Vec::new(), None, false, false);
    for (n, word) in words.iter().enumerate() {
        match lookup(word) {
            Some(Word::Verb(f, _)) => verbs.push(f),
            // As in "released lock, took 5 ms".
            _ if n > 0 && word == "took" => {}
            Some(Word::Common(f, done)) => unknown |= common.replace((f, done)).is_some(),
            Some(other) => noun |= other == Word::Noun,
            None => unknown = true,
        }
    }
    verbs.dedup();
    match (&verbs[..], common) {
        ([], None | Some((_, None))) if !noun => Phrase::Unrelated,
        _ if (noun || words.iter().any(|word| word == "locked")) && is_refusal(&words) => {
            Phrase::Operation("acquire", Some(Fail))
        }
        _ if unknown => Phrase::Unclear,
        ([], Some((f, done))) if noun => Phrase::Operation(f, tense(text).or(done)),
        (_, Some(_)) => Phrase::Unclear,
        // "acquired with timeout" may be a grant.
        (["acquire"], _)
            if tense(text) == Some(Info)
                && words.iter().any(|w| w.ends_with("ed") && has_verb(w)) =>
        {
            Phrase::Unclear
        }
        ([f], _) => Phrase::Operation(f, tense(text)),
        // "lock failed" is about an acquire, but "lease ok" could be about anything.
        ([], _) if words.iter().any(|word| word == "lock") => {
            Phrase::Operation("acquire", tense(text))
        }
        _ => Phrase::Unclear,
    }
}

/// The one clause of a message that reports an operation, as in "Job done, lock released". The
/// others must have no word that could take it back. `plain` removes the names from a clause.
pub(super) fn main_clause(text: &str, plain: impl Fn(&str) -> Arc<str>) -> Option<Arc<str>> {
    let is_neutral = |clause: &&str| {
        words(clause).iter().all(|word| match lookup(word) {
            Some(Word::Verb(..) | Word::Type(Fail | Info)) => false,
            _ => !has_word(OTHERS, word) && !has_word("but no never would dry stale", word),
        })
    };
    let clauses = text
        .split(", ")
        .flat_map(|part| part.split("; "))
        .flat_map(|part| part.split(". "));
    let mut telling = clauses.filter(|clause| !is_neutral(clause));
    let main = plain(telling.next()?);
    (telling.next().is_none() && has_noun(text) && parse(&main).has_tense()).then_some(main)
}

/// The words of `lock_acquired`, `LockAcquired` or `Lock 7 acquired.` in lower case, without those
/// that have digits. A word of a sentence that has a digit, such as `web-0`, is left out whole.
fn words(text: &str) -> Vec<String> {
    let mut spaced = String::new();
    let is_sentence = text.contains(' ');
    for word in text
        .split(' ')
        .filter(|word| !(is_sentence && has_digit(word)))
    {
        let mut after_lower = true;
        for c in word.chars() {
            if c.is_uppercase() && after_lower {
                spaced.push(' ');
            }
            after_lower = c.is_lowercase();
            spaced.extend(c.to_lowercase());
        }
        spaced.push(' ');
    }
    let all = spaced.split(|c: char| !c.is_alphanumeric());
    all.filter(|word| !word.is_empty() && !has_digit(word))
        .map(String::from)
        .collect()
}

pub(super) fn has_digit(word: &str) -> bool {
    word.contains(char::is_numeric)
}

/// A word of a message without the punctuation around it.
pub(super) fn unquoted(word: &str) -> &str {
    word.trim_matches(|c| "\"'`.,:;!()[]{}<>".contains(c))
}

/// The values in a message, as fields. "web-0 acquired lock orders with token 7" has `msg.host`,
/// `msg.lock` and `msg.token`. A number that nothing explains is `msg.other`.
pub(super) fn values(text: &str) -> Vec<(&'static str, String)> {
    let mut found: Vec<(&str, String)> = Vec::new();
    if !text.contains(' ') || parse(text) == Phrase::Unrelated {
        return found;
    }
    let all: Vec<&str> = text
        .split(' ')
        .filter(|word| !unquoted(word).is_empty())
        .collect();
    for (n, written) in all.iter().enumerate() {
        let word = unquoted(written);
        let at = |n: Option<usize>| n.and_then(|n| all.get(n)).map_or("", |word| unquoted(word));
        let (mut before, after) = (at(n.checked_sub(1)).to_lowercase(), at(Some(n + 1)));
        // In "lock acquired, processing", a new clause starts.
        if n > 0 && all[n - 1].ends_with([',', ';', '.']) {
            before = ",".into();
        }
        let is_vocabulary = || words(word).iter().all(|word| lookup(word).is_some());
        if !has_digit(word) && is_vocabulary() || has_word(QUALIFIERS, word) {
            continue;
        }
        let with_unit = |text: String| {
            Some(text).filter(|text| {
                has_digit(word)
                    && duration(&Value::Str((**text).into()))
                        .is_some_and(|(_, unit)| unit.is_some())
            })
        };
        let time = with_unit(format!("{word}{after}")).or_else(|| with_unit(word.into()));
        let follows_name = found.last().is_some_and(|(name, value)| {
            *name == "msg.lock" && value.eq_ignore_ascii_case(&before)
        });
        let name = match (&*before, meaning(&before).role) {
            ("for" | "of" | "ttl" | "lease", _) if time.is_some() => "msg.ttl",
            _ if time.is_some() => continue,
            // As in "lock for order 17".
            _ if follows_name && has_digit(word) && !has_digit(&before) => "msg.lock",
            (_, Role::Fence) => "msg.token",
            (_, Role::Owner) => "msg.owner",
            ("by", _) if has_digit(word) || after.is_empty() => "msg.owner",
            ("", _) if has_digit(word) && !written.starts_with(['[', '\'', '"']) => "msg.host",
            ("for" | "on" | "name", _) | (_, Role::Key) => "msg.lock",
            _ if matches!(
                lookup(&before),
                Some(Word::Verb(..) | Word::Common(..) | Word::Noun)
            ) =>
            {
                "msg.lock"
            }
            _ if written.starts_with(['[', '\'', '"']) => "msg.lock",
            ("", _) if lookup(after) == Some(Word::Noun) => "msg.lock",
            _ if has_digit(word) => "msg.other",
            _ => continue,
        };
        let value = time.unwrap_or_else(|| word.to_owned());
        match found.iter_mut().find(|(other, _)| *other == name) {
            // In "lock 1402 acquired on /tmp/a.lock", the number is the address of an object.
            Some((_, first)) if word.starts_with('/') && first.parse::<u64>().is_ok() => {
                *first = value
            }
            // Two plain words are more likely prose than a name.
            Some((_, first)) if has_digit(word) => *first = format!("{first} {value}"),
            Some(_) => {}
            None => found.push((name, value)),
        }
    }
    found
}
