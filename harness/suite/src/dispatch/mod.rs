//! Holds the code that must know every subject, and chooses between them.

pub mod known_file;
#[cfg(test)]
mod known_tests;
