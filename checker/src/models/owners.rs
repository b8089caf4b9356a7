//! Numbers the owners of a lock history. Many locks have a new owner for each grant, so the names
//! share one buffer.

use std::fmt::Write;
use std::hash::BuildHasher;

use hashbrown::HashTable;

use super::values::clip;
use crate::memory::SOON;

pub(crate) enum Name<'a> {
    Int(i128),
    Str(&'a str),
    Process(u64),
}

#[derive(Default)]
pub(crate) struct Owners {
    /// The names in order of their numbers. Each begins with a letter for its type.
    text: String,
    ends: Vec<usize>,
    /// A part of each name's hash, and its number.
    numbers: HashTable<(u32, u32)>,
    hasher: foldhash::fast::RandomState,
}

/// Spreads a part of a hash over 64 bits, because the table uses both its high and its low bits.
fn spread(hash: u32) -> u64 {
    u64::from(hash) << 32 | u64::from(hash)
}

impl Owners {
    pub(crate) fn number(&mut self, name: &Name<'_>) -> u32 {
        let start = self.text.len();
        // Writing to a string cannot fail.
        match name {
            Name::Int(number) => drop(write!(self.text, "i{number}")),
            Name::Str(text) => self.text.extend(["s", text]),
            Name::Process(process) => drop(write!(self.text, "pprocess {process}")),
        }

        let name = &self.text[start..];
        let hash = self.hasher.hash_one(name) as u32;
        let is_same = |known: &(u32, u32)| known.0 == hash && self.typed(known.1) == Some(name);
        if let Some(&(_, number)) = self.numbers.find(spread(hash), is_same) {
            self.text.truncate(start);
            return number;
        }

        let number = self.ends.len() as u32;
        self.ends.push(self.text.len());
        (self.numbers).insert_unique(spread(hash), (hash, number), |known| spread(known.0));
        number
    }

    /// An owner's name, for a trace.
    pub(crate) fn name(&self, number: u32) -> Option<String> {
        Some(clip(&self.typed(number)?[1..]))
    }

    /// See [`crate::pair::Family::growth`].
    pub(crate) fn growth(&self) -> u64 {
        let is_nearly_full = self.numbers.capacity() - self.numbers.len() < SOON;
        u64::from(is_nearly_full) * 2 * self.numbers.allocation_size() as u64
    }

    fn typed(&self, number: u32) -> Option<&str> {
        let (&end, earlier) = self.ends.get(..=number as usize)?.split_last()?;
        Some(&self.text[earlier.last().copied().unwrap_or(0)..end])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_equal_names_of_one_type_share_a_number() {
        let mut owners = Owners::default();
        let names = [
            Name::Int(7),
            Name::Str("7"),
            Name::Process(7),
            Name::Str("7"),
        ];

        let numbers = names.map(|name| owners.number(&name));

        assert_eq!(numbers, [0, 1, 2, 1]);
        assert_eq!(owners.name(2).as_deref(), Some("process 7"));
        assert_eq!(owners.name(3), None);
    }
}
