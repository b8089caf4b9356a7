//! The built-in models, and the decoders that read their operations from events.

pub mod collections;
pub(crate) mod fences;
pub mod kv;
pub mod lock_ops;
pub mod locks;
pub mod multi;
pub(crate) mod owners;
pub mod register;
pub(crate) mod renewals;
pub(crate) mod values;
