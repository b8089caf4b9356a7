//! A TCP proxy between one worker and the servers. It records requests and responses, and can stop
//! the traffic at a chosen request.
//!
//! This crate is internal to `fencepost`, and its API may change in any release.

#![warn(unreachable_pub, clippy::print_stdout, clippy::print_stderr)]

mod alias;
mod background;
mod capture;
mod connection;
mod decode;
pub mod fake;
pub mod latency;
#[cfg(test)]
mod tests;
mod tls;

use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use nix::sys::socket::{Shutdown, setsockopt, shutdown, sockopt};
use parking_lot::MutexGuard;
use tokio::net::TcpListener;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;

use self::alias::Aliases;
pub use self::alias::replace_address;
pub use self::background::Background;
pub use self::capture::{Capture, Exchange, RequestId, Scope, StopAt};
pub use self::connection::Refused;
use self::connection::{Gate, Route, Shared};
pub use self::decode::{Purpose, Request, UNDECODED, is_framing, is_read, looks_like_write};
use self::tls::Terminator;

#[derive(Clone, Copy)]
pub struct Server {
    pub address: SocketAddr,
    /// Whether the server uses TLS with the run's certificate, so that the proxy decrypts it.
    pub tls: bool,
    /// Whether the proxy refuses connections to the server, as if it were down.
    pub is_closed: bool,
}

impl From<SocketAddr> for Server {
    fn from(address: SocketAddr) -> Self {
        Self {
            address,
            tls: false,
            is_closed: false,
        }
    }
}

/// The state of a client whose request the proxy is holding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HeldClient {
    /// It waits. The bytes that it has sent since then are stuck behind the request.
    Waits { unread_bytes: usize },
    /// It has closed the connection, for example after a timeout.
    HasLeft,
}

/// A TCP proxy between lock clients and servers. Dropping it closes its listeners and connections.
pub struct Proxy {
    shared: Arc<Shared>,
    addresses: Vec<SocketAddr>,
    listeners: JoinSet<()>,
    _closed: Vec<std::net::TcpListener>,
}

impl Proxy {
    /// Listens on loopback for each server. `activity` is notified of each request and response.
    ///
    /// # Errors
    /// If no port can be bound.
    pub fn start(servers: &[Server], activity: Arc<Notify>) -> io::Result<Proxy> {
        let real: Vec<SocketAddr> = servers.iter().map(|server| server.address).collect();
        let (aliases, listeners) = Aliases::bind(&real)?;
        let shared = Arc::new(Shared {
            gate: watch::Sender::new(Gate::default()),
            capture: Default::default(),
            aliases,
            shutdown: watch::Sender::default(),
            activity,
        });
        let (mut addresses, mut tasks) = (Vec::new(), JoinSet::new());
        let mut closed = Vec::new();
        for (server, listener) in listeners.into_iter().enumerate() {
            let (own, Server { address, tls, .. }) = (listener.local_addr()?, servers[server]);
            addresses.push(own);
            if servers[server].is_closed {
                // The socket stays bound, so that no other proxy can take its address.
                setsockopt(&listener, sockopt::ReuseAddr, &false)?;
                shutdown(listener.as_raw_fd(), Shutdown::Read)?;
                closed.push(listener);
                continue;
            }
            let tls = tls.then(|| Terminator::new(own.ip(), address.ip()));
            let route = Route {
                server,
                address,
                tls,
            };
            listener.set_nonblocking(true)?;
            let listener = TcpListener::from_std(listener)?;
            tasks.spawn(accept(shared.clone(), listener, route));
        }
        Ok(Proxy {
            shared,
            addresses,
            listeners: tasks,
            _closed: closed,
        })
    }

    /// Also listens on `address` for `server`, which has this index among the proxy's servers.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub fn listen_at(
        &mut self,
        address: SocketAddr,
        index: usize,
        server: Server,
    ) -> io::Result<()> {
        let listener = std::net::TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let route = Route {
            server: index,
            address: server.address,
            tls: (server.tls).then(|| Terminator::new(address.ip(), server.address.ip())),
        };

        let listener = TcpListener::from_std(listener)?;
        (self.listeners).spawn(accept(self.shared.clone(), listener, route));
        Ok(())
    }

    /// The proxy address through which a client reaches each server.
    pub fn addresses(&self) -> &[SocketAddr] {
        &self.addresses
    }

    pub fn capture(&self) -> MutexGuard<'_, Capture> {
        self.shared.capture.lock()
    }

    /// Stops the traffic when the client sends this request. Its occurrences are counted from this
    /// call on. `None` cancels the stop.
    pub fn set_trap(&self, at: Option<(RequestId, StopAt)>) {
        self.capture()
            .set_trap(at.map(|(request, stop_at)| (capture::recognize(request), stop_at)));
    }

    /// Stops the traffic at the next request in the capture's [`Scope`].
    pub fn trap_next(&self, stop_at: StopAt) {
        self.trap_if(|_, _| true, stop_at);
    }

    /// Stops the traffic at the first request in the [`Scope`] that `is_awaited` accepts. It also
    /// gets the index of the request's server.
    pub fn trap_if(
        &self,
        is_awaited: impl FnMut(usize, &Request) -> bool + Send + 'static,
        stop_at: StopAt,
    ) {
        self.capture()
            .set_trap(Some((Box::new(is_awaited), stop_at)));
    }

    /// What the client has done on the connection of a held request since it sent that request.
    pub fn client_of(&self, exchange: usize) -> HeldClient {
        let capture = self.capture();
        let Some(socket) = capture.sockets.get(&capture.exchanges[exchange].connection) else {
            return HeldClient::HasLeft;
        };

        let mut polled = libc::pollfd {
            fd: *socket,
            events: libc::POLLIN | libc::POLLRDHUP,
            revents: 0,
        };
        // SAFETY: the one entry outlives the call.
        unsafe { libc::poll(&raw mut polled, 1, 0) };
        if polled.revents & !libc::POLLIN != 0 {
            return HeldClient::HasLeft;
        }

        let mut unread: libc::c_int = 0;
        // SAFETY: the call writes one integer.
        unsafe { libc::ioctl(*socket, libc::FIONREAD, &raw mut unread) };
        HeldClient::Waits {
            unread_bytes: unread as usize,
        }
    }

    /// Resets the connection of this exchange, and discards what it held. All other traffic passes.
    pub fn reset_only(&self, exchange: usize) {
        let connection = Some(self.capture().exchanges[exchange].connection);
        self.open_gate(|gate| gate.dropped = connection);
    }

    /// Resets every connection except that of this exchange, including new ones, until
    /// [`Proxy::resume`].
    pub fn isolate(&self, exchange: usize) {
        let connection = Some(self.capture().exchanges[exchange].connection);
        self.shared.gate.send_modify(|gate| gate.only = connection);
    }

    /// Lets all traffic pass, except on the connection of this exchange.
    pub fn hold_only(&self, exchange: usize) {
        let connection = Some(self.capture().exchanges[exchange].connection);
        self.open_gate(|gate| gate.held_connection = connection);
    }

    /// Like [`Proxy::hold_only`], but holds only the responses.
    pub fn hold_only_response(&self, exchange: usize) {
        let connection = Some(self.capture().exchanges[exchange].connection);
        self.open_gate(|gate| gate.held_responses_of = connection);
    }

    /// Closes the client's side of the connection that [`Proxy::hold_only`] holds. The server still
    /// gets the held request at [`Proxy::resume`].
    pub fn cut_client(&self) {
        self.shared.gate.send_modify(|gate| gate.is_cut = true);
    }

    /// Lets all traffic pass, but answers these requests with an error.
    pub fn refuse(&self, refused: Refused) {
        self.open_gate(|gate| gate.refused = Some(refused));
    }

    /// Lets all traffic pass, but delays each response.
    pub fn slow_down(&self, latency: Duration) {
        self.open_gate(|gate| gate.latency = latency);
    }

    /// Lets the traffic of the open connections pass, and holds every new connection.
    pub fn hold_new_connections(&self) {
        let next = self.capture().accepted;
        self.open_gate(|gate| gate.first_held_connection = Some(next));
    }

    /// Delivers the responses, and holds the requests.
    pub fn hold_requests(&self) {
        self.open_gate(|gate| gate.hold_requests = true);
    }

    /// Forwards the requests, and holds the responses.
    pub fn hold_responses(&self) {
        self.open_gate(|gate| gate.hold_responses = true);
    }

    fn open_gate(&self, except: impl FnOnce(&mut Gate)) {
        self.shared.gate.send_modify(|gate| {
            *gate = Gate {
                resets: gate.resets,
                spared: gate.spared,
                dropped: gate.dropped,
                ..Gate::default()
            };
            except(gate);
        });
    }

    /// Holds the traffic in both directions.
    pub fn hold(&self) {
        self.shared.gate.send_modify(|gate| {
            (gate.hold_requests, gate.hold_responses) = (true, true);
        });
    }

    /// Delivers what was held, and lets all traffic pass.
    pub fn resume(&self) {
        self.open_gate(|_| {});
    }

    /// Discards what was held and resets every connection. New connections work, except to the
    /// `unreachable` servers.
    pub fn reset(&self, unreachable: Vec<usize>) {
        self.open_gate(|gate| {
            (gate.resets, gate.spared) = (gate.resets + 1, None);
            gate.unreachable = unreachable;
        });
    }

    /// Resets every connection except that of this exchange. Held traffic stays held.
    pub fn reset_others(&self, exchange: usize) {
        let spared = Some(self.capture().exchanges[exchange].connection);
        let gate = &self.shared.gate;
        gate.send_modify(|gate| (gate.resets, gate.spared) = (gate.resets + 1, spared));
    }

    /// Resets the connections to these servers, including new ones, until [`Proxy::resume`].
    pub fn disconnect(&self, unreachable: Vec<usize>) {
        let gate = &self.shared.gate;
        gate.send_modify(|gate| gate.unreachable = unreachable);
    }
}

async fn accept(shared: Arc<Shared>, listener: TcpListener, route: Route) {
    let mut connections = JoinSet::new();
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                let (shared, route) = (shared.clone(), route.clone());
                let number = shared.capture.lock().connect(route.server);
                connections.spawn(async move {
                    connection::forward(shared.clone(), route, number, client).await;
                    shared.capture.lock().disconnect(number);
                    shared.activity.notify_one();
                });
            }
            Err(e) => {
                tracing::warn!("the proxy cannot accept a connection: {e}; try a lower --jobs");
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        }
        while connections.try_join_next().is_some() {}
    }
}
