//! Connections between replicas, as a trait: TCP, TLS, or a simulated network.

mod api;
mod files;
mod strangers;
mod tcp;
mod tls;

pub(crate) use self::api::{Listener, Stream, Transport};
pub(crate) use self::files::room_for_clients;
pub(crate) use self::strangers::{Stranger, Strangers};
pub(crate) use self::tcp::Tcp;
pub(crate) use self::tls::{Live, MutualTls, TlsListener, acceptor};
