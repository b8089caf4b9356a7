//! Small histories written by hand: how they are read, and what the near-linear checkers say of
//! them.

mod intake;
mod locks;
mod notation;
mod pairing;
mod registers;
mod renewals;
