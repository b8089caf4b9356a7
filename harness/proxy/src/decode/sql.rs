//! Summarises an SQL statement.

use super::text;

/// The most characters that are shown before a statement's condition, and of that condition. The
/// two are shortened separately, because the condition decides who gets a lock.
const PART_WIDTH: usize = 240;

/// A statement that contains one of these words has its literals, parameters and results hidden.
const SECRET_WORDS: [&str; 8] = [
    "identified",
    "password",
    "passwd",
    "secret",
    "credential",
    "crypt",
    "pg_authid",
    "pg_shadow",
];

#[derive(Clone)]
pub(super) struct Statement {
    /// The SQL with `?` for everything that can vary between runs.
    pub command: String,
    pub text: String,
    pub secret: bool,
}

impl Statement {
    pub(super) fn new(sql: &[u8]) -> Self {
        let source = String::from_utf8_lossy(sql);
        let lower = source.to_ascii_lowercase();
        let secret = SECRET_WORDS.iter().any(|word| lower.contains(word));
        let (mut command, mut shown) = (String::new(), String::new());
        let mut rest = source.trim_end_matches([';', ' ', '\n']);
        let mut condition = None;
        while !rest.is_empty() {
            let (kind, length) = token(rest);
            let (token, after) = rest.split_at(length);
            rest = after;
            if kind == Token::Space {
                for line in [&mut command, &mut shown] {
                    if !line.is_empty() && !line.ends_with([' ', '(']) {
                        line.push(' ');
                    }
                }
                continue;
            }
            if token.eq_ignore_ascii_case("where") {
                condition.get_or_insert(shown.len());
            }
            command.push_str(if kind == Token::Fixed { token } else { "?" });
            match kind {
                Token::String if secret => {
                    shown += &format!("'{}'", text::hidden(token.as_bytes()))
                }
                Token::String => shown += &text::argument(token.as_bytes()),
                _ => shown += token,
            }
        }
        let (head, condition) = shown.split_at(condition.unwrap_or(shown.len()));
        let head = text::shorten(head.trim_end(), PART_WIDTH);
        let shown = format!("{head} {}", text::shorten(condition, PART_WIDTH));
        Statement {
            command: command.trim_end().into(),
            text: shown.trim().into(),
            secret,
        }
    }
}

/// Whether a statement releases an advisory lock, and its row says that the session did not hold
/// it.
pub(crate) fn is_failed_unlock(command: &str, response: &str) -> bool {
    let command = command.to_ascii_lowercase();
    let functions = [
        "pg_advisory_unlock(",
        "pg_advisory_unlock_shared(",
        "release_lock(",
    ];
    functions.iter().any(|function| command.contains(function))
        && ["(f)", "(0)", "(NULL)"].contains(&response)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token {
    /// White space or a comment.
    Space,
    String,
    /// A number, a parameter or a generated name.
    Variable,
    Fixed,
}

/// The kind and the length of the token at the start of `sql`, which is not empty.
fn token(sql: &str) -> (Token, usize) {
    let through = |from: usize, end: &str| {
        sql[from..]
            .find(end)
            .map_or(sql.len(), |at| from + at + end.len())
    };
    let run = |from: usize, class: fn(char) -> bool| {
        sql.len() - sql[from..].trim_start_matches(class).len()
    };
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let name = |length: usize| {
        let is_generated = sql[..length].bytes().filter(u8::is_ascii_digit).count() > 1
            || text::find_lock_name(&sql.as_bytes()[..length]).is_some();
        (
            if is_generated {
                Token::Variable
            } else {
                Token::Fixed
            },
            length,
        )
    };
    match sql.as_bytes() {
        [first, ..] if first.is_ascii_whitespace() => (Token::Space, 1),
        [b'-', b'-', ..] => (Token::Space, through(2, "\n")),
        [b'/', b'*', ..] => (Token::Space, through(2, "*/")),
        [b'\'', ..] => (Token::String, string_end(sql.as_bytes(), 1, false)),
        [b'E' | b'e', b'\'', ..] => (Token::String, string_end(sql.as_bytes(), 2, true)),
        [b'"', ..] => name(through(1, "\"")),
        // The sign belongs to the number, because a hashed lock name can have either sign.
        [b'0'..=b'9', ..] | [b'-' | b'$', b'0'..=b'9', ..] => (
            Token::Variable,
            run(1, |c| c.is_ascii_alphanumeric() || c == '.'),
        ),
        [b'$', ..] if sql[run(1, is_word)..].starts_with('$') => {
            let tag = &sql[..=run(1, is_word)];
            (Token::String, through(tag.len(), tag))
        }
        _ if sql.starts_with(is_word) => name(run(0, is_word)),
        _ => (Token::Fixed, sql.chars().next().map_or(0, char::len_utf8)),
    }
}

fn string_end(sql: &[u8], mut at: usize, backslash_escapes: bool) -> usize {
    loop {
        at += match sql.get(at..).unwrap_or_default() {
            [] => return sql.len(),
            [b'\'', b'\'', ..] => 2,
            [b'\\', ..] if backslash_escapes => 2,
            [b'\'', ..] => return at + 1,
            _ => 1,
        };
    }
}
