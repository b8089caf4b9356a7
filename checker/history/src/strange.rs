//! Counts the unknown fields of a history, and detects those that are misspellings of known ones.

use std::collections::BTreeMap;
use std::sync::Arc;

/// Counts the unknown fields in a history's maps, and detects probable misspellings of known ones.
///
/// Suppose that an unknown field never occurs together with a known field that other maps of its
/// kind have. It is then probably a misspelling of that field, and ignoring it would silently lose
/// information.
#[derive(Clone, Debug)]
pub struct Strange {
    names: &'static [&'static str],
    /// Additional field names that are known in this history.
    also: Vec<String>,
    /// For each kind of map, a bit mask of the known fields that have occurred.
    known: [u32; KINDS],
    /// For each kind of map, the field names of one that had no unknown field. This is a fast
    /// path.
    usual: [Vec<Arc<str>>; KINDS],
    /// The unknown fields, by kind of map and name.
    unknown: BTreeMap<(u8, Arc<str>), Seen>,
}

#[derive(Clone, Debug)]
struct Seen {
    first: u64,
    count: u64,
    beside: u32,
}

/// The number of kinds of map that are tracked separately.
const KINDS: usize = 32;

/// The maximum number of distinct unknown fields that are tracked.
const MOST: usize = 64;

impl Strange {
    /// Creates a tracker for the known fields in `names`, of which there may be at most 32.
    pub fn new(names: &'static [&'static str]) -> Self {
        Strange {
            names,
            also: Vec::new(),
            known: [0; KINDS],
            usual: Default::default(),
            unknown: BTreeMap::new(),
        }
    }

    /// Treats these field names as known too.
    #[must_use]
    pub fn with(mut self, also: &[String]) -> Self {
        self.also.extend_from_slice(also);
        self
    }

    /// Records the field names of one map of this `kind`. `at` is its line or index.
    #[inline]
    pub fn see<'a>(
        &mut self,
        kind: u8,
        at: u64,
        members: impl Iterator<Item = &'a Arc<str>> + Clone,
    ) {
        // Readers intern field names, so comparing pointers is enough.
        let usual = self.usual[usize::from(kind) % KINDS].iter();
        if !members.clone().map(Arc::as_ptr).eq(usual.map(Arc::as_ptr)) {
            self.look(kind, at, members);
        }
    }

    fn look<'a>(&mut self, kind: u8, at: u64, members: impl Iterator<Item = &'a Arc<str>> + Clone) {
        let (mut mask, mut unknown) = (0, Vec::new());
        for name in members.clone() {
            match self.names.iter().position(|n| *n == &**name) {
                Some(bit) => mask |= 1 << bit,
                None if self.also.iter().any(|n| **n == **name) => {}
                None => unknown.push(name),
            }
        }
        if unknown.is_empty() {
            self.usual[usize::from(kind) % KINDS] = members.cloned().collect();
        }
        self.note(kind, at, mask, unknown.into_iter());
    }

    /// Like [`Strange::see`], but takes the known fields as a bit mask.
    #[inline]
    pub fn note<'a>(
        &mut self,
        kind: u8,
        at: u64,
        mask: u32,
        unknown: impl Iterator<Item = &'a Arc<str>>,
    ) {
        self.known[usize::from(kind) % KINDS] |= mask;
        for name in unknown {
            let full = self.unknown.len() >= MOST;
            let key = (kind, name.clone());
            if full && !self.unknown.contains_key(&key) {
                continue;
            }
            let seen = self.unknown.entry(key).or_insert(Seen {
                first: at,
                count: 0,
                beside: 0,
            });
            seen.count += 1;
            seen.beside |= mask;
        }
    }

    /// The position of a field that is probably misspelt, and a message that explains why.
    pub fn misspelt(&self) -> Option<(u64, String)> {
        self.unknown.iter().find_map(|((kind, name), seen)| {
            let lacks = self.known[usize::from(*kind) % KINDS] & !seen.beside;
            let bit = lacks.trailing_zeros() as usize;
            let known = self.names.get(bit)?;
            let name = crate::printable(name);
            let what = format!(
                "field `{name}` is not read, and never appears together with `{known}`, which \
                 similar events have: check whether it is misspelt"
            );
            Some((seen.first, what))
        })
    }

    /// Each unknown field, with its number of occurrences.
    pub fn unread(&self) -> Vec<(String, u64)> {
        let mut all: BTreeMap<&str, u64> = BTreeMap::new();
        for ((_, name), seen) in &self.unknown {
            *all.entry(name).or_default() += seen.count;
        }
        all.into_iter().map(|(n, c)| (n.to_owned(), c)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_extra_member_is_counted_and_a_misspelt_one_is_told() {
        let names = ["owner", "fence", "node", "fense", "zone"].map(Arc::<str>::from);
        let [owner, fence, node, fense, zone] = &names;
        let mut s = Strange::new(&["owner", "fence"]).with(&["zone".to_owned()]);
        s.see(0, 0, [zone, owner].into_iter());
        s.see(0, 1, [owner, fence, node].into_iter());
        s.see(0, 2, [owner, fence].into_iter());
        assert_eq!(s.misspelt(), None);
        // An unknown field in another kind of map does not suggest a misspelling.
        s.see(1, 3, [node].into_iter());
        assert_eq!(s.misspelt(), None);
        s.see(0, 4, [owner, fense].into_iter());
        assert_eq!(s.misspelt().map(|m| m.0), Some(4));
        assert_eq!(
            s.unread(),
            [("fense".to_owned(), 1), ("node".to_owned(), 2)]
        );
    }
}
