//! Linearizability checkers that are specialised for particular models, such as a mutex or a
//! register. They run in near-linear time, whereas the general search in `search/` can take
//! exponential time. Each has one file, which starts with its correctness argument.
//!
//! A checker may decline a history that its argument does not cover. The search then decides.

pub(crate) mod cores;
pub(crate) mod counting;
pub(crate) mod fenced;
pub(crate) mod fenced_register;
pub(crate) mod prefix;
pub(crate) mod queue;
pub(crate) mod reentrant;
pub(crate) mod sessions;
pub(crate) mod zones;

/// Evidence found by a near-linear checker.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Finding {
    pub class: &'static str,
    pub summary: String,
    /// The positions of the operations that prove the violation.
    pub ops: Vec<usize>,
    /// A cycle of operations in which each must come before the next, and the last before the
    /// first.
    pub cycle: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Fast {
    Linearizable,
    Violated(Finding),
    Declined(&'static str),
}

impl Fast {
    pub(crate) fn violated(
        class: &'static str,
        summary: impl Into<String>,
        ops: Vec<usize>,
    ) -> Fast {
        Fast::Violated(Finding {
            class,
            summary: summary.into(),
            ops,
            cycle: Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests;
