//! Decides whether a damaged line of an application log may be an event. Such a line is left out,
//! so the verdict must not rely on it. Other damaged lines only cause a warning.

use std::sync::LazyLock;

use regex_lite::Regex;

use super::names::{Role, meaning};
use super::phrase;
use super::settings::Settings;

static FIELD_NAME: LazyLock<Regex> = LazyLock::new(|| regex(r#"([\w.]+)(?:=|":)"#));
static WHOLE_MESSAGE: LazyLock<Regex> =
    LazyLock::new(|| regex(r#"\b(?:msg|message)"?[=:]\s*"(?:[^"\\]|\\.)*""#));

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("invariant: the pattern is a valid constant")
}

/// Whether the rest of a line whose start is lost shows a sign of a lock's event. A line without
/// one cannot be told from the banner or the stack trace with which many logs begin.
pub(super) fn shows_event(text: &str, settings: &Settings) -> bool {
    use Role::{Expiry, Fence, Key, Owner, Ttl};
    let mut roles = FIELD_NAME
        .captures_iter(text)
        .map(|field| meaning(&field[1]).role);
    let mut patterns = settings
        .patterns
        .iter()
        .flat_map(|pattern| Regex::new(pattern));

    phrase::has_verb(text)
        || roles.any(|role| matches!(role, Key | Owner | Fence | Ttl | Expiry))
        || settings
            .map
            .iter()
            .any(|(message, _)| text.contains(message))
        || patterns.any(|pattern| pattern.is_match(text))
}

/// Whether a line whose end is lost may be an event. Only a complete message about something else
/// rules that out.
pub(super) fn may_begin_event(text: &str, settings: &Settings) -> bool {
    !settings.locks
        || !WHOLE_MESSAGE.is_match(text)
        || phrase::has_noun(text)
        || shows_event(text, settings)
}
