//! Removes credentials from free text: URL userinfo, `name=value` pairs and JSON fields.

pub(super) const HIDDEN: &str = "***";

/// Parts of the names of fields that hold a credential.
const SECRET_NAMES: [&str; 12] = [
    "password",
    "passwd",
    "passphrase",
    "pwd",
    "secret",
    "signature",
    "credential",
    "authorization",
    "cookie",
    "apikey",
    "accesskey",
    "privatekey",
];

/// Parts of the names of tokens that belong to the lock.
const LOCK_TOKENS: [&str; 5] = ["fenc", "owner", "lock", "lease", "holder"];

/// Whether a field holds a credential. A plain `token` that is a number is a fencing token.
pub(super) fn is_secret(name: &[u8], value: &[u8]) -> bool {
    let letters = name.iter().filter(|byte| byte.is_ascii_alphabetic());
    let name: String = letters.map(|b| b.to_ascii_lowercase() as char).collect();
    let has = |parts: &[&str]| parts.iter().any(|part| name.contains(part));
    let is_fence = name == "token" && (value == b"null" || value.iter().all(u8::is_ascii_digit));
    has(&SECRET_NAMES)
        || matches!(&*name, "sig" | "auth" | "pass" | "jwt")
        || (name.contains("token") && !has(&LOCK_TOKENS) && !is_fence)
}

pub(super) fn redact(bytes: &[u8]) -> Vec<u8> {
    let mut shown = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let secret = match byte {
            b':' if bytes[at..].starts_with(b"://") => userinfo(bytes, at + 3),
            b':' | b'=' => secret_value(bytes, at),
            _ => None,
        };
        if let Some((start, end)) = secret {
            shown.extend_from_slice(&bytes[at..start]);
            shown.extend_from_slice(HIDDEN.as_bytes());
            at = end;
        } else {
            shown.push(byte);
            at += 1;
        }
    }
    shown
}

fn userinfo(bytes: &[u8], start: usize) -> Option<(usize, usize)> {
    let mut authority = bytes[start..].split(|byte| b"/ \"\r\n".contains(byte));
    let at_sign = memchr::memrchr(b'@', authority.next()?)?;
    Some((start, start + at_sign))
}

/// The bounds of the value after the `:` or `=` at `separator`, if it is a credential.
fn secret_value(bytes: &[u8], separator: usize) -> Option<(usize, usize)> {
    let before = bytes[..separator].trim_ascii_end();
    let is_quote = |byte: &&u8| b"\"'\\".contains(byte);
    let quotes = before.iter().rev().take_while(is_quote).count();
    // An unquoted name before a colon is part of a key, such as `token:orders`.
    if bytes[separator] == b':' && quotes == 0 && bytes.get(separator + 1) != Some(&b' ') {
        return None;
    }
    let before = &before[..before.len() - quotes];
    let is_name = |byte: &&u8| byte.is_ascii_alphanumeric() || b"_-".contains(byte);
    let name = &before[before.len() - before.iter().rev().take_while(is_name).count()..];
    if !is_secret(name, b"?") {
        return None;
    }
    let start = bytes.len() - bytes[separator + 1..].trim_ascii_start().len();
    let rest = &bytes[start..];
    let (skipped, length) = match rest {
        [b'\\', b'"', value @ ..] => (2, memchr::memmem::find(value, b"\\\"")),
        [quote @ (b'"' | b'\''), value @ ..] => (1, closing_quote(value, *quote)),
        [b'{' | b'[', ..] => (0, nested_length(rest)),
        _ if bytes[separator] == b'=' => (0, rest.iter().position(|b| b"& \r\n".contains(b))),
        _ => (0, rest.iter().position(|b| b",}\r\n".contains(b))),
    };
    let start = start + skipped;
    let end = length.map_or(bytes.len(), |length| start + length);
    is_secret(name, &bytes[start..end]).then_some((start, end))
}

fn closing_quote(bytes: &[u8], quote: u8) -> Option<usize> {
    let mut escaped = false;
    bytes.iter().position(|&byte| {
        let closes = byte == quote && !escaped;
        escaped = byte == b'\\' && !escaped;
        closes
    })
}

/// The length of the JSON object or array at the start of `bytes`.
fn nested_length(bytes: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (0, 0);
    loop {
        match bytes.get(at)? {
            b'"' => at += 1 + closing_quote(&bytes[at + 1..], b'"')?,
            b'{' | b'[' => depth += 1,
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
        if depth == 0 {
            return Some(at);
        }
    }
}
