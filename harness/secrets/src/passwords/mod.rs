//! Keeps secrets out of what is printed or saved, because CI systems publish both.
//!
//! [`patterns`] recognises a credential by the text around it, as in `password=…`. [`known`]
//! collects the credentials in the user's inputs, so that they are also found without such a hint.

mod json;
mod known;
mod patterns;
mod spelling;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::ops::Range;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use toml_parser::lexer::TokenKind;

pub use self::known::{
    bequest, inherit, learn, learn_environment, learn_withheld, publish, suspect, variables,
};
pub use self::patterns::is_secret;

pub const HIDDEN: &str = "***";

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

fn find_all(text: &[u8]) -> Vec<Range<usize>> {
    [patterns::find(text), find_known(text)].concat()
}

fn find_in_log(text: &[u8]) -> Vec<Range<usize>> {
    [
        find_all(text),
        known::find_words(text),
        known::find_suspects(text),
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
    hide(text, find_all(text))
}

/// Masks every credential in text that another program printed.
pub fn mask(text: &str) -> String {
    String::from_utf8_lossy(&mask_output(text.as_bytes())).into()
}

/// Like [`mask`], for output that need not be UTF-8.
pub fn mask_output(text: &[u8]) -> Vec<u8> {
    hide(text, find_in_log(text))
}

/// Masks the first `length` bytes of output that will go on, or fewer if that would split a secret.
/// Returns the masked text, and the number of bytes that it stands for.
pub fn mask_start(text: &[u8], length: usize) -> (Vec<u8>, usize) {
    if length == 0 {
        return (Vec::new(), 0);
    }
    let mut end = length.min(known::unfinished(text).unwrap_or(length));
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
    let found = [find_known(json), known::find_words(json)].concat();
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
    let found = known::find(text, &patterns::find(text)).into_iter();
    let referred = found.map(|range| (range.clone(), known::label(&text[range])));
    String::from_utf8_lossy(&replace(text, referred.collect())).into()
}

/// Applies [`mask_json`] to results before they are saved, or reports are made from them.
pub fn masked<T: Serialize + DeserializeOwned>(results: T) -> T {
    if !known::has_secrets() {
        return results;
    }
    let text = serde_json::to_string(&results).unwrap_or_default();
    serde_json::from_str(&mask_json(&text)).unwrap_or(results)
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
