//! Validates the names that clients choose. It rejects invisible characters, which make different
//! names look alike, and characters that corrupt the text around them on a screen.

use super::ApiError;

const NAME_LIMIT: usize = 512;
/// The maximum length in bytes of a client's, owner's or administrator's name.
const LABEL_LIMIT: usize = 128;

/// Validates a lock's name.
pub(super) fn check_name(name: &str) -> Result<(), ApiError> {
    let bad = |why: &str| Err(ApiError::bad_request(format!("lock name: {why}")));
    if name.is_empty() || name.len() > NAME_LIMIT {
        return bad(&format!("must have 1 to {NAME_LIMIT} bytes"));
    }
    if let Some(why) = unseen(name) {
        return bad(&why);
    }
    for part in name.split('/') {
        if part.is_empty() {
            return bad("must not begin or end with / nor contain //");
        }
        if part.trim() != part {
            return bad(&format!(
                "no path segment may begin or end with whitespace, as {part:?} does"
            ));
        }
        // In a URL, such a name would resolve to another lock.
        if matches!(part, "." | "..") {
            return bad("must not have . or .. as a path segment");
        }
    }
    Ok(())
}

/// Validates a namespace, which is the part of a lock's name before the first `/`.
pub(super) fn check_namespace(name: &str) -> Result<(), ApiError> {
    if name.contains('/') {
        return Err(ApiError::bad_request("namespace: must not contain /"));
    }
    check_name(name)
}

/// Validates a display name, which may be empty. `what` names the field in errors.
pub(super) fn check_label(what: &str, label: &str) -> Result<(), ApiError> {
    if label.len() > LABEL_LIMIT {
        let message = format!("{what} is longer than {LABEL_LIMIT} bytes");
        return Err(ApiError::bad_request(message));
    }
    match unseen(label) {
        Some(why) => Err(ApiError::bad_request(format!("{what}: {why}"))),
        None => Ok(()),
    }
}

/// Describes the first character that is invisible or changes the direction of writing, if there is
/// one.
fn unseen(text: &str) -> Option<String> {
    // A fast path, since nearly all names are printable ASCII.
    if text.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return None;
    }
    let (at, found) = text.char_indices().find(|(_, char)| is_unseen(*char))?;
    let kind = match found {
        found if found.is_control() => "control characters",
        '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{200e}' | '\u{200f}' | '\u{61c}' => {
            "characters that change the direction of writing"
        }
        _ => "invisible characters",
    };
    let point = u32::from(found);
    Some(format!(
        "must not contain {kind} (U+{point:04X} at byte {at})"
    ))
}

/// Whether this is a control character, a line separator, or a Default_Ignorable_Code_Point in
/// Unicode.
fn is_unseen(char: char) -> bool {
    char.is_control()
        || matches!(
            char,
            '\u{ad}'
                | '\u{34f}'
                | '\u{61c}'
                | '\u{115f}'
                | '\u{1160}'
                | '\u{17b4}'
                | '\u{17b5}'
                | '\u{180b}'..='\u{180f}'
                | '\u{200b}'..='\u{200f}'
                | '\u{2028}'..='\u{202e}'
                | '\u{2060}'..='\u{206f}'
                | '\u{3164}'
                | '\u{fe00}'..='\u{fe0f}'
                | '\u{feff}'
                | '\u{ffa0}'
                | '\u{fff0}'..='\u{fff8}'
                | '\u{1bca0}'..='\u{1bca3}'
                | '\u{1d173}'..='\u{1d17a}'
                | '\u{e0000}'..='\u{e0fff}'
        )
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn names_are_what_they_look_like() {
        for name in ["a", "a b/c d", "größe/日本", "a:b", "x\u{301}", "😀"] {
            check_name(name).unwrap();
            check_label("client", name).unwrap();
        }
        let bad = [
            ("", "1 to 512"),
            ("/a", "begin or end with /"),
            ("a//b", "begin or end with /"),
            ("a/../b", ". or .."),
            (" a", "whitespace, as \" a\""),
            ("a\u{a0}", "whitespace"),
            ("a /b", "whitespace"),
            ("a\tb", "control characters (U+0009 at byte 1)"),
            ("a\u{85}", "control"),
            ("ab\u{202e}c", "direction of writing (U+202E at byte 2)"),
            ("a\u{200b}", "invisible characters (U+200B at byte 1)"),
            ("a\u{feff}b", "invisible"),
            ("a\u{2028}b", "invisible"),
            ("a\u{e0041}", "invisible"),
        ];
        for (name, why) in bad {
            let said = check_name(name).unwrap_err().message;
            assert!(said.contains(why), "{name:?}: {said}");
        }
        let said = check_label("owner", "\u{2066}x").unwrap_err().message;
        assert!(said.starts_with("owner: must not contain"), "{said}");
        check_label("owner", " x ").unwrap();
        check_namespace("a/b").unwrap_err();
    }
}
