//! Tests the ways in which users set Fencepost up in their own projects: with `fencepost init`, in
//! a CI job, and as a user other than root.

mod action;
mod init;
mod namespaces;
mod runner;
