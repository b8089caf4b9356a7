//! Reads the TOML files that users write. An error gives the line and column, and suggests a
//! correction for a misspelt word.

use std::io::{self, Read};
use std::path::Path;

use bytesize::ByteSize;
use fencepost_history::read::from_utf16;
use serde::de::DeserializeOwned;

/// The size limit of a TOML file. The parser needs many times a file's size in memory.
const MAX_SIZE: ByteSize = ByteSize::mib(4);

/// An error in a TOML file, printed as `path:line:column: what`.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{path}:{line}:{column}: {what}")]
pub struct Refusal {
    pub path: String,
    pub line: usize,
    pub column: usize,
    pub what: String,
}

impl Refusal {
    /// An error at the first occurrence of `near` in `text`, or at the start if there is none.
    #[must_use]
    pub(crate) fn near(path: &str, text: &str, near: &str, what: String) -> Self {
        Self::at(path, text, text.find(near).unwrap_or(0), what)
    }

    fn at(path: &str, text: &str, offset: usize, what: String) -> Self {
        let (line, column) = place(text, offset);
        Self {
            path: path.into(),
            line,
            column,
            what,
        }
    }
}

/// Whether a word on the command line names a file rather than something built in.
pub fn is_path(word: &str) -> bool {
    word.contains('/') || word.to_ascii_lowercase().ends_with(".toml")
}

/// Reads the text of a TOML file. The file must be UTF-8, or UTF-16 with a byte order mark, which
/// PowerShell writes.
///
/// # Errors
/// If the file cannot be read, is too large, or has another encoding.
pub fn load(path: impl AsRef<Path>) -> io::Result<String> {
    let invalid = |what: String| io::Error::new(io::ErrorKind::InvalidData, what);
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path)?;
    file.take(MAX_SIZE.0 + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_SIZE.0 {
        let why = format!("it is larger than {MAX_SIZE}, the limit for a TOML file");
        return Err(invalid(why));
    }

    match &bytes[..] {
        [first @ 0xff, 0xfe, ..] | [first @ 0xfe, 0xff, ..] => from_utf16(&bytes, *first == 0xfe)
            .map_err(|e| invalid(format!("{e}; save it as UTF-8"))),
        all => std::str::from_utf8(all).map(str::to_owned).map_err(|e| {
            let line = all[..e.valid_up_to()].split(|b| *b == b'\n').count();
            invalid(format!("line {line} is not UTF-8; save the file as UTF-8"))
        }),
    }
}

/// Like [`load`], for a scenario, system or gate file, which may contain secrets.
///
/// # Errors
/// Also fails if the file refers to an environment variable that is not set.
pub fn load_settings(path: impl AsRef<Path>) -> io::Result<String> {
    fencepost_secrets::passwords::read_toml(&load(path)?).map_err(io::Error::other)
}

/// Parses the text of a TOML file. `path` is used only in messages.
///
/// # Errors
/// The first error in the file.
pub fn read<T: DeserializeOwned>(path: &str, text: &str) -> Result<T, Refusal> {
    toml::from_str(text).map_err(|e: toml::de::Error| {
        let message = e.message().lines().next().unwrap_or("not TOML");
        let offset = e.span().map_or(0, |s| s.start);
        let mut refusal = Refusal::at(path, text, offset, with_suggestion(message));
        let line = text.lines().nth(refusal.line - 1).unwrap_or_default();
        if line.contains(['\u{a0}', '“', '”', '‘', '’']) {
            refusal.what += "; note that this line has a non-breaking space or a curly quote";
        }
        refusal
    })
}

/// Replaces serde's list of all valid keys with the closest match, if there is one.
fn with_suggestion(message: &str) -> String {
    let Some(rest) = message.strip_prefix("unknown field `") else {
        return message.to_owned();
    };
    let mut words = rest.split('`');
    let Some(word) = words.next() else {
        return message.to_owned();
    };
    let known: Vec<&str> = words.skip(1).step_by(2).collect();
    match nearest(word, known.iter().copied()) {
        Some(near) => format!("unknown key `{word}`; did you mean `{near}`?"),
        None if known.is_empty() => format!("unknown key `{word}`"),
        None => format!("unknown key `{word}`; valid keys: {}", known.join(", ")),
    }
}

/// Line and column (from 1) of a byte offset.
fn place(text: &str, offset: usize) -> (usize, usize) {
    let before = &text.as_bytes()[..offset.min(text.len())];
    let line = before.iter().filter(|b| **b == b'\n').count() + 1;
    let column = before.iter().rev().take_while(|b| **b != b'\n').count() + 1;
    (line, column)
}

/// The candidate that is closest to a misspelt word, if it is close enough to suggest.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    candidates
        .into_iter()
        .map(|c| (strsim::levenshtein(word, c), c))
        .filter(|(d, c)| *d <= 1 + c.chars().count() / 4)
        .min_by_key(|(d, _)| *d)
        .map(|(_, c)| c)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_count_from_one() {
        assert_eq!(place("ab\ncd", 0), (1, 1));
        assert_eq!(place("ab\ncd", 4), (2, 2));
        assert_eq!(place("", 9), (1, 1));
    }

    #[test]
    fn the_nearest_word_is_suggested_only_when_near() {
        assert_eq!(nearest("worker", ["workers", "clients"]), Some("workers"));
        assert_eq!(nearest("duartion", ["duration", "rate"]), Some("duration"));
        assert_eq!(nearest("zebra", ["workers", "clients"]), None);
    }
}
