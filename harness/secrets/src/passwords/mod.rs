//! Keeps secrets out of what is printed or saved, because CI systems publish both.
//!
//! [`patterns`] recognises a credential by the text around it, as in `password=…`. [`known`]
//! collects the credentials in the user's inputs, so that they are also found without such a hint.
//! [`suspects`] collects every other value that could be one.

mod dictionary;
mod json;
mod known;
mod patterns;
mod spelling;
mod suspects;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::ops::Range;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use toml_parser::lexer::TokenKind;

pub use self::known::{learn, publish, variables};
pub use self::patterns::is_secret;
pub use self::suspects::{learn_withheld, suspect};

pub const HIDDEN: &str = "***";

/// A text ends with fewer bytes of some secret's start by chance, and they give little away.
const SHORTEST_FRAGMENT: usize = 4;

/// Collects the values in this process's environment that are secrets, or could be.
pub fn learn_environment() {
    for (name, value) in std::env::vars_os() {
        let name = name.to_string_lossy();
        if let Some(value) = value.to_str() {
            known::learn_variable(&name, value);
        }
        suspects::learn_variable(&name, &value.to_string_lossy());
    }
}

/// The environment variables with which a helper process can [`inherit`] what must be masked.
pub fn bequest() -> Vec<(String, String)> {
    let mut variables = suspects::bequest();
    variables.push(known::bequest());
    variables
}

/// Learns a parent's [`bequest`], so that this process masks JSON in the same way.
pub fn inherit() {
    known::inherit();
    suspects::inherit();
}

/// Applies the replacements to `text`. Overlapping ranges are replaced as one.
fn replace(text: &[u8], mut changes: Vec<(Range<usize>, String)>) -> Vec<u8> {
    changes.sort_by_key(|(range, _)| (range.start, Reverse(range.end)));
    let (mut replaced, mut copied) = (Vec::new(), 0);
    for (range, replacement) in changes {
        if range.start >= copied {
            replaced.extend([&text[copied..range.start], replacement.as_bytes()].concat());
        }
        copied = copied.max(range.end);
    }
    [&replaced, &text[copied..]].concat()
}

fn find_known(text: &[u8]) -> Vec<Range<usize>> {
    known::find(text, &[])
}

fn find_in_message(text: &[u8]) -> Vec<Range<usize>> {
    [
        patterns::find(text),
        find_known(text),
        suspects::find_of_environment(text),
    ]
    .concat()
}

fn find_in_log(text: &[u8]) -> Vec<Range<usize>> {
    [
        patterns::find(text),
        known::find_with_words(text),
        suspects::find_of_environment(text),
        suspects::find_of_system_files(text),
    ]
    .concat()
}

fn hide(text: &[u8], ranges: Vec<Range<usize>>) -> Vec<u8> {
    replace(
        text,
        ranges.into_iter().map(|r| (r, HIDDEN.into())).collect(),
    )
}

/// Masks every credential in a part of a request or response.
pub fn mask_bytes(text: &[u8]) -> Vec<u8> {
    hide(text, find_in_message(text))
}

/// Masks every credential in text that another program printed.
pub fn mask(text: &str) -> String {
    String::from_utf8_lossy(&mask_output(text.as_bytes())).into()
}

/// Like [`mask`], for output that need not be UTF-8.
pub fn mask_output(text: &[u8]) -> Vec<u8> {
    hide(text, find_in_log(text))
}

/// Like [`mask`], for text that another program may have cut off in the middle of a secret.
pub fn mask_cut(text: &str) -> String {
    let kept = text.trim_end_matches(['.', '…', ' ']).as_bytes();
    let starts = [known::unfinished(kept), suspects::unfinished(kept)].concat();
    let fragments = starts.into_iter().map(|start| start..kept.len());

    let mut found = find_in_log(text.as_bytes());
    found.extend(fragments.filter(|fragment| fragment.len() >= SHORTEST_FRAGMENT));
    String::from_utf8_lossy(&hide(text.as_bytes(), found)).into()
}

/// Masks the first `length` bytes of output that will go on, or fewer if that would split a secret.
/// Returns the masked text, and the number of bytes that it stands for.
pub fn mask_start(text: &[u8], length: usize) -> (Vec<u8>, usize) {
    if length == 0 {
        return (Vec::new(), 0);
    }

    // There are so many suspects that the last letter of most words is the start of one.
    let is_likely = |start: &usize| {
        let is_inside_word = text[..*start].last().is_some_and(u8::is_ascii_alphanumeric);
        !is_inside_word || text.len() - start >= SHORTEST_FRAGMENT
    };
    let starts = suspects::unfinished(text).into_iter().filter(is_likely);
    let mut end = starts
        .chain(known::unfinished(text))
        .fold(length, usize::min);

    let mut found = find_in_log(text);
    found.sort_unstable_by_key(|range| Reverse(range.start));
    for range in &found {
        if range.contains(&end) {
            end = range.start;
        }
    }
    found.retain(|range| range.end <= end);
    (hide(&text[..end], found), end)
}

/// Masks only the secrets found in the user's inputs. Use it for text that Fencepost wrote.
pub fn mask_known(text: &str) -> String {
    String::from_utf8_lossy(&hide(text.as_bytes(), find_known(text.as_bytes()))).into()
}

/// Masks an error message, which may repeat a URL from any argument.
pub fn mask_error(text: &str) -> String {
    let found = patterns::in_urls(text.as_bytes()).chain(find_known(text.as_bytes()));
    String::from_utf8_lossy(&hide(text.as_bytes(), found.collect())).into()
}

/// Like [`mask_known`], but the structure and the identifiers of the JSON are kept.
pub fn mask_json(text: &str) -> String {
    let mut json = Vec::from(text);
    mask_json_lines(&mut json);
    String::from_utf8_lossy(&json).into()
}

/// Applies [`mask_json`] to complete lines of JSON before they are written.
pub fn mask_json_lines(json: &mut Vec<u8>) {
    let mut found = known::find_with_words(json);
    // Other text has lost its suspects as it entered, but a worker needs its owners back unchanged.
    for owner in json::owners(json) {
        let ranges = suspects::find_of_environment(&json[owner.clone()]);
        let shift = |range: Range<usize>| owner.start + range.start..owner.start + range.end;
        found.extend(ranges.into_iter().map(shift));
    }
    if found.is_empty() {
        return;
    }
    let mask_value = |field: &str, value: &str| match field {
        "owner" | "owners" => mask_owner(value),
        _ if json::is_identifier(field, value) => value.into(),
        _ => mask_known(value),
    };
    *json = replace(json, json::changes(json, &found, mask_value));
}

/// Replaces each secret in an owner by a reference, so that owners which differ only in their
/// secrets remain different. The controller and the reference store get the same result.
fn mask_owner(owner: &str) -> String {
    let text = owner.as_bytes();
    let labels = [known::labels(text), suspects::labels(text)].concat();
    String::from_utf8_lossy(&replace(text, labels)).into()
}

/// Applies [`mask_json`] to results before they are saved, or reports are made from them.
pub fn masked<T: Serialize + DeserializeOwned>(results: T) -> T {
    let text = serde_json::to_string(&results).unwrap_or_default();
    let masked = mask_json(&text);
    if masked == text {
        return results;
    }
    serde_json::from_str(&masked).unwrap_or(results)
}

/// Keeps an option's name and hides its value, so `--user=root` becomes `--user=***`.
pub fn option_name(word: &str) -> String {
    let is_plain = |c: char| c.is_ascii_lowercase() || "-_.".contains(c);
    let name = match word.split_once('=') {
        Some((name, _)) => &word[..=name.len()],
        None if word.starts_with("--") => word,
        None => word.get(..2).unwrap_or_default(),
    };
    if !name.starts_with('-') || !name.trim_end_matches('=').chars().all(is_plain) {
        return HIDDEN.into();
    }
    let value = if name == word { "" } else { HIDDEN };
    format!("{name}{value}")
}

/// A command of a system file, reduced to its program and the names of its options.
pub fn outline(words: &[String]) -> String {
    let options = words.iter().skip(1).map(|word| option_name(word));
    let shown: Vec<String> = words.first().cloned().into_iter().chain(options).collect();
    shown.join(" ")
}

/// Replaces each known secret in a command line or a TOML file by a `{secret:NAME}` reference.
pub fn refer(text: &str) -> String {
    let found = known::find(text.as_bytes(), &patterns::find(text.as_bytes()));
    let referred = found.into_iter().map(|range| {
        let reference = known::reference(text.get(range.clone()).unwrap_or_default());
        (range, reference)
    });
    String::from_utf8_lossy(&replace(text.as_bytes(), referred.collect())).into()
}

/// Applies `change` to the words as one text, so that it sees each option together with its value.
fn across(words: &[String], change: fn(&str) -> String) -> Vec<String> {
    let changed = change(&words.join("\0"));
    let changed = changed.split('\0').take(words.len());
    changed.map(Into::into).collect()
}

pub fn refer_in_words(words: &[String]) -> Vec<String> {
    across(words, refer)
}

pub fn mask_words(words: &[String]) -> Vec<String> {
    across(words, mask)
}

/// Replaces each `{secret:NAME}` reference in one word of a command by its secret.
///
/// # Errors
/// If a variable is not set.
pub fn resolve(word: &str) -> Result<String, String> {
    known::resolve(word, str::to_owned)
}

/// Resolves the references in a scenario, system or gate file, and collects its secrets. A
/// reference in a comment is left alone.
///
/// # Errors
/// If a variable is not set.
pub fn read_toml(text: &str) -> Result<String, String> {
    let (mut resolved, mut copied) = (String::new(), 0);
    let tokens = toml_parser::Source::new(text).lex();
    for comment in tokens.filter(|token| token.kind() == TokenKind::Comment) {
        let (start, end) = (comment.span().start(), comment.span().end());
        resolved += &known::resolve(&text[copied..start], spelling::escaped)?;
        resolved += &text[start..end];
        copied = end;
    }
    resolved += &known::resolve(&text[copied..], spelling::escaped)?;

    // The caller reports a syntax error.
    learn("", &toml::from_str(&resolved).unwrap_or_default());
    Ok(resolved)
}

/// Masks every credential in settings. An array of strings may be the words of a command.
pub fn mask_settings(value: &mut Value) {
    if let Ok(words) = serde_json::from_value::<Vec<String>>(value.clone()) {
        *value = mask_words(&words).into();
        return;
    }
    match value {
        Value::String(text) => *text = mask(text),
        Value::Array(items) => items.iter_mut().for_each(mask_settings),
        Value::Object(fields) => {
            for (name, field) in fields {
                match field {
                    Value::String(text) if is_secret(name.as_bytes(), text.as_bytes()) => {
                        *text = HIDDEN.into();
                    }
                    Value::Number(_) if patterns::is_secret_number(name) => *field = HIDDEN.into(),
                    _ => mask_settings(field),
                }
            }
        }
        _ => {}
    }
}
