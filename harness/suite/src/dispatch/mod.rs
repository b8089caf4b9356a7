//! Holds the code that must know every subject, and chooses between them.
//!
//! | file | job |
//! |---|---|
//! | `session` | runs the cases of a lock client and of its store on one set of servers |
//! | `saved` | passes each attempt of a saved test to its subject |
//! | `upgrade` | examines the cases that older releases saved without evidence |
//! | `case_names` | parses `--case` |
//! | `known_file` | validates the names in a file of known findings |

mod case_names;
pub mod known_file;
#[cfg(test)]
mod known_tests;
pub(crate) mod saved;
pub(crate) mod session;
mod upgrade;
