//! Finds any of a set of values in a text, in every spelling, in one pass over the text.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::spelling::{self, Comparison, ESCAPES, LONGEST_ESCAPE};

pub(super) struct Entry {
    /// The name that a reference to the value shows.
    pub name: String,
    pub value: String,
}

pub(super) struct Found<'a> {
    pub range: Range<usize>,
    pub entry: &'a Entry,
}

/// One of the [`spelling::forms`] of an entry's value.
struct Form {
    bytes: Vec<u8>,
    entry: usize,
}

pub(super) struct Dictionary {
    entries: Vec<Entry>,
    values: BTreeSet<String>,
    /// The forms by their first byte.
    forms: BTreeMap<u8, Vec<Form>>,
    /// For each [`pair`] of bytes, whether a spelling can start with it. This rules out most
    /// positions of a text, however many entries there are.
    starts: Vec<bool>,
    longest_form: usize,
}

fn pair(first: u8, second: u8) -> usize {
    (first as usize) << 8 | second as usize
}

impl Dictionary {
    pub(super) const fn new() -> Self {
        Dictionary {
            entries: Vec::new(),
            values: BTreeSet::new(),
            forms: BTreeMap::new(),
            starts: Vec::new(),
            longest_form: 0,
        }
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    /// Adds a value, unless it is empty or already there.
    pub(super) fn insert(&mut self, name: &str, value: &str) {
        if value.is_empty() || !self.values.insert(value.into()) {
            return;
        }
        if self.starts.is_empty() {
            self.starts = vec![false; 1 << 16];
            ESCAPES.into_iter().for_each(|byte| self.allow_start(byte));
        }

        for form in spelling::forms(value) {
            let bytes = form.into_bytes();
            let Some(&first) = bytes.first() else {
                continue;
            };
            match bytes.get(1) {
                Some(&second) => {
                    for next in ESCAPES.into_iter().chain([second]) {
                        self.starts[pair(first, next)] = true;
                    }
                }
                None => self.allow_start(first),
            }
            self.longest_form = self.longest_form.max(bytes.len());
            let entry = self.entries.len();
            self.forms
                .entry(first)
                .or_default()
                .push(Form { bytes, entry });
        }
        self.entries.push(Entry {
            name: name.into(),
            value: value.into(),
        });
    }

    /// Lets a spelling start with `first`, whatever follows.
    fn allow_start(&mut self, first: u8) {
        self.starts[pair(first, 0)..=pair(first, u8::MAX)].fill(true);
    }

    /// Every occurrence of an entry in `text`. Occurrences may overlap.
    pub(super) fn find(&self, text: &[u8]) -> Vec<Found<'_>> {
        self.search(text, |comparison| comparison.length)
    }

    /// Like [`Self::find`], and also finds an entry whose end a program has cut off.
    pub(super) fn find_with_fragments(&self, text: &[u8]) -> Vec<Found<'_>> {
        self.search(text, |comparison| {
            comparison.length.or(comparison.fragment_length)
        })
    }

    fn search(&self, text: &[u8], length_of: fn(Comparison) -> Option<usize>) -> Vec<Found<'_>> {
        let mut found = Vec::new();
        for start in self.positions(text, 0) {
            for form in self.candidates(&text[start..]) {
                if let Some(length) = length_of(spelling::compare(&text[start..], &form.bytes)) {
                    found.push(Found {
                        range: start..start + length,
                        entry: &self.entries[form.entry],
                    });
                }
            }
        }
        found
    }

    /// The positions from which the rest of `text` may be the start of an entry, in ascending
    /// order.
    pub(super) fn unfinished(&self, text: &[u8]) -> Vec<usize> {
        let is_unfinished = |start: &usize| {
            let rest = &text[*start..];
            let mut candidates = self.candidates(rest);
            spelling::is_partial_escape(rest)
                || candidates.any(|form| spelling::compare(rest, &form.bytes).is_unfinished)
        };
        let earliest = text
            .len()
            .saturating_sub(self.longest_form * LONGEST_ESCAPE);
        let mut starts = self.positions(text, earliest);
        starts.retain(is_unfinished);
        starts
    }

    /// The positions in `text`, from `earliest` on, at which a spelling can start.
    fn positions(&self, text: &[u8], earliest: usize) -> Vec<usize> {
        let mut positions = Vec::new();
        if self.entries.is_empty() || earliest >= text.len() {
            return positions;
        }

        // Every byte of every log passes this loop, so it must be fast without optimisation too.
        let (starts, last) = (&self.starts[..], text.len() - 1);
        let mut at = earliest;
        while at < last {
            if starts[pair(text[at], text[at + 1])] {
                positions.push(at);
            }
            at += 1;
        }
        positions.push(last);
        positions
    }

    /// The forms whose first byte can be read at the start of `text`, which must not be empty.
    fn candidates(&self, text: &[u8]) -> impl Iterator<Item = &Form> {
        let escaped = spelling::escapes(text).into_iter();
        let escaped = escaped.map(|reading| reading.bytes[0]);
        let first_bytes = escaped
            .filter(move |byte| *byte != text[0])
            .chain([text[0]]);
        first_bytes
            .filter_map(move |first| self.forms.get(&first))
            .flatten()
    }
}
