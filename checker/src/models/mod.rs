//! The built-in sequential specifications, and how their operations are written in events.

pub mod collections;
pub(crate) mod fences;
pub mod kv;
pub mod lock_ops;
pub mod locks;
pub mod multi;
pub mod register;
pub(crate) mod values;
