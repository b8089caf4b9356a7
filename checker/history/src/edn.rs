//! Parses the subset of EDN that printed Jepsen histories use: nil, booleans, numbers, strings,
//! characters, keywords, symbols, lists, vectors, sets, maps, tags, comments, discards and
//! metadata.
//!
//! Keywords and symbols become strings without their colon. A tag is dropped and its value kept.
//! `"key":` is read as a JSON field name, so a JSON array parses too.
//!
//! Source: the edn-format specification (github.com/edn-format/edn).

use std::sync::Arc;

use crate::Value;
use crate::intern::Interner;
use crate::json::DEEPEST;

/// Parses exactly one EDN form. Returns `None` if the text has none, or more than one.
pub(crate) fn parse_form(text: &str, interner: &mut Interner) -> Option<Value> {
    let mut e = Edn::new(text);
    let v = e.form(interner, 0).ok().flatten()?;
    match e.form(interner, 0) {
        Ok(None) => Some(v),
        _ => None,
    }
}

/// Parses all forms of a text. Returns `None` if the text is not valid EDN.
pub(crate) fn forms(text: &str, interner: &mut Interner) -> Option<Vec<Value>> {
    let mut e = Edn::new(text);
    let mut all = Vec::new();
    while let Some(v) = e.form(interner, 0).ok()? {
        all.push(v);
    }
    e.at_end().then_some(all)
}

pub(crate) struct EdnBad {
    pub line: u64,
    pub what: &'static str,
    /// The text ended inside a form.
    pub torn: bool,
}

/// A position in an EDN text.
pub(crate) struct Edn<T: AsRef<str>> {
    text: T,
    at: usize,
    pub line: u64,
}

type Parsed<T> = Result<T, EdnBad>;

impl Edn<String> {
    /// Discards the text that has been parsed, and appends `more`.
    pub(crate) fn feed(&mut self, more: &str) {
        self.text.drain(..self.at);
        self.at = 0;
        self.text.push_str(more);
    }

    /// The number of bytes that have not been parsed yet.
    pub(crate) fn rest(&self) -> usize {
        self.text.len() - self.at
    }
}

impl<T: AsRef<str>> Edn<T> {
    pub(crate) fn new(text: T) -> Self {
        Edn {
            text,
            at: 0,
            line: 1,
        }
    }

    fn bytes(&self) -> &[u8] {
        self.text.as_ref().as_bytes()
    }

    pub(crate) fn peek(&self) -> Option<u8> {
        self.bytes().get(self.at).copied()
    }

    /// The current offset and line, for use with `back_to`.
    pub(crate) fn mark(&self) -> (usize, u64) {
        (self.at, self.line)
    }

    pub(crate) fn back_to(&mut self, mark: (usize, u64)) {
        (self.at, self.line) = mark;
    }

    /// The text from `mark` to the end.
    pub(crate) fn since(&self, mark: (usize, u64)) -> &str {
        &self.text.as_ref()[mark.0..]
    }

    /// Whether the whole text has been consumed.
    pub(crate) fn at_end(&self) -> bool {
        self.at >= self.bytes().len()
    }

    pub(crate) fn step(&mut self) {
        self.line += u64::from(self.peek() == Some(b'\n'));
        self.at += 1;
    }

    pub(crate) fn bad<V>(&self, what: &'static str) -> Parsed<V> {
        Err(EdnBad {
            line: self.line,
            what,
            torn: self.at >= self.bytes().len(),
        })
    }

    /// Skips whitespace, commas, comments and discarded forms.
    pub(crate) fn space(&mut self, interner: &mut Interner, depth: u32) -> Parsed<()> {
        loop {
            match self.peek() {
                Some(b' ' | b'\t' | b'\r' | b'\n' | b',') => self.step(),
                Some(0xef) if self.bytes()[self.at..].starts_with("\u{feff}".as_bytes()) => {
                    self.at += 3
                }
                Some(b';') => {
                    while self.peek().is_some_and(|b| b != b'\n') {
                        self.step();
                    }
                }
                Some(b'#') if self.bytes().get(self.at + 1) == Some(&b'_') => {
                    self.at += 2;
                    if self.form(interner, depth + 1)?.is_none() {
                        return self.bad("nothing to discard after #_");
                    }
                }
                _ => return Ok(()),
            }
        }
    }

    /// The next form; `None` at a closing bracket or at the end of the text.
    pub(crate) fn form(&mut self, interner: &mut Interner, depth: u32) -> Parsed<Option<Value>> {
        if depth > DEEPEST {
            return self.bad("nested too deeply");
        }
        self.space(interner, depth)?;
        let Some(b) = self.peek() else {
            return Ok(None);
        };
        Ok(Some(match b {
            b')' | b']' | b'}' => return Ok(None),
            b'(' => self.sequence(b')', interner, depth)?,
            b'[' => self.sequence(b']', interner, depth)?,
            b'{' => self.map(interner, depth)?,
            b'"' => Value::Str(interner.get(&self.string()?)),
            b'#' => self.dispatch(interner, depth)?,
            b'^' => {
                self.step();
                self.inner(interner, depth)?;
                self.inner(interner, depth)?
            }
            b'\'' | b'`' | b'@' | b'~' => {
                self.step();
                self.inner(interner, depth)?
            }
            b'\\' => self.character(interner),
            b':' => {
                self.step();
                let word = self.word();
                Value::Str(interner.get(word))
            }
            _ => self.atom(interner)?,
        }))
    }

    fn inner(&mut self, interner: &mut Interner, depth: u32) -> Parsed<Value> {
        match self.form(interner, depth + 1)? {
            Some(v) => Ok(v),
            None => self.bad("a value is missing"),
        }
    }

    fn sequence(&mut self, close: u8, interner: &mut Interner, depth: u32) -> Parsed<Value> {
        self.step();
        let mut items = Vec::new();
        while let Some(v) = self.form(interner, depth + 1)? {
            items.push(v);
        }
        if self.peek() != Some(close) {
            return self.bad("a list is not closed, or is closed with the wrong bracket");
        }
        self.step();
        Ok(Value::List(items))
    }

    fn map(&mut self, interner: &mut Interner, depth: u32) -> Parsed<Value> {
        self.step();
        let mut members: Vec<(Arc<str>, Value)> = Vec::new();
        while let Some(k) = self.form(interner, depth + 1)? {
            self.json_colon();
            let v = self.inner(interner, depth)?;
            members.push((k.into_name(), v));
        }
        if self.peek() != Some(b'}') {
            return self.bad("a map is not closed, or is closed with the wrong bracket");
        }
        self.step();
        Ok(Value::Map(members))
    }

    /// Skips the colon after a JSON field name. A colon that follows whitespace is skipped only if
    /// it does not start a keyword.
    fn json_colon(&mut self) {
        if self.bytes()[self.at - 1] != b'"' {
            return;
        }
        let rest = &self.bytes()[self.at..];
        let blanks = rest.iter().take_while(|b| b.is_ascii_whitespace()).count();
        let keyword = |b: &u8| b.is_ascii_alphabetic() || b"*+!_?<>=/.".contains(b);
        let colon = rest.get(blanks) == Some(&b':')
            && (blanks == 0 || !rest.get(blanks + 1).is_some_and(keyword));
        if colon {
            for _ in 0..=blanks {
                self.step();
            }
        }
    }

    fn dispatch(&mut self, interner: &mut Interner, depth: u32) -> Parsed<Value> {
        self.step();
        match self.peek() {
            Some(b'{') => match self.sequence(b'}', interner, depth)? {
                Value::List(items) => Ok(Value::Set(items)),
                other => Ok(other),
            },
            Some(b'(') => self.sequence(b')', interner, depth),
            Some(b'"') => Ok(Value::Str(interner.get(&self.string()?))),
            // `##NaN`, and Clojure's `#'namespace/var`.
            Some(b'#' | b'\'') => {
                self.step();
                let word = self.word();
                Ok(Value::Str(interner.get(word)))
            }
            _ => {
                if self.word().is_empty() {
                    return self.bad("unknown reader macro after #");
                }
                self.inner(interner, depth)
            }
        }
    }

    fn string(&mut self) -> Parsed<String> {
        self.step();
        let mut s: Vec<u8> = Vec::new();
        loop {
            let Some(b) = self.peek() else {
                return self.bad("a string has no closing quote");
            };
            self.step();
            match b {
                b'"' => break,
                b'\\' => {
                    let Some(e) = self.peek() else {
                        return self.bad("a string has no closing quote");
                    };
                    self.step();
                    self.escape(e, &mut s);
                }
                _ => s.push(b),
            }
        }
        Ok(String::from_utf8_lossy(&s).into_owned())
    }

    fn escape(&mut self, e: u8, s: &mut Vec<u8>) {
        match e {
            b'n' => s.push(b'\n'),
            b't' => s.push(b'\t'),
            b'r' => s.push(b'\r'),
            b'b' => s.push(8),
            b'f' => s.push(12),
            b'u' => {
                let first = self.hex4(0);
                let low = (self.bytes().get(self.at + 4..self.at + 6) == Some(b"\\u"))
                    .then(|| self.hex4(6))
                    .flatten();
                let (c, both) = utf16(first.unwrap_or(0xfffd), low);
                self.at += match (first, both) {
                    (None, _) => 0,
                    (_, true) => 10,
                    _ => 4,
                };
                s.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
            other => s.push(other),
        }
    }

    fn hex4(&self, ahead: usize) -> Option<u32> {
        let from = self.at + ahead;
        let hex = self.text.as_ref().get(from..from + 4)?;
        u32::from_str_radix(hex, 16).ok()
    }

    fn character(&mut self, interner: &mut Interner) -> Value {
        self.step();
        let from = self.at;
        // Take any one character, and then the rest of a name such as \newline.
        if let Some(c) = self.text.as_ref()[from..].chars().next() {
            self.line += u64::from(c == '\n');
            self.at += c.len_utf8();
        }
        self.word();
        Value::Str(interner.get(&self.text.as_ref()[from..self.at]))
    }

    /// Consumes the text up to the next delimiter.
    fn word(&mut self) -> &str {
        let from = self.at;
        while self.peek().is_some_and(|b| {
            !matches!(
                b,
                b' ' | b'\t'
                    | b'\r'
                    | b'\n'
                    | b','
                    | b'"'
                    | b';'
                    | b'('
                    | b')'
                    | b'['
                    | b']'
                    | b'{'
                    | b'}'
            )
        }) {
            self.at += 1;
        }
        &self.text.as_ref()[from..self.at]
    }

    fn atom(&mut self, interner: &mut Interner) -> Parsed<Value> {
        let word = self.word();
        Ok(match word {
            "" => return self.bad("expected a value"),
            "nil" | "null" => Value::Null,
            "true" => Value::Bool(true),
            "false" => Value::Bool(false),
            _ => match number(word) {
                Some(v) => v,
                None if beyond(word) => return self.bad("an integer does not fit in 128 bits"),
                None => Value::Str(interner.get(word)),
            },
        })
    }
}

fn digits(word: &str) -> &str {
    word.trim_start_matches(['-', '+']).trim_end_matches('N')
}

fn beyond(word: &str) -> bool {
    !digits(word).is_empty() && digits(word).bytes().all(|b| b.is_ascii_digit())
}

fn number(word: &str) -> Option<Value> {
    let first = word.trim_start_matches(['-', '+']).bytes().next()?;
    if !first.is_ascii_digit() {
        return None;
    }
    if let Ok(i) = word.trim_end_matches('N').parse() {
        return Some(Value::Int(i));
    }
    if beyond(word) {
        return None;
    }
    Value::real(word.trim_end_matches('M'))
}

/// Decodes a `\u` escape, given the escape that follows it. Also returns whether both were used. An
/// unpaired surrogate becomes U+FFFD.
fn utf16(first: u32, second: Option<u32>) -> (char, bool) {
    let low = second.filter(|l| (0xdc00..0xe000).contains(l));
    match low {
        Some(low) if (0xd800..0xdc00).contains(&first) => {
            let code = 0x10000 + ((first - 0xd800) << 10) + (low - 0xdc00);
            (char::from_u32(code).unwrap_or('\u{fffd}'), true)
        }
        _ => (char::from_u32(first).unwrap_or('\u{fffd}'), false),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn json(text: &str) -> Option<String> {
        let v = parse_form(text, &mut Interner::default())?;
        let mut out = Vec::new();
        crate::json::write_value(&mut out, &v);
        Some(String::from_utf8(out).unwrap())
    }

    #[test]
    fn forms() {
        for (edn, want) in [
            ("nil", "null"),
            (":timed-out", "\"timed-out\""),
            ("[3 0]", "[3,0]"),
            ("(1, 2N 1.5M) ; said", "[1,2,1.5]"),
            ("#{1}", "[1]"),
            ("{:a 1, \"b\" [nil true]}", r#"{"a":1,"b":[null,true]}"#),
            (r#"{"a":1,"b":null}"#, r#"{"a":1,"b":null}"#),
            ("#jepsen.history.Op{:index 0}", r#"{"index":0}"#),
            ("#inst \"2020\"", "\"2020\""),
            ("[1 #_ 2 3]", "[1,3]"),
            ("^{:m 1} [x/y]", "[\"x/y\"]"),
            (r#""a\n\u0041\"""#, r#""a\nA\"""#),
            ("{:v #'a/b}", r#"{"v":"a/b"}"#),
            (r"\c", "\"c\""),
            ("18446744073709551615", "18446744073709551615"),
        ] {
            assert_eq!(json(edn).as_deref(), Some(want), "{edn}");
        }
        for bad in ["", "[1", "1 2", "{:a}", "[1)", "#", "\"x"] {
            assert_eq!(json(bad), None, "{bad}");
        }
        assert_eq!(json(&"[".repeat(100_000)), None);
    }
}
