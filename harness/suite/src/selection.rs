//! Decides which cases the values of `fencepost test --case` select. A value is a
//! case's name, a glob such as `release/*`, or a list of client steps such as `A.acquire+B.wait`.
//!
//! The code calls each value a word, and each step of a list a move.

use glob::Pattern;

use crate::lock::{List, Lock, Operation};

const HISTORY_RULE: &str = "A history must use the exclusive lock, have no fault, and leave the \
    lock free. Before `renew` and `release`, A may also hold it";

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

/// Validates the list of moves in `word`, and returns it if it is the whole word. Returns `None`
/// for other names and patterns.
pub(crate) fn list_of(word: &str, lock: Option<&Lock>) -> Result<Option<List>, String> {
    let mut parts = word.split('/').skip_while(|part| !List::is_spelt_by(part));
    let Some(spelt) = parts.next().filter(|_| !is_pattern(word)) else {
        return Ok(None);
    };

    let refuse = |why: &str| format!("--case {word}: {why}. See `fencepost explain cases`");
    let list = spelt
        .parse()
        .and_then(|list: List| list.validate(lock).map(|()| list))
        .map_err(|invalid| refuse(&invalid.to_string()))?;
    if let Some(operation) = parts.next().and_then(Operation::of)
        && !list.can_precede(operation)
    {
        return Err(refuse(&format!(
            "{spelt} cannot be the history of `{operation}`. {HISTORY_RULE}"
        )));
    }
    Ok((spelt == word).then_some(list))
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
