//! Connections shared by lock clients and stores.

pub(crate) mod etcd;
pub(crate) mod postgres;
pub(crate) mod redis;
pub(crate) mod tcp;
