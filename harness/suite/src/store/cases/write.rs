//! The ways in which a store can be written. The old holder, A, uses each of them in turn, and its
//! successor, B, always uses the usual one.

use std::sync::Arc;

use fencepost_workloads::protocol::DeclaredStore;

/// The name of the write that every store has.
const USUAL: &str = "write";

/// The write that A makes in a case.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct WriteKind {
    /// It is `None` for the usual write.
    pub name: Option<Arc<str>>,
    pub ends_hold: bool,
    /// Whether the usual write ends the hold.
    pub usual_ends_hold: bool,
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum InvalidWrite {
    #[error("the store's write {0:?} needs a name that has only letters, digits, `_` and `-`")]
    Name(String),
    #[error("the store lists the write {0:?} twice; its other writes must not include `write`")]
    Repeated(String),
    #[error("the store's final write {0:?} is neither `write` nor one of its other writes")]
    Unknown(String),
}

impl WriteKind {
    /// The writes that a store has declared, with the usual one first.
    pub(crate) fn all_of(store: &DeclaredStore) -> Result<Vec<WriteKind>, InvalidWrite> {
        let mut names = vec![USUAL];
        for name in &store.other_writes {
            // It becomes a part of the names of cases and of their folders.
            let is_allowed = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
            if name.is_empty() || !name.chars().all(is_allowed) {
                return Err(InvalidWrite::Name(name.clone()));
            }
            if names.contains(&name.as_str()) {
                return Err(InvalidWrite::Repeated(name.clone()));
            }
            names.push(name);
        }

        let finals = &store.final_writes;
        if let Some(name) = finals.iter().find(|name| !names.contains(&name.as_str())) {
            return Err(InvalidWrite::Unknown(name.clone()));
        }

        let ends_hold = |name: &str| finals.iter().any(|own| own == name);
        Ok(Vec::from_iter(names.into_iter().map(|name| WriteKind {
            name: (name != USUAL).then(|| name.into()),
            ends_hold: ends_hold(name),
            usual_ends_hold: ends_hold(USUAL),
        })))
    }

    pub(crate) fn is_usual(&self) -> bool {
        self.name.is_none()
    }

    /// The part of a case's name that selects this write.
    pub(crate) fn prefix(&self) -> Option<String> {
        (self.name.as_ref()).map(|name| format!("{}{name}", WriteKind::PREFIX))
    }

    pub(super) const PREFIX: &str = "by-";
}
