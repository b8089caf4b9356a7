//! The errors that prevent a history from being checked.

/// An error that prevents a history from being checked.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum CheckError {
    #[error("{place}: {what}", place = place(.line, .index))]
    Malformed {
        index: u64,
        /// The line number, if the events were read from a file.
        line: Option<u64>,
        what: String,
    },
    /// Reading the history took too long. Callers get an unknown outcome instead of this error.
    #[error("half of the time limit passed while the history was being read")]
    Late,
    /// Reading took too much memory. Callers get an unknown outcome instead of this error.
    #[error("the memory limit was reached while the history was being read")]
    Full,
    #[error("no model named `{0}`: use one of {names}", names = crate::vocabulary::names())]
    UnknownModel(String),
    #[error("initial value {0} is not valid for model {1}")]
    BadInitial(String, String),
    #[error(
        "internal error: engines disagree about key {key}: fast says {fast}, search says {search}; please report this history"
    )]
    Disagreement {
        key: String,
        fast: String,
        search: String,
    },
}

impl CheckError {
    /// Adds a line number to an error about a malformed event.
    pub(crate) fn on(self, at: u64) -> CheckError {
        match self {
            CheckError::Malformed {
                index,
                line: None,
                what,
            } => CheckError::Malformed {
                index,
                line: Some(at),
                what,
            },
            other => other,
        }
    }
}

fn place(line: &Option<u64>, index: &u64) -> String {
    match line {
        Some(line) => format!("line {line} (index {index})"),
        None => format!("malformed history at event index {index}"),
    }
}
