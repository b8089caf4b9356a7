//! Performs the actions of a case that tests a worker's own store.
//!
//! | file | job |
//! |---|---|
//! | `state` | the state of a case, and how a holder works through its calls |
//! | `actions` | stops a holder, lets the other overtake it, and records the evidence |
//! | `blocked` | decides whether one holder waits for the other |
//! | `mishap` | fails one request of a holder |
//! | `trace` | what is saved with the history |

mod actions;
mod blocked;
mod mishap;
mod state;
mod trace;

pub(crate) use self::state::{Holders, StoreDriver, Surveyed};
