//! Finds credentials in text by what surrounds them, so that they can be masked. Examples are
//! `redis://app:SECRET@db`, `password=SECRET`, `redis-cli -a SECRET` and `requirepass SECRET`.

use std::ops::Range;

use memchr::memmem::find_iter;

/// A field whose name contains one of these words is assumed to hold a credential.
const SECRET_NAMES: [&str; 13] = [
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
    "identified",
];

/// A token whose name contains one of these words belongs to the lock, and is not a credential.
const LOCK_TOKENS: [&str; 5] = ["fenc", "owner", "lock", "lease", "holder"];

/// Suffixes of names that refer to a credential without holding one, such as
/// `InvalidPasswordError`.
const ABOUT: [&str; 6] = ["error", "exception", "file", "path", "dir", "method"];

/// Redis configuration directives that are followed by a space and a password.
const DIRECTIVES: [&[u8]; 3] = [b"requirepass", b"masterauth", b"primaryauth"];

const NO_VALUES: [&str; 6] = ["null", "none", "true", "false", "yes", "no"];

/// Whether a field holds a credential. A plain `token` that is a number is a fencing token.
pub fn is_secret(name: &[u8], value: &[u8]) -> bool {
    let words = String::from_utf8_lossy(name).to_ascii_lowercase();
    let last_word = words.rsplit(['_', '-', '.']).next().unwrap_or_default();
    let letters = words.replace(|c: char| !c.is_ascii_alphabetic(), "");
    let has = |parts: &[&str]| parts.iter().any(|part| letters.contains(part));
    // A variable such as `RAFTLOCK_TOKEN` gives access to a lock service.
    let is_variable = name.ends_with(b"_TOKEN") && !value.iter().all(u8::is_ascii_digit);
    let is_token = letters.contains("token") && (is_variable || !has(&LOCK_TOKENS));
    let is_named = has(&SECRET_NAMES)
        || is_token
        || matches!(last_word, "sig" | "auth" | "pass" | "pw" | "jwt")
        || DIRECTIVES.contains(&letters.as_bytes());
    if !is_named || ABOUT.iter().any(|end| letters.ends_with(end)) {
        return false;
    }
    let word = until(value, b",;)");
    let is_fence = letters == "token" && word.iter().all(u8::is_ascii_digit);
    let is_nothing = |no: &&str| no.as_bytes().eq_ignore_ascii_case(word);
    !is_fence && !NO_VALUES.iter().any(is_nothing)
}

/// Whether a setting of this name is a credential even though its value is a number. A name such as
/// `token_ttl` or `password_length` only describes one.
pub(super) fn is_secret_number(name: &str) -> bool {
    let last_word = name.rsplit(['_', '-', '.']).next().unwrap_or_default();
    is_secret(last_word.as_bytes(), b"0")
}

/// Finds the credentials in `text`. A zero byte separates the words of a command.
pub(super) fn find(text: &[u8]) -> Vec<Range<usize>> {
    let sources = find_iter(text, "@tcp(").filter_map(|at| in_data_source(text, at));
    let mut found: Vec<_> = in_urls(text).chain(sources).collect();
    let in_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"_-".contains(byte);
    let mut end = 0;
    for name in text.chunk_by(|a, b| in_name(a) == in_name(b)) {
        let is_in_value = found.last().is_some_and(|last| last.contains(&end));
        end += name.len();
        if in_name(&name[0]) && !is_in_value {
            found.extend(after_name(text, name, end).or_else(|| short_option(text, name, end)));
        }
    }
    found.retain(|range| !range.is_empty());
    found
}

pub(super) fn in_urls(text: &[u8]) -> impl Iterator<Item = Range<usize>> {
    find_iter(text, "://").filter_map(|at| in_url(text, at + "://".len()))
}

/// The start of `text`, up to a space or one of `ends`.
fn until<'a>(text: &'a [u8], ends: &[u8]) -> &'a [u8] {
    let is_end = |byte: &u8| *byte <= b' ' || ends.contains(byte);
    text.split(is_end).next().unwrap_or_default()
}

/// Consumes and returns the leading bytes of `text` that are in `class`.
fn skip<'a>(text: &mut &'a [u8], class: &[u8]) -> &'a [u8] {
    let length = text.iter().take_while(|byte| class.contains(byte)).count();
    text.split_off(..length).unwrap_or_default()
}

/// The password in `redis://app:PASSWORD@db`, or a user name that is long enough to be a token.
fn in_url(text: &[u8], start: usize) -> Option<Range<usize>> {
    let url = until(&text[start..], b"\"");
    let first = url.iter().position(|byte| b":/".contains(byte));
    let Some(colon) = first.filter(|at| url[*at] == b':') else {
        let length = memchr::memrchr(b'@', until(url, b"/")).filter(|length| *length >= 16)?;
        return Some(start..start + length);
    };
    // A password may contain `@` and `/`, but the port of a host, followed by a path, is not one.
    let first_at = colon + memchr::memchr(b'@', &url[colon..])?;
    let port = url[colon + 1..].iter().take_while(|b| b.is_ascii_digit());
    let port_end = colon + 1 + port.count();
    let has_port = colon > 0 && port_end > colon + 1 && b"/?,".contains(&url[port_end]);
    let end = first_at + memchr::memrchr(b'@', until(&url[first_at..], b"/"))?;
    (!has_port).then_some(start + colon + 1..start + end)
}

/// The password in `app:PASSWORD@tcp(db)/app`, which Go's MySQL driver uses.
fn in_data_source(text: &[u8], end: usize) -> Option<Range<usize>> {
    let is_end = |byte: &u8| *byte <= b' ' || b"\"'`".contains(byte);
    let login = text[..end].rsplit(is_end).next()?;
    Some(end - login.len() + memchr::memchr(b':', login)? + 1..end)
}

/// The password in `--user root:PASSWORD`. The option ends at `end`.
fn in_login(text: &[u8], end: usize) -> Option<Range<usize>> {
    let mut rest = &text[end..];
    skip(&mut rest, b"=, \0\"'");
    let (start, login) = (text.len() - rest.len(), until(rest, b"\"'"));
    let password = memchr::memchr(b':', login)? + 1;
    // Docker's `--user 1000:1000` names a group.
    let is_group = login[password..].iter().all(u8::is_ascii_digit) && login[0].is_ascii_digit();
    let is_url = login[password..].starts_with(b"//");
    (!is_group && !is_url).then_some(start + password..start + login.len())
}

/// The password in `redis-cli -a PASSWORD` and `mysql -pPASSWORD`. The option ends at `end`.
fn short_option(text: &[u8], option: &[u8], end: usize) -> Option<Range<usize>> {
    let (start, programs): (_, &[&str]) = match option {
        b"-u" | b"--user" => return in_login(text, end),
        b"-a" => (end + 1, &["redis-cli", "valkey-cli"]),
        [b'-', b'p', value @ ..] => (end - value.len(), &["mysql", "mariadb"]),
        _ => return None,
    };
    let line = text[end.saturating_sub(200)..end]
        .rsplit(|b| *b == b'\n')
        .next()?;
    let is_run = |program: &&str| memchr::memmem::find(line, program.as_bytes()).is_some();
    let value = until(text.get(start..)?, b"\"'");
    (programs.iter().any(is_run)).then_some(start..start + value.len())
}

/// The value after a name that ends at `end`, if it is a credential.
fn after_name(text: &[u8], name: &[u8], end: usize) -> Option<Range<usize>> {
    let mut rest = text[end..].strip_prefix(b" BY").unwrap_or(&text[end..]);
    let is_quoted = !skip(&mut rest, b"\"'\\]").is_empty();
    let is_spaced = !skip(&mut rest, b" \t\0").is_empty();
    let separator = skip(&mut rest, b":=>(,");
    let is_followed_by_space = !skip(&mut rest, b" \t").is_empty();
    let is_option = name.starts_with(b"--") && !rest.starts_with(b"-");
    // Where a value without quotes ends. In source code, only a literal is a credential.
    let bare: Option<&[u8]> = match separator {
        b"" if is_quoted || !is_spaced => return None,
        b"" if is_option || DIRECTIVES.contains(&name) => Some(b" \"'\\"),
        b"=" if !is_spaced && is_followed_by_space => return None,
        b"=" if !is_spaced => Some(b" &;,\"')"),
        b"=" if name != b"token" && !until(rest, b"").contains(&b'(') => Some(b" "),
        // An unquoted name before a colon is part of a key, such as `token:orders`.
        b":" if !is_quoted && !is_followed_by_space => return None,
        b":" => Some(b",}"),
        b"," if !is_quoted => return None,
        _ => None,
    };
    let has_value = bare.is_some() || matches!(rest, [b'\\' | b'"' | b'\'', ..]);
    if !has_value || !is_secret(name, b"?") {
        return None;
    }
    let line = &rest[..memchr::memchr3(b'\r', b'\n', 0, rest).unwrap_or(rest.len())];
    let (skipped, length) = match line {
        [b'\\', b'"', value @ ..] => (2, memchr::memmem::find(value, b"\\\"")),
        [quote @ (b'"' | b'\''), value @ ..] => (1, closing_quote(value, *quote)),
        [b'{' | b'[', ..] if bare.is_some() => (0, nested_length(rest)),
        _ => (
            0,
            bare.map(|ends| line.iter().position(|b| ends.contains(b)))?,
        ),
    };
    let start = text.len() - rest.len() + skipped;
    let value = start..start + length.unwrap_or(line.len() - skipped);
    is_secret(name, &text[value.clone()]).then_some(value)
}

pub(super) fn closing_quote(bytes: &[u8], quote: u8) -> Option<usize> {
    let mut escaped = false;
    bytes.iter().position(|&byte| {
        let closes = byte == quote && !escaped;
        escaped = byte == b'\\' && !escaped;
        closes
    })
}

/// The length of the JSON object or array at the start of `bytes`.
pub(super) fn nested_length(bytes: &[u8]) -> Option<usize> {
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
