//! Recognises a value in a text even if a program has escaped, URL-encoded or URL-decoded it, and
//! judges from its characters whether a word may be a credential.

use std::collections::BTreeSet;

use percent_encoding::percent_decode_str;

/// The bytes that can stand for something other than themselves.
pub(super) const ESCAPES: [u8; 4] = *b"\\%+'";

/// The most backslashes in front of a character. Three levels of quoting turn one into eight.
const BACKSLASHES: usize = 8;

/// The most bytes in the spelling of one character, which is a pair of escaped surrogates.
pub(super) const LONGEST_ESCAPE: usize = 2 * (BACKSLASHES + "ud83d".len());

/// Escapes a text as in a double-quoted JSON or TOML string.
pub(super) fn escaped(value: &str) -> String {
    let quoted = serde_json::Value::from(value).to_string();
    quoted[1..quoted.len() - 1].into()
}

/// The spellings of a value: plain, escaped for JSON or TOML, and escaped for a shell's single
/// quotes.
pub(super) fn quoted_forms(value: &str) -> [String; 3] {
    [value.into(), escaped(value), value.replace('\'', r"'\''")]
}

/// The [`quoted_forms`] of a value and of its URL-decoded variants, without duplicates.
pub(super) fn forms(value: &str) -> Vec<String> {
    let decoded = |value: &str| percent_decode_str(value).decode_utf8_lossy().into_owned();
    let values = [
        value.into(),
        decoded(value),
        decoded(&value.replace('+', " ")),
    ];
    let mut forms: Vec<String> = values.iter().flat_map(|v| quoted_forms(v)).collect();
    forms.sort_unstable();
    forms.dedup();
    forms
}

/// One way to read the start of a text.
pub(super) struct Reading {
    /// What it stands for. This is never empty.
    pub bytes: Vec<u8>,
    /// How many bytes of the text spell that.
    length: usize,
}

impl Reading {
    fn byte(byte: u8, length: usize) -> Reading {
        let bytes = vec![byte];
        Reading { bytes, length }
    }

    fn character(code: u32, length: usize) -> Option<Reading> {
        let bytes = char::from_u32(code)?.to_string().into_bytes();
        Some(Reading { bytes, length })
    }
}

/// Every way to read an escape at the start of `text`. Its first byte may also be literal.
pub(super) fn escapes(text: &[u8]) -> Vec<Reading> {
    let mut readings = Vec::new();
    match text {
        [b'+', ..] => readings.push(Reading::byte(b' ', 1)),
        // SQL doubles a quote, and Python's `shlex` puts it between double quotes.
        [b'\'', b'\'', ..] => readings.push(Reading::byte(b'\'', 2)),
        [b'\'', b'"', b'\'', b'"', b'\'', ..] => readings.push(Reading::byte(b'\'', 5)),
        [b'%', ..] => {
            // A URL inside a URL is encoded twice.
            for prefix in ["%", "%25"] {
                let digits = text.strip_prefix(prefix.as_bytes());
                let code = digits.and_then(|digits| number(digits, 2, 16));
                readings.extend(code.map(|code| Reading::byte(code as u8, prefix.len() + 2)));
            }
        }
        [b'\\', ..] => {
            let count = backslashes(text);
            readings.extend((2..=count).map(|length| Reading::byte(b'\\', length)));
            for mut reading in after_backslash(&text[count..]) {
                reading.length += count;
                readings.push(reading);
            }
        }
        _ => {}
    }
    readings
}

fn backslashes(text: &[u8]) -> usize {
    let start = text.iter().take(BACKSLASHES);
    start.take_while(|byte| **byte == b'\\').count()
}

/// The number that the first `digits` bytes of `text` spell.
fn number(text: &[u8], digits: usize, radix: u32) -> Option<u32> {
    u32::from_str_radix(str::from_utf8(text.get(..digits)?).ok()?, radix).ok()
}

/// Reads the rest of an escape sequence of JSON, Python, Go, Java, JavaScript or Rust.
fn after_backslash(text: &[u8]) -> Vec<Reading> {
    let control = |byte: u8| vec![Reading::byte(byte, 1)];
    match text {
        [b'a', ..] => control(0x07),
        [b'b', ..] => control(0x08),
        [b't', ..] => control(b'\t'),
        [b'n', ..] => control(b'\n'),
        [b'v', ..] => control(0x0b),
        [b'f', ..] => control(0x0c),
        [b'r', ..] => control(b'\r'),
        [b'x', digits @ ..] => byte_or_character(number(digits, 2, 16), 3),
        [b'0'..=b'3', ..] => byte_or_character(number(text, 3, 8), 3),
        [b'u' | b'U', ..] => Vec::from_iter(unicode_escape(text)),
        [byte, ..] if byte.is_ascii_punctuation() || *byte == b' ' => vec![Reading::byte(*byte, 1)],
        _ => Vec::new(),
    }
}

/// `\xe9` is one byte of UTF-8 in Go and in Python's bytes, but it is `é` in Python's strings.
fn byte_or_character(code: Option<u32>, length: usize) -> Vec<Reading> {
    let byte = code.map(|code| Reading::byte(code as u8, length));
    let character = code.and_then(|code| Reading::character(code, length));
    byte.into_iter().chain(character).collect()
}

/// Reads `u00e9`, `u{e9}`, `U000000e9`, or a pair of surrogates such as `ud83d\udd12`.
fn unicode_escape(text: &[u8]) -> Option<Reading> {
    match text {
        [b'U', digits @ ..] => Reading::character(number(digits, 8, 16)?, 9),
        [b'u', b'{', digits @ ..] => {
            let count = digits.iter().take(7).position(|byte| *byte == b'}')?;
            Reading::character(number(digits, count, 16)?, count + 3)
        }
        _ => {
            let high = number(&text[1..], 4, 16)?;
            Reading::character(high, 5).or_else(|| {
                let second = 5 + backslashes(&text[5..]);
                let low = number(text[second..].strip_prefix(b"u")?, 4, 16)?;
                let character = char::decode_utf16([high as u16, low as u16]).next()?.ok()?;
                Reading::character(character.into(), second + 5)
            })
        }
    }
}

/// Whether `text` may be an escape sequence whose end is still to come.
pub(super) fn is_partial_escape(text: &[u8]) -> bool {
    match text {
        [b'%', digits @ ..] => digits.len() < 4 && digits.iter().all(u8::is_ascii_hexdigit),
        [b'\\', rest @ ..] => {
            let is_part = |byte: &u8| byte.is_ascii_hexdigit() || b"\\xuU{".contains(byte);
            text.len() < LONGEST_ESCAPE && rest.iter().all(is_part)
        }
        _ => text.len() > 1 && text.len() < 5 && b"'\"'\"".starts_with(text),
    }
}

/// How the start of a text compares with a value.
#[derive(Default)]
pub(super) struct Comparison {
    /// The length of the longest spelling of the value with which the text starts.
    pub length: Option<usize>,
    /// Like `length`, for a start of the value that is long enough to give the value away.
    pub fragment_length: Option<usize>,
    /// Whether the text may end in the middle of a spelling of the value.
    pub is_unfinished: bool,
}

/// Compares the start of `text` with `value`. Encoders differ in what they escape, and a value may
/// itself contain what looks like an escape, so each character may be literal or escaped.
pub(super) fn compare(text: &[u8], value: &[u8]) -> Comparison {
    let mut comparison = Comparison::default();
    // Each open path is a position in the text and one in the value. The set merges equal paths,
    // of which a run of backslashes has exponentially many.
    let mut paths = BTreeSet::new();
    let mut path = Some((0_usize, 0_usize));
    // Harmless texts often share a shorter start with a value, such as the scheme of a URL.
    let shortest_fragment = (value.len() / 2).clamp(12, 32);

    while let Some((mut read, mut matched)) = path {
        while let Some(byte) = text.get(read)
            && value.get(matched) == Some(byte)
            && !ESCAPES.contains(byte)
        {
            (read, matched) = (read + 1, matched + 1);
        }

        if matched >= shortest_fragment {
            comparison.fragment_length = comparison.fragment_length.max(Some(read));
        }

        let rest = &text[read..];
        if matched == value.len() {
            comparison.length = comparison.length.max(Some(read));
        } else if rest.first().is_none_or(|byte| ESCAPES.contains(byte)) {
            comparison.is_unfinished |= rest.is_empty() || is_partial_escape(rest);
            let literal = rest.first().map(|byte| Reading::byte(*byte, 1));
            for reading in escapes(rest).into_iter().chain(literal) {
                if value[matched..].starts_with(&reading.bytes) {
                    paths.insert((read + reading.length, matched + reading.bytes.len()));
                }
            }
        }
        path = paths.pop_first();
    }
    comparison
}

/// Whether a value is unlikely to occur in a text by chance, unlike the password `postgres`.
pub(super) fn is_distinctive(value: &str) -> bool {
    let is_word = value.len() <= 10 && value.bytes().all(|byte| byte.is_ascii_lowercase());
    value.len() >= 6 && !is_word && value.parse::<f64>().is_err()
}

/// Whether a text has eight characters, and mixes letters with digits or capitals, as `hunter-22`
/// and `OpenSesame` do.
pub(super) fn is_mixed(text: &str) -> bool {
    let count = |class: fn(&u8) -> bool| text.bytes().filter(class).count();
    let has_digits = count(u8::is_ascii_digit) > 0 && count(u8::is_ascii_alphabetic) > 0;
    let has_capitals = count(u8::is_ascii_uppercase) > 1 && count(u8::is_ascii_lowercase) > 0;
    text.len() >= 8 && (has_digits || has_capitals)
}

/// Whether a word [`is_mixed`], and is neither an option nor a path.
pub(super) fn may_be_credential(word: &str) -> bool {
    is_mixed(word) && !word.starts_with(['-', '/', '.'])
}

/// Whether a word is a qualified Java class name, or the name of a program or configuration file.
pub(super) fn names_code(word: &str) -> bool {
    const EXTENSIONS: &str = "jar py sh js mjs ts xml json yaml yml toml conf cfg properties";
    let Some((stem, last)) = word
        .rsplit_once('.')
        .filter(|_| !word.contains([' ', ':', '=']))
    else {
        return false;
    };
    let is_package = stem.contains('.') && !stem.contains(|c: char| c.is_uppercase() || c == '-');
    let is_class = last.starts_with(char::is_uppercase) && last.chars().all(char::is_alphabetic);
    is_package && is_class || EXTENSIONS.split(' ').any(|extension| extension == last)
}

/// Whether a value looks like a generated key. It has capitals, small letters and digits, or it is
/// a long run of letters and digits. File names, addresses and versions do not.
pub(super) fn looks_generated(value: &str) -> bool {
    let has = |class: fn(&u8) -> bool| value.as_bytes().iter().any(class);
    let has_all =
        has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase) && has(u8::is_ascii_digit);
    let is_long = value.len() >= 20 && value.bytes().all(|byte| byte.is_ascii_alphanumeric());
    may_be_credential(value) && !value.contains([' ', '.', '{']) && (has_all || is_long)
}
