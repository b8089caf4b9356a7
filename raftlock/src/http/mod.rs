//! The HTTP API: JSON over HTTP/1.1, described request by request in docs/raftlock-api.md.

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

pub(crate) use access::Caller;
pub use app::App;
pub(crate) use app::keep_map;
pub use error::ApiError;
pub use ids::group_of;
pub use listen::serve_clients;
#[cfg(test)]
pub(crate) use members::{Change, change};

#[cfg(test)]
pub(crate) use {
    buckets::{Spread, spread},
    stream::Lines,
    upgrade::upgrade,
};
