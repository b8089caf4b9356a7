//! Parses the values of `fencepost test --case`, and decides which cases they select. A value is a
//! case's name, a glob such as `release/*`, or a list of client steps such as `A.acquire+B.wait`.
//!
//! The code calls each value a word, and each step of a list a move.

use fencepost_reports::suite::STORE;
use glob::Pattern;

use super::lock::Lock;
use crate::client::cases::catalog::Catalog;
use crate::lock::List;
use crate::servers::cases::ServerList;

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
fn list_of(word: &str, lock: Option<&Lock>) -> Result<Option<List>, String> {
    if !List::is_spelt_by(word) || is_pattern(word) || word.contains('/') {
        return Ok(None);
    }
    let checked = word
        .parse()
        .and_then(|list: List| list.validate(lock).map(|()| list));
    let refuse = |invalid| format!("--case {word}: {invalid}. See `fencepost explain cases`");
    checked.map(Some).map_err(refuse)
}

fn check_patterns(words: &[String]) -> Result<(), String> {
    for word in words {
        Pattern::new(word).map_err(|e| format!("--case {word:?} is an invalid glob: {}", e.msg))?;
    }
    Ok(())
}

impl Selection {
    /// The built-in names from which `--case` can select the cases of a lock.
    #[must_use]
    pub fn catalog() -> Catalog {
        Catalog::new()
    }

    /// The selection of `fencepost test --servers`.
    ///
    /// # Errors
    /// If a word is neither a pattern nor a valid list of server actions.
    pub fn of_servers(words: &[String]) -> Result<Selection, String> {
        check_patterns(words)?;
        for word in words.iter().filter(|word| !is_pattern(word)) {
            let refuse =
                |why| format!("--case {word}: {why}. See `fencepost explain server-cases`");
            word.parse::<ServerList>().map_err(refuse)?;
        }
        Ok(Selection(words.into()))
    }

    /// The selection of `fencepost test` without `--servers`.
    ///
    /// # Errors
    /// If a word is not a valid pattern or list.
    pub fn new(words: &[String]) -> Result<Selection, String> {
        check_patterns(words)?;
        if let Some(word) = words.iter().find(|word| word.parse::<ServerList>().is_ok()) {
            return Err(format!("--case {word} is a server case; add --servers"));
        }
        // A file of known findings writes `N` for any request.
        let as_pattern = |word: &String| word.replace("/N/", "/*/");
        let mut selection = Selection(words.iter().map(as_pattern).collect());

        // The options of a move may be written in any order, so each list is rewritten in the form
        // that case names use.
        for word in &mut selection.0 {
            if let Some(list) = list_of(word, None)? {
                *word = list.to_string();
            }
        }
        Ok(selection)
    }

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

    /// Whether it can select a case of the worker's own store.
    pub(crate) fn may_have_store(&self) -> bool {
        let may_match =
            |word: &String| word.starts_with(STORE) || word.starts_with(['*', '?', '[']);
        self.0.is_empty() || self.0.iter().any(may_match)
    }

    /// Whether it selects nothing but cases of the worker's own store.
    pub(crate) fn has_only_store(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(|word| word.starts_with(STORE))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_from_a_file_of_known_findings_selects_its_cases() {
        let selection = Selection::new(&["release/N/outage".into()]);
        assert!(selection.is_ok_and(|s| s.has("release/2/outage") && !s.has("renew/2/outage")));
    }
}
