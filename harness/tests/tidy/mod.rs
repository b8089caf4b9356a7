//! Rust source as the rules of ARCHITECTURE.md see it: without comments, texts and tests.

pub mod modules;

/// The source with comments, strings and characters blanked out; lines stay where they are.
pub fn bare(source: &str) -> String {
    let c: Vec<char> = source.chars().collect();
    let mut out = String::with_capacity(source.len());
    let mut at = 0;
    while at < c.len() {
        let end = match c[at] {
            '/' if c.get(at + 1) == Some(&'/') => find(&c, at, |i| c[i] == '\n'),
            '/' if c.get(at + 1) == Some(&'*') => comment(&c, at),
            '"' => string(&c, at + 1),
            'r' if !joined(&c, at) => raw(&c, at).unwrap_or(at),
            '\'' => character(&c, at),
            _ => at,
        };
        if end == at {
            out.push(c[at]);
            at += 1;
            continue;
        }
        out.extend(
            c[at..end]
                .iter()
                .map(|c| if *c == '\n' { '\n' } else { ' ' }),
        );
        at = end;
    }
    out
}

fn find(c: &[char], from: usize, is: impl Fn(usize) -> bool) -> usize {
    (from..c.len()).find(|i| is(*i)).unwrap_or(c.len())
}

/// Whether the character belongs to a word that began before it.
fn joined(c: &[char], at: usize) -> bool {
    at > 0 && (c[at - 1].is_alphanumeric() || c[at - 1] == '_')
}

/// The end of a block comment, which may hold others.
fn comment(c: &[char], from: usize) -> usize {
    let (mut depth, mut at) = (0, from);
    while at < c.len() {
        match (c[at], c.get(at + 1)) {
            ('/', Some('*')) => (depth, at) = (depth + 1, at + 2),
            ('*', Some('/')) if depth == 1 => return at + 2,
            ('*', Some('/')) => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
    }
    at
}

fn string(c: &[char], from: usize) -> usize {
    let mut at = from;
    while at < c.len() && c[at] != '"' {
        at += if c[at] == '\\' { 2 } else { 1 };
    }
    (at + 1).min(c.len())
}

/// The end of `r"…"` or `r#"…"#`; `None` where no raw string begins.
fn raw(c: &[char], from: usize) -> Option<usize> {
    let open = find(c, from + 1, |i| c[i] != '#');
    let hashes = open - from - 1;
    if c.get(open) != Some(&'"') {
        return None;
    }
    let closes = |i: usize| c[i] == '"' && (1..=hashes).all(|n| c.get(i + n) == Some(&'#'));
    Some((find(c, open + 1, closes) + hashes + 1).min(c.len()))
}

/// The end of a character; of a lifetime nothing is left out.
fn character(c: &[char], from: usize) -> usize {
    match (c.get(from + 1), c.get(from + 2)) {
        (Some('\\'), _) => find(c, from + 3, |i| c[i] == '\'') + 1,
        (Some(_), Some('\'')) => from + 3,
        _ => from,
    }
}

/// The end of the item or block that begins at `from`: behind its `;`, or behind the brace that
/// closes it.
fn item_end(text: &str, from: usize) -> usize {
    let (mut depth, mut inner) = (0, 0);
    for (at, c) in text[from..].char_indices() {
        match c {
            '{' => depth += 1,
            '}' if depth <= 1 => return from + at + 1,
            '}' => depth -= 1,
            '(' | '[' => inner += 1,
            ')' | ']' => inner -= 1,
            ';' if depth == 0 && inner == 0 => return from + at + 1,
            _ => {}
        }
    }
    text.len()
}

/// [`bare`] source without what only tests see.
pub fn shipped(bare: &str) -> String {
    const MARK: &str = "#[cfg(test)]";
    let (mut out, mut rest) = (String::with_capacity(bare.len()), bare);
    while let Some(at) = rest.find(MARK) {
        let end = item_end(rest, at + MARK.len());
        out.push_str(&rest[..at]);
        out.extend(rest[at..end].chars().filter(|c| *c == '\n'));
        rest = &rest[end..];
    }
    out + rest
}

/// Every function of [`bare`] source with its line and its length in lines.
pub fn functions(bare: &str) -> Vec<(String, usize, usize)> {
    let mut all = Vec::new();
    for (at, _) in bare.match_indices("fn ") {
        let name: String = bare[at + 3..]
            .chars()
            .take_while(|c| c.is_alphanumeric() || *c == '_')
            .collect();
        let before = bare[..at].chars().next_back();
        if name.is_empty() || before.is_some_and(|c| c.is_alphanumeric() || c == '_') {
            continue;
        }
        let lines = |text: &str| text.matches('\n').count() + 1;
        all.push((
            name,
            lines(&bare[..at]),
            lines(&bare[at..item_end(bare, at)]),
        ));
    }
    all
}

#[test]
fn what_is_no_code_is_blank() {
    let source = "let a = \"fn x {\"; // }\nlet b = r#\"\"}\"#; /* { /* */ } */ let c = '{'; let d: &'a str = '\\'';\nfn f<'b>() {}";
    let bare = bare(source);
    assert_eq!(bare.lines().count(), 3);
    let words: Vec<&str> = bare.split_whitespace().collect();
    assert_eq!(
        words.join(" "),
        "let a = ; let b = ; let c = ; let d: &'a str = ; fn f<'b>() {}"
    );
}

#[test]
fn tests_are_left_out_and_functions_measured() {
    let text = "fn a(x: [u8; 2]) {\n  b();\n}\n#[cfg(test)]\nmod tests {\n  fn t() {}\n}\n#[cfg(test)]\nuse x::{y, z};\nfn c();\n";
    let found = functions(&shipped(text));
    assert_eq!(found, [("a".into(), 1, 3), ("c".into(), 10, 1)]);
}
