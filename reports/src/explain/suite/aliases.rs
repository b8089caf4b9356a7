//! Makes the request trace of a `fencepost test` case readable by shortening its generated strings.
//! The lock's name becomes `lock`, and random IDs become `<id1>`, `<id2>` and so on, so that a
//! reader can see which are equal.

use std::collections::{BTreeSet, HashMap};
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};

/// The name of a case's lock, or a hexadecimal token. The proxy may have cut the
/// middle out of a hexadecimal token.
static GENERATED: LazyLock<Regex> = LazyLock::new(|| {
    let hex = "[0-9a-f]{6}…[0-9a-f]{4}|(?:0x)?[0-9a-f]{8,}(?:-[0-9a-f]{4,})*";
    let pattern = format!(r"(fp[0-9a-f]{{8}}-[0-9]{{4,}})|\b(?:{hex})\b");
    Regex::new(&pattern).expect("invariant: the pattern is valid")
});

/// A long word, which may be a base64 or base62 token.
static LONG_WORD: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"[\w+/]{20,}(?:=+\B)?").expect("invariant: the pattern is valid"));

static ALIAS: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"<id\d+>").expect("invariant: the pattern is valid"));

/// Names in camel case have few capitals, and rarely a digit.
fn is_random(word: &str) -> bool {
    let count = |class: fn(&u8) -> bool| word.bytes().filter(class).count();
    let (digits, capitals) = (count(u8::is_ascii_digit), count(u8::is_ascii_uppercase));
    let signs_of_chance = digits + count(|byte| *byte == b'+');
    let is_mixed = (signs_of_chance > 0 && capitals > 4)
        || (signs_of_chance > 3 && capitals > 2)
        || 3 * capitals > word.len();
    is_mixed && count(u8::is_ascii_lowercase) > 3
}

/// What the generated name of a case's lock is shown as.
const LOCK: &str = "lock";

/// Replaces only the lock's name.
pub(crate) fn with_lock_alias(text: &str) -> String {
    let alias = |found: &Captures<'_>| found.get(1).map_or(&found[0], |_| LOCK).to_owned();
    GENERATED.replace_all(text, alias).into()
}

/// The generated names of locks in `text`, each with any suffix such as `-other1`.
pub(super) fn locks_in(text: &str) -> impl Iterator<Item = &str> {
    static NAME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"fp[0-9a-f]{8}-[0-9]{4,}(?:-other[0-9]+|-again)*")
            .expect("invariant: the pattern is valid")
    });
    NAME.find_iter(text).map(|found| found.as_str())
}

#[derive(Default)]
pub(super) struct Aliases {
    /// The number of each token, by its first six and its last four characters.
    numbers: HashMap<String, usize>,
}

impl Aliases {
    /// Replaces the lock's name with `lock`, and tokens with `<id1>`, `<id2>` and so on.
    pub(super) fn apply(&mut self, text: &str) -> String {
        let alias = |found: &Captures<'_>| {
            let token = found[0].trim_start_matches("0x");
            let rest = found.get(0).map_or("", |all| &text[all.end()..]);
            let is_cut = rest
                .trim_start_matches(|c: char| c == '-' || c.is_ascii_hexdigit())
                .starts_with('…');
            if found.get(1).is_some() {
                return LOCK.into();
            }
            if is_cut && let Some(known) = self.starting_like(token) {
                return known;
            }
            // A long number is more likely a time or a sequence number.
            let is_number = token.bytes().all(|b| b.is_ascii_digit() || b == b'-');
            let is_fraction = found
                .get(0)
                .is_some_and(|all| text[..all.start()].ends_with('.'));
            if is_cut || is_number || (is_fraction && token.parse::<f64>().is_ok()) {
                return found[0].to_owned();
            }
            self.alias(token)
        };
        let text = GENERATED.replace_all(text, alias);
        let alias = |word: &Captures<'_>| match &word[0] {
            token if is_random(token) => self.alias(token),
            name => name.to_owned(),
        };
        LONG_WORD.replace_all(&text, alias).into()
    }

    /// The aliases of tokens in a result of [`Self::apply`].
    pub(super) fn found_in(text: &str) -> BTreeSet<&str> {
        ALIAS.find_iter(text).map(|found| found.as_str()).collect()
    }

    /// The alias of a token whose end the proxy has cut off, if the whole token was seen before.
    fn starting_like(&self, token: &str) -> Option<String> {
        let known = self
            .numbers
            .iter()
            .filter(|(ends, _)| ends[..6] == token[..6]);
        match known.collect::<Vec<_>>()[..] {
            [(_, number)] => Some(format!("<id{number}>")),
            _ => None,
        }
    }

    fn alias(&mut self, token: &str) -> String {
        let ends = [&token[..6], &token[token.len() - 4..]].concat();
        let next = self.numbers.len() + 1;
        format!("<id{}>", self.numbers.entry(ends).or_insert(next))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_tokens_get_equal_aliases_and_numbers_stay() {
        let mut aliases = Aliases::default();
        for (text, wanted) in [
            (
                "SET a:fp0d3ec5bc-0002 09ac9ac3 PX 1000",
                "SET a:lock <id1> PX 1000",
            ),
            (
                "ConditionalCheckFailedException",
                "ConditionalCheckFailedException",
            ),
            ("GET 0123ab…ffee 09ac9ac3", "GET <id2> <id1>"),
            ("\"0123abcd-0000-1111-2222-33334444ffee\"", "\"<id2>\""),
            (
                "fp0d3ec5bc-0002-other1 1798364694000",
                "lock-other1 1798364694000",
            ),
            (
                "id=0x694d7a3b5c6e8f01 k/694d7a3b5c6e8f01",
                "id=<id3> k/<id3>",
            ),
            ("k 1.999992549000126e0", "k 1.999992549000126e0"),
            ("0123abcd-0000-11…", "<id2>-11…"),
            ("leaseDurationSeconds=1", "leaseDurationSeconds=1"),
            ("a=Sv9CWrCJJSr0WtcN76N132== b", "a=<id4> b"),
            ("SET k XL53OZN3rVCMNkKv7Twm/4t/ NX", "SET k <id5> NX"),
            ("Po50W+mD/hyodzY53s6hxyit", "<id6>"),
            ("uQvJxPXDGafQiTNDvHFImqRT", "<id7>"),
        ] {
            assert_eq!(aliases.apply(text), wanted);
        }
    }
}
