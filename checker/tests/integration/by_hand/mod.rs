//! Tests linearizability checking on small, explicitly written histories: how events are decoded
//! into operations, and what the fast checkers in `checker/src/fast/` report.

mod intake;
mod locks;
mod notation;
mod pairing;
mod registers;
mod renewals;
