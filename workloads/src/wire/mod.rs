//! The connection code for etcd, PostgreSQL, Redis and plain TCP that lock clients and stores
//! share.

pub(crate) mod etcd;
pub(crate) mod pipeline;
pub(crate) mod postgres;
pub(crate) mod redis;
pub(crate) mod tcp;
