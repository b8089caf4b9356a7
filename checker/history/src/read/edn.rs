//! Reads a Jepsen `history.edn`: a vector or list of maps, or one map per line.

use std::io::Read;
use std::sync::Arc;

use super::format::{Events, Next};
use super::shape::{Found, Shape};
use super::source::{Source, Stop, damage};
use crate::edn::{Edn, EdnBad};
use crate::error::{TORN, Unread, Warnings};
use crate::intern::Interner;
use crate::raw::{INDEX, Members, RawEvent, RawProcess, TIME, member, text_of, type_of};
use crate::{ReadError, Value};

const CHUNK: usize = 64 * 1024;

/// Reads events one at a time, and buffers only as much text as one event needs.
pub(crate) struct EdnEvents {
    source: Source,
    edn: Edn<String>,
    interner: Interner,
    /// The first bytes of a character that was split between two reads.
    half: Vec<u8>,
    /// The maximum size of one event, in bytes.
    longest: usize,
    /// The source has reached its end.
    done: bool,
    /// An error to report once the buffered text has been parsed.
    broken: Option<Stop>,
    /// The closing bracket of the history, if it began with an opening one.
    close: Option<u8>,
    begun: bool,
    shape: Shape,
    found: Found,
}

impl Events for EdnEvents {
    fn next(&mut self, warnings: &mut Warnings) -> Next {
        Ok(match self.next_map()? {
            NextMap::Map(members, line) => {
                let members = self.shape.renamed(members, &mut self.found);
                let event = event(members, line).map_err(Stop::Read)?;
                Some((event, line))
            }
            NextMap::End => match self.shape.absent(&self.found) {
                Some(what) => return Err(Stop::Read(ReadError::malformed(1, what))),
                None => None,
            },
            NextMap::Torn(line) => {
                warnings.add_unread(line, TORN, Some(Unread::AtTheEnd));
                None
            }
        })
    }

    fn damage(&mut self) -> Option<String> {
        match self.broken.take() {
            Some(Stop::Read(ReadError::Malformed { what, .. })) => Some(what),
            _ => damage(&mut self.source),
        }
    }
}

impl EdnEvents {
    pub(crate) fn new(source: Source, longest: usize, shape: Shape) -> EdnEvents {
        EdnEvents {
            source,
            edn: Edn::new(String::new()),
            interner: Interner::default(),
            half: Vec::new(),
            longest,
            done: false,
            broken: None,
            close: None,
            begun: false,
            shape,
            found: Found::default(),
        }
    }

    /// Reads the next map, without converting it to an event.
    pub(crate) fn next_map(&mut self) -> Result<NextMap, Stop> {
        let mut want = CHUNK;
        loop {
            let mark = self.edn.mark();
            let state = (self.close, self.begun);
            let next = self.one();
            let whole = matches!(next, Ok(NextMap::Map(..)));
            if whole || self.done || !self.edn.at_end() {
                return match next {
                    // Only the last event may be truncated. If the unfinished text contains several
                    // events, the damage is in the middle of the file.
                    Ok(NextMap::Torn(line)) if several(self.edn.since(mark), &self.shape) => {
                        let what = "an event begins here and does not end";
                        Err(Stop::Read(ReadError::malformed(line, what)))
                    }
                    other => other.map_err(Stop::Read),
                };
            }
            // The form may continue beyond the end of the buffer, so read more and retry.
            self.edn.back_to(mark);
            (self.close, self.begun) = state;
            if let Some(stop) = self.broken.take() {
                return Err(stop);
            }
            if self.edn.rest() > self.longest {
                let what = format!("an event is longer than {} bytes", self.longest);
                return Err(Stop::Read(ReadError::malformed(self.edn.line, what)));
            }
            self.fill(want);
            want = self.edn.rest().max(CHUNK);
        }
    }

    fn fill(&mut self, want: usize) {
        let mut bytes = std::mem::take(&mut self.half);
        let had = bytes.len();
        match (&mut self.source).take(want as u64).read_to_end(&mut bytes) {
            Ok(_) => self.done = bytes.len() - had < want,
            // The bytes before the error can still be parsed.
            Err(e) => self.broken = Some(Stop::of(e, self.edn.line)),
        }
        match std::str::from_utf8(&bytes) {
            Ok(text) => self.edn.feed(text),
            Err(e) => {
                let (good, rest) = bytes.split_at(e.valid_up_to());
                self.edn.feed(&String::from_utf8_lossy(good));
                if e.error_len().is_none() {
                    // The buffer ends in the middle of a character.
                    self.half = rest.to_vec();
                } else {
                    let lines = good.iter().filter(|b| **b == b'\n').count() as u64;
                    let at = ReadError::malformed(self.edn.line + lines, "not UTF-8");
                    self.broken = Some(Stop::Read(at));
                }
            }
        }
        // Parse the text before the error, but read nothing more.
        if self.broken.is_some() {
            self.done = false;
            self.source = Box::new(std::io::empty());
        }
    }

    fn one(&mut self) -> Result<NextMap, ReadError> {
        if !self.begun {
            self.begun = true;
            self.spaces()?;
            // Skip the metadata of the whole history.
            while self.edn.peek() == Some(b'^') {
                self.edn.step();
                if let Err(EdnBad { torn: true, .. }) | Ok(None) =
                    self.edn.form(&mut self.interner, 0)
                {
                    return Ok(NextMap::Torn(self.edn.line));
                }
                self.spaces()?;
            }
            self.close = match self.edn.peek() {
                Some(b'[') => Some(b']'),
                Some(b'(') => Some(b')'),
                _ => None,
            };
            if self.close.is_some() {
                self.edn.step();
            }
        }
        self.spaces()?;
        let line = self.edn.line;
        match self.edn.form(&mut self.interner, 0) {
            Ok(Some(Value::Map(members))) => Ok(NextMap::Map(members, line)),
            Ok(Some(_)) => Err(ReadError::malformed(line, "expected a map for each event")),
            Ok(None) => self.end(line),
            Err(EdnBad { torn: true, .. }) => Ok(NextMap::Torn(line)),
            Err(bad) => Err(ReadError::malformed(bad.line, bad.what)),
        }
    }

    fn spaces(&mut self) -> Result<(), ReadError> {
        match self.edn.space(&mut self.interner, 0) {
            Ok(()) => Ok(()),
            Err(bad) if bad.torn => Ok(()),
            Err(bad) => Err(ReadError::malformed(bad.line, bad.what)),
        }
    }

    fn end(&mut self, line: u64) -> Result<NextMap, ReadError> {
        match (self.edn.peek(), self.close) {
            (None, None) => Ok(NextMap::End),
            (None, Some(_)) => Ok(NextMap::Torn(line)),
            (Some(b), Some(close)) if b == close => {
                self.edn.step();
                self.close = None;
                self.spaces()?;
                match self.edn.peek() {
                    None => Ok(NextMap::End),
                    Some(_) => Err(ReadError::malformed(
                        self.edn.line,
                        "unexpected data after the end of the history",
                    )),
                }
            }
            _ => Err(ReadError::malformed(line, "unmatched closing bracket")),
        }
    }
}

/// Whether an unfinished text contains more than one event or operation.
fn several(text: &str, shape: &Shape) -> bool {
    let whose = shape.0.iter().filter(|(ours, _)| ours == "process");
    let whose = whose.filter_map(|(_, theirs)| theirs.split('.').next());
    let mut names = ["process", "ClientId", "clientId", "client_id"]
        .into_iter()
        .chain(whose);
    let mut lines = text.trim_start().lines().skip(1);
    names.any(|n| text.matches(n).count() > 1) || lines.any(|l| l.trim_start().starts_with('{'))
}

pub(crate) enum NextMap {
    Map(Members, u64),
    End,
    /// The text ends inside a map that began on this line.
    Torn(u64),
}

pub(super) fn event(members: Members, line: u64) -> Result<RawEvent, ReadError> {
    let mut e = RawEvent::default();
    let bad = |what| Err(ReadError::malformed(line, what));
    let twice = |(i, (name, _)): (usize, &(Arc<str>, Value))| {
        members[..i].iter().any(|(other, _)| other == name)
    };
    if members.iter().enumerate().any(twice) {
        return bad("a field appears twice");
    }
    for (name, v) in members {
        e.members |= member(&name).unwrap_or(0);
        match (&*name, v) {
            ("type", Value::Null) => e.kind = Some(crate::EventType::Info),
            (_, Value::Null) => {}
            // Jepsen writes -1 where an index was never assigned.
            ("index", Value::Int(-1)) => {}
            ("index", v) => match v.counted().and_then(|i| i.try_into().ok()) {
                Some(i) => e.index = Some(i),
                None => return bad(INDEX),
            },
            ("time", v) => match v.counted().and_then(|t| t.try_into().ok()) {
                Some(t) => e.time = Some(t),
                None => return bad(TIME),
            },
            ("process", v) => match RawProcess::from_value(v) {
                Some(p) => e.process = p,
                None => return bad("process must be a number or a name"),
            },
            ("type", v) => match v.as_str().and_then(type_of) {
                Some(k) => e.kind = Some(k),
                None => return bad("type must be invoke, ok, fail or info"),
            },
            ("f", Value::Str(f)) => {
                e.f = Some(crate::raw::bare(&f).into()).filter(|f: &Arc<str>| !f.is_empty())
            }
            ("f", v) => e.f = Some(text_of(v)),
            ("key", v) => e.key = Some(v.into_name()),
            ("error", v) => e.error = Some(text_of(v)),
            ("value", v) => e.value = v,
            (_, v) => e.unknown(name, v),
        }
    }
    Ok(e)
}
