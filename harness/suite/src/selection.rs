//! Decides which cases the values of `fencepost test --case` select. A value is a
//! case's name, a glob such as `release/*`, or a list of client steps such as `A.acquire+B.wait`.
//!
//! The code calls each value a word, and each step of a list a move.

use glob::Pattern;

use crate::lock::{List, Lock};

/// The values of `--case`. An empty selection selects every case.
#[derive(Default)]
pub struct Selection(pub(crate) Vec<String>);

pub(crate) fn is_pattern(word: &str) -> bool {
    word.contains(['*', '?', '['])
}

/// Whether `word` is the name `id`, or a pattern for it. `*` also matches `/`.
pub(crate) fn matches(word: &str, id: &str) -> bool {
    Pattern::new(word).is_ok_and(|pattern| pattern.matches(id))
}

/// Parses and validates `word` as a list of moves. Returns `None` for other names and patterns.
pub(crate) fn list_of(word: &str, lock: Option<&Lock>) -> Result<Option<List>, String> {
    if !List::is_spelt_by(word) || is_pattern(word) || word.contains('/') {
        return Ok(None);
    }
    let checked = word
        .parse()
        .and_then(|list: List| list.validate(lock).map(|()| list));
    let refuse = |invalid| format!("--case {word}: {invalid}. See `fencepost explain cases`");
    checked.map(Some).map_err(refuse)
}

impl Selection {
    /// The lists of moves among the selected names.
    ///
    /// # Errors
    /// If this lock cannot run one of them.
    pub(crate) fn lists(&self, lock: &Lock) -> Result<Vec<List>, String> {
        let lists = self.0.iter().map(|word| list_of(word, Some(lock)));
        lists.filter_map(Result::transpose).collect()
    }

    /// Whether the case with the name `id` is selected.
    pub(crate) fn has(&self, id: &str) -> bool {
        self.0.is_empty() || self.0.iter().any(|word| matches(word, id))
    }

    /// Whether the selection is exactly one case name. That case then runs alone.
    pub(crate) fn is_single(&self) -> bool {
        matches!(&self.0[..], [word] if !is_pattern(word))
    }

    /// Whether any word is an exact name rather than a pattern. Only a name can select a thorough
    /// case.
    pub(crate) fn has_name(&self) -> bool {
        !self.0.iter().all(|word| is_pattern(word))
    }
}
