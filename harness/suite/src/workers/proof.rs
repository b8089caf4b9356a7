//! Defines how an action ends: with the evidence that it took place, or with the reason why its
//! case must stop.

use fencepost_reports::suite::ProofKind;

/// The evidence that an action took place: its kind, and a description for the user.
#[derive(Debug)]
pub(crate) struct Proved(pub ProofKind, pub String);

/// The evidence for an action that had nothing to do, because `state` was already true.
pub(crate) fn already(state: impl Into<String>) -> Proved {
    Proved(ProofKind::State, state.into())
}

/// The conditions under which a case is attempted. If one of its actions lacks evidence, the case
/// is attempted again in a later round, whose conditions are easier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Round {
    #[default]
    First,
    /// A retry that runs when the machine is less busy.
    Quiet,
    /// A last retry, which has a longer lease unless the lock's lease is fixed.
    LongerLease,
}

/// The reason why an action could not be completed, which stops its case.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum Stop {
    /// The evidence that the action took place did not arrive.
    #[error("{0}")]
    Missing(String),
    /// A busy machine or a short lease may explain what was seen. An attempt in the given round
    /// rules that out.
    #[error("{1}")]
    Doubt(Round, String),
    /// The client did not behave as the case requires. If that recurs, the case does not apply.
    #[error("{0}")]
    OtherPath(String),
    /// Like `OtherPath`, but a bug can cause that behaviour, so the case leaves a gap.
    #[error("{0}")]
    Suspect(String),
    /// The case makes no sense for this client or service.
    #[error("{0}")]
    NotApplicable(String),
    /// This machine cannot inject the fault.
    #[error("{0}")]
    Unsupported(String),
    /// A lock that should have been free could not be acquired.
    #[error("{0}")]
    Stuck(String),
}
