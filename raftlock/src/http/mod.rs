//! The HTTP API: JSON over HTTP/1.1, described request by request in
//! raftlock/docs/api.md.

mod access;
mod admin;
mod app;
mod asked;
mod breaking;
mod buckets;
mod error;
mod gate;
mod guarded;
mod ids;
mod listen;
mod locks;
mod members;
mod metrics;
mod names;
mod places;
mod routes;
mod sessions;
mod shown;
mod socket;
mod spaces;
mod status;
mod stream;
mod tally;
mod typed;
mod upgrade;
mod uri;
mod watching;

#[cfg(test)]
pub(crate) use {
    buckets::{Spread, spread},
    stream::Lines,
    upgrade::upgrade,
};

pub(crate) use self::access::Caller;
pub(crate) use self::app::{App, keep_map};
pub(crate) use self::error::ApiError;
pub(crate) use self::ids::group_of;
pub(crate) use self::listen::serve_clients;
#[cfg(test)]
pub(crate) use self::members::{Change, change};
