//! Saves and checks the attempts at a case, and derives the case's result from all of them.
//!
//! Each attempt is processed in this order:
//!
//! - [`folder`] saves it as a run folder.
//! - [`verdict`] runs the checker on that folder.
//! - [`violations`] separates the checker's results into distinct failures.
//! - [`excuses`] decides whether noise, such as an overloaded machine, can explain a failure.
//! - [`ledger`] collects the attempts, and decides whether the case runs again to confirm a
//!   failure.

pub(crate) mod capacity;
pub(crate) mod excuses;
pub(crate) mod folder;
pub(crate) mod gaps;
pub(crate) mod ledger;
#[cfg(test)]
mod ledger_tests;
pub(crate) mod progress;
pub(crate) mod results;
pub(crate) mod salvage;
pub(crate) mod source;
pub(crate) mod verdict;
pub(crate) mod violations;
