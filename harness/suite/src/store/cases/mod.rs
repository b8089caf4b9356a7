//! Defines the cases that test a worker's own store, and generates them from its requests.
//!
//! In most cases the old holder, A, stops before one request of a read or a write. Its successor,
//! B, gets as far as one of its own requests, and A then goes on. [`script`] turns a case into its
//! actions.

mod case;
mod generate;
mod script;
#[cfg(test)]
mod tests;
mod write;

pub(crate) use self::case::{
    Access, Interleaving, Kind, Mishap, Point, Requests, Resumption, StoreCase,
};
pub(crate) use self::generate::generate;
pub(crate) use self::script::{Move, StoreAction, rehearsal, trial};
pub(crate) use self::write::WriteKind;
