//! Parses the values of `fencepost test --case` into a [`Selection`], and tells which subjects they
//! can name. The code calls each value a word.

use fencepost_reports::suite::STORE;
use glob::Pattern;

use crate::client::cases::catalog::Catalog;
use crate::selection::{Selection, is_pattern, list_of};
use crate::servers::cases::ServerList;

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

    /// The selection of `fencepost test --app`.
    ///
    /// # Errors
    /// If a word is not a valid pattern.
    pub fn of_app(words: &[String]) -> Result<Selection, String> {
        check_patterns(words)?;
        // A file of known findings writes `N` for any request.
        Ok(Selection(Vec::from_iter(
            words.iter().map(|word| word.replace("/N", "/*")),
        )))
    }

    /// The selection of `fencepost test` for a worker's lock and store.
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

    /// Whether it can select a case of the worker's own store.
    pub(super) fn may_have_store(&self) -> bool {
        let may_match =
            |word: &String| word.starts_with(STORE) || word.starts_with(['*', '?', '[']);
        self.0.is_empty() || self.0.iter().any(may_match)
    }

    /// Whether it selects nothing but cases of the worker's own store.
    pub(super) fn has_only_store(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(|word| word.starts_with(STORE))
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
