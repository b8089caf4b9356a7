//! Performs the actions of a case that tests a worker's own store.
//!
//! | file | job |
//! |---|---|
//! | `driver` | the state of a case, and how a holder works through its calls |
//! | `actions` | stops a holder, lets the other overtake it, and records the evidence |
//! | `trace` | what is saved with the history |

mod actions;
mod driver;
mod trace;

pub(crate) use self::driver::{Holders, StoreDriver};
