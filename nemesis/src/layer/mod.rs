//! A disk that can be slow, fail and lie: a file system of ours (FUSE) over a directory, in a
//! process of its own. Faults tell it what to do by its [`control`] file.

pub mod control;
mod disk;
mod fuse;
mod handles;
mod inodes;
pub mod rule;
mod rules;
mod serve;
#[cfg(test)]
mod tests;
mod unkept;

pub use self::serve::serve;
