//! A small recursive-descent JSON reader over one line.

use std::borrow::Cow;
use std::sync::Arc;

use crate::Value;
use crate::intern::Interner;

/// The maximum nesting, which protects the stack.
const DEEPEST: u32 = 96;

/// A syntax error and its byte offset in the line.
pub(crate) struct Bad {
    pub at: usize,
    pub what: &'static str,
}

impl Bad {
    pub(crate) fn text(&self) -> String {
        format!("column {}: {}", self.at + 1, self.what)
    }
}

/// Parses one JSON value.
///
/// # Errors
/// If the text is not valid JSON. The message gives the column and what was expected there.
pub fn parse_value(text: &str) -> Result<Value, String> {
    ValueParser::default().parse(text)
}

/// A parser for many JSON values, which shares their repeated strings.
#[derive(Default)]
pub struct ValueParser {
    interner: Interner,
}

impl ValueParser {
    /// Parses one JSON value.
    ///
    /// # Errors
    /// As [`parse_value`].
    pub fn parse(&mut self, text: &str) -> Result<Value, String> {
        let mut c = Cursor::new(text);
        let parsed = c.value(&mut self.interner, 0).and_then(|v| {
            c.space();
            c.end().map(|()| v)
        });
        parsed.map_err(|b| b.text())
    }
}

/// Decodes a `\u` escape, given the escape that follows it. Also returns whether both were used. An
/// unpaired surrogate becomes U+FFFD.
pub(crate) fn utf16(first: u32, second: Option<u32>) -> (char, bool) {
    let low = second.filter(|l| (0xdc00..0xe000).contains(l));
    match low {
        Some(low) if (0xd800..0xdc00).contains(&first) => {
            let code = 0x10000 + ((first - 0xd800) << 10) + (low - 0xdc00);
            (char::from_u32(code).unwrap_or('\u{fffd}'), true)
        }
        _ => (char::from_u32(first).unwrap_or('\u{fffd}'), false),
    }
}

pub(crate) struct Cursor<'a> {
    text: &'a str,
    bytes: &'a [u8],
    at: usize,
}

impl<'a> Cursor<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Cursor {
            text,
            bytes: text.as_bytes(),
            at: 0,
        }
    }

    pub(crate) fn bad<T>(&self, what: &'static str) -> Result<T, Bad> {
        Err(Bad { at: self.at, what })
    }

    #[inline]
    pub(crate) fn peek(&self) -> u8 {
        self.bytes.get(self.at).copied().unwrap_or(0)
    }

    #[inline]
    pub(crate) fn space(&mut self) {
        while matches!(self.peek(), b' ' | b'\t' | b'\r' | b'\n') {
            self.at += 1;
        }
    }

    pub(crate) fn end(&self) -> Result<(), Bad> {
        if self.at == self.bytes.len() {
            Ok(())
        } else {
            self.bad("unexpected text after the end of the object")
        }
    }

    #[inline]
    pub(crate) fn expect(&mut self, byte: u8, what: &'static str) -> Result<(), Bad> {
        if self.take(byte) {
            Ok(())
        } else {
            self.bad(what)
        }
    }

    /// Consumes `byte` if it comes next, after any whitespace.
    #[inline]
    pub(crate) fn take(&mut self, byte: u8) -> bool {
        // Usually no whitespace comes first.
        if self.peek() == byte {
            self.at += 1;
            return true;
        }
        self.space();
        let here = self.peek() == byte;
        self.at += usize::from(here);
        here
    }

    /// Parses a string. The result borrows from the line unless the string has escapes.
    #[inline(always)]
    pub(crate) fn string(&mut self) -> Result<Cow<'a, str>, Bad> {
        self.expect(b'"', "expected a string")?;
        let from = self.at;
        self.plain();
        if self.peek() != b'"' {
            return self.rest_of_string(from);
        }
        self.at += 1;
        Ok(Cow::Borrowed(&self.text[from..self.at - 1]))
    }

    /// Parses the rest of a string byte by byte. This is needed near the end of the line, and at an
    /// escape.
    #[inline(never)]
    fn rest_of_string(&mut self, from: usize) -> Result<Cow<'a, str>, Bad> {
        loop {
            match self.peek() {
                b'"' => {
                    let s = &self.text[from..self.at];
                    self.at += 1;
                    return Ok(Cow::Borrowed(s));
                }
                b'\\' => return self.escaped(from).map(Cow::Owned),
                0..=0x1f => return self.bad("the string has no closing quote"),
                _ => self.at += 1,
            }
        }
    }

    /// Skips to the next quote, backslash or control character, eight bytes at a time. It uses the
    /// test for a zero byte in a word from S. E. Anderson's "Bit Twiddling Hacks".
    #[inline]
    fn plain(&mut self) {
        const ONES: u64 = 0x0101_0101_0101_0101;
        const HIGHS: u64 = 0x8080_8080_8080_8080;
        let zero = |w: u64| w.wrapping_sub(ONES) & !w & HIGHS;
        while let Some(chunk) = self.bytes.get(self.at..self.at + 8) {
            let Ok(eight) = <[u8; 8]>::try_from(chunk) else {
                return;
            };
            let w = u64::from_le_bytes(eight);
            let control = w.wrapping_sub(ONES * 0x20) & !w & HIGHS;
            let stop = zero(w ^ (ONES * 0x22)) | zero(w ^ (ONES * 0x5c)) | control;
            if stop != 0 {
                self.at += stop.trailing_zeros() as usize / 8;
                return;
            }
            self.at += 8;
        }
    }

    fn escaped(&mut self, from: usize) -> Result<String, Bad> {
        let mut s = self.text[from..self.at].to_owned();
        let mut plain = self.at;
        loop {
            match self.peek() {
                b'"' => {
                    s.push_str(&self.text[plain..self.at]);
                    self.at += 1;
                    return Ok(s);
                }
                b'\\' => {
                    s.push_str(&self.text[plain..self.at]);
                    self.at += 1;
                    s.push(self.escape()?);
                    plain = self.at;
                }
                0..=0x1f => return self.bad("the string has no closing quote"),
                _ => self.at += 1,
            }
        }
    }

    fn escape(&mut self) -> Result<char, Bad> {
        let c = self.peek();
        self.at += 1;
        Ok(match c {
            b'"' => '"',
            b'\\' => '\\',
            b'/' => '/',
            b'b' => '\u{8}',
            b'f' => '\u{c}',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => {
                let first = self.hex4()?;
                let here = self.at;
                let low = match self.bytes[here..].starts_with(b"\\u") {
                    true => {
                        self.at += 2;
                        Some(self.hex4()?)
                    }
                    false => None,
                };
                let (c, both) = utf16(first, low);
                if !both {
                    self.at = here;
                }
                c
            }
            _ => {
                self.at -= 1;
                return self.bad("unknown escape");
            }
        })
    }

    fn hex4(&mut self) -> Result<u32, Bad> {
        let mut n = 0;
        for _ in 0..4 {
            match char::from(self.peek()).to_digit(16) {
                Some(d) => n = n * 16 + d,
                None => return self.bad("expected four hex digits"),
            }
            self.at += 1;
        }
        Ok(n)
    }

    /// Parses an unsigned integer of at most 18 digits. Otherwise the position does not change.
    #[inline]
    pub(crate) fn small(&mut self) -> Option<u64> {
        let rest = &self.bytes[self.at.min(self.bytes.len())..];
        let mut n: u64 = 0;
        let mut len = 0;
        while let Some(d) = rest
            .get(len)
            .map(|b| b.wrapping_sub(b'0'))
            .filter(|d| *d < 10)
        {
            n = n.wrapping_mul(10).wrapping_add(u64::from(d));
            len += 1;
        }
        let whole = len > 0 && len < 19 && !matches!(rest.get(len), Some(b'.' | b'e' | b'E'));
        whole.then(|| {
            self.at += len;
            n
        })
    }

    /// Parses a number. An integer stays exact, and any other number becomes a float.
    #[inline]
    pub(crate) fn number(&mut self) -> Result<Value, Bad> {
        let from = self.at;
        let negative = self.peek() == b'-';
        self.at += usize::from(negative);
        let digits = self.at;
        let mut small: u64 = 0;
        while self.peek().is_ascii_digit() {
            small = small
                .wrapping_mul(10)
                .wrapping_add(u64::from(self.peek() - b'0'));
            self.at += 1;
        }
        let count = self.at - digits;
        if count == 0 {
            return self.bad("expected a number");
        }
        if matches!(self.peek(), b'.' | b'e' | b'E') {
            return self.float(from);
        }
        if count <= 19 {
            let i = i128::from(small);
            return Ok(Value::Int(if negative { -i } else { i }));
        }
        match self.text[from..self.at].parse::<i128>() {
            Ok(i) => Ok(Value::Int(i)),
            Err(_) => self.bad("an integer does not fit in 128 bits"),
        }
    }

    fn float(&mut self, from: usize) -> Result<Value, Bad> {
        while matches!(self.peek(), b'.' | b'e' | b'E' | b'+' | b'-' | b'0'..=b'9') {
            self.at += 1;
        }
        match Value::real(&self.text[from..self.at]) {
            Some(x) => Ok(x),
            None => self.bad("expected a number that a float can hold"),
        }
    }

    pub(crate) fn word(&mut self, word: &'static str) -> bool {
        let here = self.bytes[self.at..].starts_with(word.as_bytes());
        if here {
            self.at += word.len();
        }
        here
    }

    pub(crate) fn value(&mut self, interner: &mut Interner, depth: u32) -> Result<Value, Bad> {
        if depth > DEEPEST {
            return self.bad("nested too deeply");
        }
        self.space();
        match self.peek() {
            b'"' => Ok(Value::Str(interner.get(&self.string()?))),
            b'{' => self.map(interner, depth),
            b'[' => self.list(interner, depth),
            b'-' | b'0'..=b'9' => self.number(),
            b'n' if self.word("null") => Ok(Value::Null),
            b't' if self.word("true") => Ok(Value::Bool(true)),
            b'f' if self.word("false") => Ok(Value::Bool(false)),
            _ => self.bad("expected a value"),
        }
    }

    fn map(&mut self, interner: &mut Interner, depth: u32) -> Result<Value, Bad> {
        self.at += 1;
        let mut members: Vec<(Arc<str>, Value)> = Vec::new();
        if self.take(b'}') {
            return Ok(Value::Map(members));
        }
        loop {
            let name = interner.get(&self.string()?);
            self.expect(b':', "expected ':'")?;
            members.push((name, self.value(interner, depth + 1)?));
            if !self.take(b',') {
                self.expect(b'}', "expected ',' or '}'")?;
                return Ok(Value::Map(members));
            }
        }
    }

    fn list(&mut self, interner: &mut Interner, depth: u32) -> Result<Value, Bad> {
        self.at += 1;
        let mut items = Vec::new();
        if self.take(b']') {
            return Ok(Value::List(items));
        }
        loop {
            items.push(self.value(interner, depth + 1)?);
            if self.take(b']') {
                return Ok(Value::List(items));
            }
            self.expect(b',', "expected ',' or ']'")?;
        }
    }
}
