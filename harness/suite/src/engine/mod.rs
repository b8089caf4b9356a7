//! Runs the cases of any subject, and derives each case's result from all attempts at it.
//!
//! The [`queue`] runs the cases of a subject. The [`ledger`] collects their attempts, and
//! decides whether a case runs again. [`salvage`] derives the same results from saved folders.
//!
//! If a subject's clients are workers, each attempt is processed in this order:
//!
//! - [`folder`] saves it as a run folder.
//! - [`verdict`] runs the checker on that folder.
//! - [`violations`] separates the checker's results into distinct failures.
//! - [`excuses`] decides whether noise, such as an overloaded machine, can explain a failure.

pub(crate) mod capacity;
pub(crate) mod case;
pub(crate) mod excuses;
pub(crate) mod folder;
pub(crate) mod gaps;
pub(crate) mod interrupt;
pub(crate) mod ledger;
#[cfg(test)]
mod ledger_tests;
pub(crate) mod progress;
pub(crate) mod queue;
#[cfg(test)]
mod queue_tests;
pub(crate) mod results;
pub(crate) mod salvage;
pub(crate) mod source;
pub(crate) mod verdict;
pub(crate) mod violations;
