//! Recognises lock operations and their results in log text, such as "lock acquired" or "success".
//!
//! A grant or a release is understood only if every word of its clause is known. "lock already
//! acquired" is therefore not taken for a grant. A refused acquire does not change who holds the
//! lock, so it is recognised even if some of its words are unknown.

use std::borrow::Cow;
use std::sync::{Arc, LazyLock};

use hashbrown::HashMap;

use self::Word::{Common, Filler, Noun, Type, Verb};
use super::names::{Role, has_word, meaning};
use super::time::duration;
use crate::EventType::{self, Fail, Info, Invoke, Ok};
use crate::Value;

#[derive(Clone, Copy, PartialEq)]
enum Word {
    /// A lock operation, and what the word says about its progress.
    Verb(&'static str, Option<EventType>),
    /// A common word such as "removed". It names a lock operation only if the text contains "lock"
    /// and no other verb.
    Common(&'static str, Option<EventType>),
    Type(EventType),
    Noun,
    Filler,
}

const WORDS: &[(Word, &str)] = &[
    (Verb("acquire", None), "acquire acquisition obtain trylock"),
    (
        Verb("acquire", Some(Ok)),
        "acquired obtained granted grant locked got",
    ),
    (
        Verb("acquire", Some(Invoke)),
        "acquiring obtaining locking waiting",
    ),
    (Verb("release", None), "release unlock"),
    (Verb("release", Some(Ok)), "released unlocked freed"),
    (Verb("release", Some(Invoke)), "releasing unlocking"),
    (Verb("release", Some(Info)), "lost expired"),
    (
        Verb("renew", None),
        "renew renewal extend refresh keepalive",
    ),
    (Verb("renew", Some(Ok)), "renewed extended refreshed"),
    (Verb("renew", Some(Invoke)), "renewing extending refreshing"),
    (Common("acquire", None), "get take claim"),
    (Common("acquire", Some(Ok)), "claimed grabbed took"),
    (
        Common("release", Some(Ok)),
        "dropped removed deleted relinquished",
    ),
    (Type(Info), "info unknown timeout timed error"),
    (
        Type(Fail),
        "fail failed failure busy denied refused rejected not unable cannot couldn false contended unavailable",
    ),
    (
        Type(Invoke),
        "invoke invoked start started starting begin call request requested \
      requesting attempt attempting trying",
    ),
    (
        Type(Ok),
        "ok success successful successfully succeeded true",
    ),
    (Noun, "lock lease mutex"),
    (
        Filler,
        "a the to for on of by with was has been could out try distributed redis in after \
      leader token fencing fence ttl owner key name resource ms s sec seconds milliseconds",
    ),
];

/// After one of these words, a duration is that of a wait.
const WAITS: &str = "after wait waited waiting blocked";

/// Words next to "lock" that qualify the event, and are not the lock's name.
const QUALIFIERS: &str = "already never still almost nearly again previously maybe twice is held \
                          stale read write shared exclusive taken will another other someone";

/// Words that say that another client has the lock, if they come with one of [`OCCUPIED`].
const OTHERS: &str = "already another other someone elsewhere skipping skipped retrying not";
const OCCUPIED: &str = "held taken owned locked available use";

/// The most characters of a name in quotes or brackets.
const LONGEST_NAME: usize = 256;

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
        (_, Some(Type(kind))) if !has_word("true false", &word.to_lowercase()) => Some(kind),
        _ => None,
    }
}

/// Whether a word says something about an operation.
pub(super) fn is_known(word: &str) -> bool {
    lookup(word).is_some_and(|word| word != Filler)
}

/// The words of a text that say something about an operation.
fn known_words(text: &str) -> Vec<Word> {
    words(text).iter().filter_map(|word| lookup(word)).collect()
}

/// Whether a text has a verb such as "acquire" or "released".
pub(super) fn has_verb(text: &str) -> bool {
    known_words(text).iter().any(|w| matches!(w, Verb(..)))
}

/// Whether a text says "lock", "lease" or "mutex".
pub(super) fn has_noun(text: &str) -> bool {
    known_words(text).contains(&Noun)
}

/// Whether a text, whatever else it says, reports that a lock was acquired or released.
pub(super) fn reports_hold(text: &str) -> bool {
    let known = known_words(text);
    let is_done = |word: &Word| matches!(word, Verb("acquire" | "release", Some(Ok)));
    known.iter().any(is_done) && known.contains(&Noun) && !known.contains(&Type(Fail))
}

/// Whether a text begins like "Released after …", where the lock is only implied.
pub(super) fn starts_with_verb(text: &str) -> bool {
    let first = words(text).first().and_then(|word| lookup(word));
    matches!(first, Some(Verb("acquire" | "release", Some(Ok))))
}

/// The event type that a text implies, even if some of its words are unknown.
pub(super) fn tense(text: &str) -> Option<EventType> {
    let words = known_words(text);
    let is_told = |kind: &EventType| {
        let tells = |word: &Word| matches!(word, Verb(_, Some(told)) | Type(told) if told == kind);
        words.iter().any(tells)
    };
    // "request granted" is a grant, and "acquiring ok" is not.
    let is_done = words.iter().any(|word| matches!(word, Verb(_, Some(Ok))));
    let third = if is_done { Ok } else { Invoke };
    [Info, Fail, third, Ok].into_iter().find(is_told)
}

/// Whether the words say that an acquire was refused, as in "could not get lock within 5 s" or
/// "lock is held by another host".
fn is_refusal(words: &[Cow<'_, str>]) -> bool {
    let has = |list: &str| words.iter().any(|word| has_word(list, word));
    let (mut is_negated, mut is_refused) = (false, false);
    for (n, word) in words.iter().enumerate() {
        let is_state = n > 0 && has_word("already is s", &words[n - 1]);
        match lookup(word) {
            Some(Verb("acquire", None | Some(Invoke)) | Common("acquire", None)) => {
                is_refused |= is_negated
            }
            Some(Verb("acquire", Some(Ok))) if is_state => {}
            Some(Verb(..) | Common(..) | Type(Info)) => return false,
            other => is_negated |= other == Some(Type(Fail)),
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
            Some(Verb(f, _)) => verbs.push(f),
            // As in "released lock, took 5 ms".
            _ if n > 0 && word == "took" => {}
            Some(Common(f, done)) => unknown |= common.replace((f, done)).is_some(),
            Some(other) => noun |= other == Noun,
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

/// Returns the only clause of a message that reports an operation, as in "Job done, lock released".
/// The other clauses must have no word that could negate it. `plain` removes the names from a
/// clause.
pub(super) fn main_clause(text: &str, plain: impl Fn(&str) -> Arc<str>) -> Option<Arc<str>> {
    let is_neutral = |clause: &&str| {
        words(clause).iter().all(|word| match lookup(word) {
            Some(Verb(..) | Type(Fail | Info)) => false,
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
fn words(text: &str) -> Vec<Cow<'_, str>> {
    let (mut words, is_sentence) = (Vec::new(), text.contains(' '));
    let kept = text.split(' ').filter(|w| !is_sentence || !has_digit(w));
    for mut rest in kept.flat_map(|word| word.split(|c: char| !c.is_alphanumeric())) {
        while !rest.bytes().all(|b| b.is_ascii_lowercase()) {
            let mut pairs = rest.chars().zip(rest.char_indices().skip(1));
            let hump = pairs.find(|(before, (_, c))| before.is_lowercase() && c.is_uppercase());
            let word;
            (word, rest) = rest.split_at(hump.map_or(rest.len(), |(_, (at, _))| at));
            words.extend((!has_digit(word)).then(|| word.to_lowercase().into()));
        }
        words.extend((!rest.is_empty()).then_some(rest.into()));
    }
    words
}

pub(super) fn has_digit(word: &str) -> bool {
    word.contains(char::is_numeric)
}

/// A word of a message without the punctuation around it.
pub(super) fn unquoted(word: &str) -> &str {
    word.trim_matches(|c| "\"'`“”‘’.,:;!()[]{}<>".contains(c))
}

/// Splits a message at its spaces, but keeps a name in quotes or brackets together.
pub(super) fn units(text: &str) -> Vec<&str> {
    let (mut units, mut start) = (Vec::new(), 0);
    while start <= text.len() {
        // In "lock for job [nightly report]", "job" is a part of the name.
        let before = match units[..] {
            [.., before @ "for", _] | [.., before] => before,
            [] => "",
        };
        let end = enclosed_name_end(text, start, before).unwrap_or(start);
        let end = text[end..].find(' ').map_or(text.len(), |n| end + n);
        units.push(&text[start..end]);
        start = end + 1;
    }
    units
}

/// Where the quote or bracket closes that the word at `start` opens, if it encloses a name of
/// several words. `before` is the previous word.
pub(super) fn enclosed_name_end(text: &str, start: usize, before: &str) -> Option<usize> {
    let word = text[start..].split(' ').next()?;
    // As in `Lock('nightly report')` and `lock[nightly report]`.
    let opening = word.find(['\'', '"', '[']);
    let in_call = opening.filter(|at| {
        word[..*at].ends_with('(') || has_noun(&word[..*at]) && word[*at..].starts_with('[')
    });
    let before = in_call.map_or(before, |at| &word[..at]);
    let mut chars = text[start + in_call.unwrap_or(0)..].chars();
    let open = chars.next()?;
    let (_, close) = "'\"`“‘[(<{"
        .chars()
        .zip("'\"`”’])>}".chars())
        .find(|(c, _)| *c == open)?;
    let rest = chars.as_str();
    // An apostrophe inside a word closes nothing.
    let closes = |&(at, c): &(usize, char)| {
        c == close && !rest[at + c.len_utf8()..].starts_with(char::is_alphanumeric)
    };
    let (length, _) = rest.char_indices().take(LONGEST_NAME).find(closes)?;
    let (inside, after) = rest.split_at(length);
    let (first, _) = inside.split_once(' ')?;
    let follows_noun = lookup(unquoted(before)) == Some(Noun);
    // As in "(token 7)", "[not held]" and "release of lock: 'timed out'".
    let is_detail = has_digit(inside) && inside.split(' ').take(2).any(|w| lookup(w).is_some());
    let is_result = matches!(tense(inside), Some(Fail | Info)) || has_word(OTHERS, first);
    let is_name = match open {
        '(' => follows_noun && !is_detail && !is_result,
        '[' | '<' | '{' => lookup(unquoted(before)).is_some() && !is_detail && !is_result,
        _ => !(is_result && before.ends_with(':')),
    };
    // A whole message may be in quotes too.
    let is_message = parse(inside) != Phrase::Unrelated && lookup(unquoted(before)).is_none();
    (is_name && (in_call.is_some() || !is_message)).then_some(text.len() - after.len())
}

/// The duration that a word spells, alone or with the word `after` it as its unit.
fn time_span(word: &str, after: &str) -> Option<String> {
    let has_unit =
        |text: &String| matches!(duration(&Value::Str((**text).into())), Some((_, Some(_))));
    let spellings = has_digit(word).then(|| [format!("{word}{after}"), word.into()]);
    spellings.into_iter().flatten().find(has_unit)
}

/// The values in a message, as fields. "web-0 acquired lock orders with token 7" has `msg.host`,
/// `msg.lock` and `msg.token`. A number that nothing explains is `msg.other`.
pub(super) fn values(text: &str) -> Vec<(&'static str, String)> {
    let mut found: Vec<(&str, String)> = Vec::new();
    if !text.contains(' ') || parse(text) == Phrase::Unrelated {
        return found;
    }
    let all: Vec<&str> = units(text)
        .into_iter()
        .filter(|word| !unquoted(word).is_empty())
        .collect();
    for (n, written) in all.iter().enumerate() {
        let word = unquoted(written);
        let at = |n: Option<usize>| n.and_then(|n| all.get(n)).map_or("", |word| unquoted(word));
        let (mut before, after) = (at(n.checked_sub(1)).to_lowercase(), at(Some(n + 1)));
        // As in "partition key = orders".
        let is_labelled = before == "=";
        if is_labelled {
            before = at(n.checked_sub(2)).to_lowercase();
        }
        // In "lock acquired, processing", a new clause starts.
        if n > 0 && all[n - 1].ends_with([',', ';', '.']) {
            before = ",".into();
        }
        let is_vocabulary = || words(word).iter().all(|word| lookup(word).is_some());
        if !has_digit(word) && !word.contains(' ') && is_vocabulary() || has_word(QUALIFIERS, word)
        {
            continue;
        }
        let time = time_span(word, after);
        let follows_name = found.last().is_some_and(|(name, value)| {
            *name == "msg.lock" && value.eq_ignore_ascii_case(&before)
        });
        // As in "lock for job 'nightly report'".
        let completes_name = follows_name
            && at(n.checked_sub(2)) == "for"
            && !has_digit(&before)
            && (written.starts_with(['\'', '"']) || word.contains(' '));
        // "Acquired lock orders for 5s" has a lease, and "after waiting for 5s" has none.
        let is_of_lock = || {
            let subject = at(n.checked_sub(2)).to_lowercase();
            let names_lock = |(name, value): &(&str, String)| {
                *name == "msg.lock" && value.to_lowercase().ends_with(&subject)
            };
            let is_after_wait = (all[..n].iter()).any(|word| has_word(WAITS, &word.to_lowercase()));
            meaning(&subject).role == Role::Ttl
                || !is_after_wait
                    && (matches!(lookup(&subject), Some(Noun | Verb(..) | Common(..)))
                        || found.iter().any(names_lock))
        };
        let name = match (&*before, meaning(&before).role) {
            ("ttl" | "lease", _) if time.is_some() => "msg.ttl",
            ("for" | "of", _) if time.is_some() && is_of_lock() => "msg.ttl",
            _ if time.is_some() => continue,
            // As in "lock for order 17".
            _ if follows_name && has_digit(word) && !has_digit(&before) => "msg.lock",
            (_, Role::Fence) => "msg.token",
            (_, Role::Owner) => "msg.owner",
            ("by", _) if has_digit(word) || after.is_empty() => "msg.owner",
            ("", _) if has_digit(word) && !written.starts_with(['[', '\'', '"']) => "msg.host",
            ("for" | "on" | "name", _) | (_, Role::Key) => "msg.lock",
            _ if matches!(lookup(&before), Some(Verb(..) | Common(..) | Noun)) => "msg.lock",
            _ if written.starts_with(['[', '\'', '"']) => "msg.lock",
            ("", _) if lookup(after) == Some(Noun) => "msg.lock",
            _ if has_digit(word) => "msg.other",
            _ => continue,
        };
        let value = time.unwrap_or_else(|| word.to_owned());
        // In "lock 140200000004096 acquired on a.lock", the number is the address of an object.
        let is_address = |first: &str| {
            first.parse::<u64>().is_ok()
                && (word.starts_with('/') || before == "on" && first.len() > 8)
        };
        match found.iter_mut().find(|(other, _)| *other == name) {
            Some((_, first)) if is_labelled || is_address(first) => *first = value,
            // Two plain words are more likely prose than a name.
            Some((_, first)) if has_digit(word) || completes_name => {
                *first = format!("{first} {value}")
            }
            Some(_) => {}
            None => found.push((name, value)),
        }
    }
    found
}
