//! Finds a value in a text even if a program has quoted, URL-encoded or URL-decoded it, and judges
//! from its characters whether a word may be a credential.

use std::ops::Range;

use percent_encoding::{percent_decode, percent_decode_str};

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

/// Finds the [`forms`] of a value in `text`, whether they are URL-encoded or not.
pub(super) fn find(text: &[u8], forms: &[String]) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    for form in forms.iter().map(String::as_bytes) {
        let Some(first) = form.first() else { continue };
        let starts = memchr::memchr2_iter(*first, b'%', text);
        found.extend(starts.filter_map(|at| Some(at..at + encoded_length(&text[at..], form)?)));
    }
    found
}

/// If `text` ends in the middle of some encoding of `form`, returns where that begins.
pub(super) fn unfinished(text: &[u8], form: &str) -> Option<usize> {
    // The longest encoding has three bytes for each byte.
    let earliest = text.len().saturating_sub(3 * form.len());
    (earliest..text.len()).find(|start| {
        let mut rest = &text[*start..];
        for byte in form.bytes() {
            if matches!(rest, [] | [b'%' | b'\\'] | [b'%', b'0'..=b'9' | b'a'..=b'f' | b'A'..=b'F'])
            {
                return true;
            }
            let Some(length) = encoded_length(rest, &[byte]) else {
                break;
            };
            rest = &rest[length..];
        }
        false
    })
}

/// If `text` starts with some encoding of `value`, returns its length. Each byte may be literal or
/// encoded, because encoders differ. Python escapes `'`, and PHP's JSON escapes `/`.
fn encoded_length(text: &[u8], value: &[u8]) -> Option<usize> {
    let mut length = 0;
    for byte in value {
        length += match &text[length..] {
            [b'%', high, low, ..] if percent_decode(&[b'%', *high, *low]).eq([*byte]) => 3,
            [b'\\', quoted @ (b'\'' | b'/'), ..] if quoted == byte => 2,
            [b'+', ..] if *byte == b' ' => 1,
            [literal, ..] if literal == byte => 1,
            _ => return None,
        };
    }
    Some(length)
}

/// Whether a value is unlikely to occur in a text by chance, unlike the password `postgres`.
pub(super) fn is_distinctive(value: &str) -> bool {
    let is_word = value.len() <= 10 && value.bytes().all(|byte| byte.is_ascii_lowercase());
    value.len() >= 6 && !is_word && value.parse::<f64>().is_err()
}

/// Whether a word mixes letters with digits or capitals, as `hunter-22` and `OpenSesame` do, and is
/// neither an option nor a path.
pub(super) fn may_be_credential(word: &str) -> bool {
    let count = |class: fn(&u8) -> bool| word.bytes().filter(class).count();
    let has_digits = count(u8::is_ascii_digit) > 0 && count(u8::is_ascii_alphabetic) > 0;
    let has_capitals = count(u8::is_ascii_uppercase) > 1 && count(u8::is_ascii_lowercase) > 0;
    word.len() >= 8 && !word.starts_with(['-', '/', '.']) && (has_digits || has_capitals)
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
    let is_mixed =
        has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase) && has(u8::is_ascii_digit);
    let is_long = value.len() >= 20 && value.bytes().all(|byte| byte.is_ascii_alphanumeric());
    may_be_credential(value) && !value.contains([' ', '.', '{']) && (is_mixed || is_long)
}
