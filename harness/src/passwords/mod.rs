//! Keeps secrets out of what is printed or saved, because CI systems publish both.
//!
//! [`patterns`] recognises a credential by the text around it, as in `password=…`. [`known`]
//! collects the credentials in the user's inputs, so that they are also found without such a hint.

mod known;
mod patterns;
#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;

use serde_json::Value;

pub(crate) use self::known::{learn, learn_environment, variables};
pub(crate) use self::patterns::is_secret;

pub(crate) const HIDDEN: &str = "***";

/// Overlapping ranges are replaced as one.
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
    let found = known::find(text, &[]).into_iter();
    found.map(|(range, _)| range).collect()
}

fn find_all(text: &[u8]) -> Vec<Range<usize>> {
    [patterns::find(text), find_known(text)].concat()
}

fn hide(text: &[u8], ranges: Vec<Range<usize>>) -> Vec<u8> {
    replace(
        text,
        ranges.into_iter().map(|r| (r, HIDDEN.into())).collect(),
    )
}

/// Masks every credential in text that another program wrote.
pub(crate) fn mask_bytes(text: &[u8]) -> Vec<u8> {
    hide(text, find_all(text))
}

pub(crate) fn mask(text: &str) -> String {
    String::from_utf8_lossy(&mask_bytes(text.as_bytes())).into()
}

/// Masks only the secrets of the user's inputs. It suits Fencepost's own text.
pub(crate) fn mask_known(text: &str) -> String {
    String::from_utf8_lossy(&hide(text.as_bytes(), find_known(text.as_bytes()))).into()
}

/// Replaces the secrets of the user's inputs by references, in a command line or a TOML file.
pub(crate) fn refer(text: &str) -> String {
    let found = known::find(text.as_bytes(), &patterns::find(text.as_bytes()));
    String::from_utf8_lossy(&replace(text.as_bytes(), found)).into()
}

/// Changes words as one text, because a word may be the value of the option before it.
fn across(words: &[String], change: fn(&str) -> String) -> Vec<String> {
    let changed = change(&words.join("\0"));
    let changed = changed.split('\0').take(words.len());
    changed.map(Into::into).collect()
}

pub(crate) fn refer_in_words(words: &[String]) -> Vec<String> {
    across(words, refer)
}

pub(crate) fn mask_words(words: &[String]) -> Vec<String> {
    across(words, mask)
}

/// Replaces the references in one word of a command by their secrets.
///
/// # Errors
/// If a variable is not set.
pub(crate) fn resolve(word: &str) -> Result<String, String> {
    known::resolve(word, str::to_owned)
}

/// Resolves the references in a scenario, system or gate file, and collects its secrets.
///
/// # Errors
/// If a variable is not set.
pub(crate) fn read_toml(text: &str) -> Result<String, String> {
    let text = known::resolve(text, known::escaped)?;
    // The caller reports a syntax error.
    learn("", &toml::from_str(&text).unwrap_or_default());
    Ok(text)
}

/// Overwrites every credential in the logs at or under `path`, and the known secrets in its other
/// files. The length of a file does not change, so its process may still be appending to it.
pub(crate) fn mask_logs(path: &Path) {
    let entries = walkdir::WalkDir::new(path).into_iter().flatten();
    for entry in entries.filter(|entry| entry.file_type().is_file()) {
        let is_log = entry.path().extension().is_some_and(|e| e == "log");
        let find = if is_log { find_all } else { find_known };
        let overwrite = || -> std::io::Result<()> {
            for range in find(&std::fs::read(entry.path())?) {
                let file = std::fs::File::options().write(true).open(entry.path())?;
                file.write_all_at(&vec![b'*'; range.len()], range.start as u64)?;
            }
            Ok(())
        };
        if (is_log || !variables().is_empty())
            && let Err(e) = overwrite()
        {
            let path = entry.path().display();
            eprintln!("warning: {path} may contain passwords: {e}");
        }
    }
}

/// Masks every credential in settings. An array of strings may be the words of a command.
pub(crate) fn mask_settings(value: &mut Value) {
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
                    _ => mask_settings(field),
                }
            }
        }
        _ => {}
    }
}
