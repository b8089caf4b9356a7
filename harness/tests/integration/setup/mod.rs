//! Setting Fencepost up outside its checkout: `init`, the CI jobs, and users other than root.

mod action;
mod init;
mod namespaces;
mod runner;
