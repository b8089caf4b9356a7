//! Forwards one connection in both directions.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use nix::sys::socket::{Shutdown, shutdown};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::net::TcpStream;
use tokio::sync::{Notify, mpsc, watch};

use super::alias::Aliases;
use super::capture::{Capture, Exchange, StopAt};
use super::decode::{self, Decoder, Dialogue, Redirect, Substitute, looks_like_write};
use super::tls::Terminator;

const BUFFER: usize = 16 << 10;
/// How many reads from a server the proxy keeps while it holds the responses of a connection.
const HELD_READS: usize = 64;
/// How long a client may take to close its connection after the server announces a shutdown.
const NOTICE: Duration = Duration::from_millis(200);

/// What the proxy does with the traffic of all its connections.
#[derive(Clone, Debug, Default)]
pub(super) struct Gate {
    pub hold_requests: bool,
    pub hold_responses: bool,
    /// The capture position of a request whose body is incomplete. Once the body has arrived,
    /// `hold_responses` is set.
    pub awaits_body: Option<usize>,
    /// Servers whose connections are reset, including new ones.
    pub unreachable: Vec<usize>,
    /// How many times the proxy has reset all of its connections.
    pub resets: u64,
    /// The one connection that the last of those resets has left open.
    pub spared: Option<u64>,
    /// If set, every other connection is reset, including new ones.
    pub only: Option<u64>,
    /// The last connection that was reset by itself.
    pub dropped: Option<u64>,
    /// The number of the one connection whose traffic is held in both directions.
    pub held_connection: Option<u64>,
    /// Whether the proxy closes the client's side of `held_connection`.
    pub is_cut: bool,
    /// The one connection whose responses are held.
    pub held_responses_of: Option<u64>,
    /// Connections with this number or a higher one do not reach the server yet.
    pub first_held_connection: Option<u64>,
    pub refused: Option<Refused>,
    /// The delay of each response.
    pub latency: Duration,
}

/// Which requests the proxy answers with an error, if their protocol has an error reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The exchange at this position of the capture.
    One(usize),
    /// Every request with the signature of the exchange at this position.
    Alike(usize),
    /// Every request that does not look like a read.
    Writes,
    All,
}

impl Refused {
    /// Whether the exchange at `position` is one of the refused ones.
    fn includes(self, position: usize, exchanges: &[Exchange]) -> bool {
        let request = |position: usize| exchanges[position].request.as_ref();
        let signature = |position| request(position).map(|request| &request.signature);
        match self {
            Refused::One(chosen) => position == chosen,
            Refused::Alike(chosen) => signature(position) == signature(chosen),
            Refused::Writes => request(position).is_some_and(|own| looks_like_write(&own.command)),
            Refused::All => true,
        }
    }
}

/// The state that the connections of one proxy share.
pub(super) struct Shared {
    pub gate: watch::Sender<Gate>,
    pub capture: Mutex<Capture>,
    pub aliases: Aliases,
    /// The index of the last server for which the proxy sent a simulated shutdown error.
    pub shutdown: watch::Sender<usize>,
    /// Is notified of each request, response and closed connection.
    pub activity: Arc<Notify>,
}

/// The server to which the connections of one listener are forwarded.
#[derive(Clone)]
pub(super) struct Route {
    pub server: usize,
    pub address: SocketAddr,
    pub tls: Option<Terminator>,
}

struct Connection<'a> {
    shared: &'a Shared,
    server: usize,
    id: u64,
    redirect: Redirect<'a>,
    decoder: Mutex<Box<dyn Decoder>>,
    /// Maps the id of each unanswered request to its position in the capture.
    unanswered: Mutex<HashMap<u64, usize>>,
    /// The position in the capture of the request whose body is still to come.
    partial: Mutex<Option<usize>>,
    /// The value of [`Gate::resets`] when the connection was accepted.
    resets: u64,
    has_refused: AtomicBool,
}

/// Runs until both sides have closed the connection, or the proxy resets it.
pub(super) async fn forward(shared: Arc<Shared>, route: Route, id: u64, mut client: TcpStream) {
    let connection = Connection {
        shared: &shared,
        server: route.server,
        id,
        redirect: Redirect {
            listener: client.local_addr().unwrap_or(route.address),
            hosts: &shared.aliases.hosts,
        },
        decoder: Mutex::new(decode::new()),
        unanswered: Mutex::default(),
        partial: Mutex::default(),
        resets: shared.gate.borrow().resets,
        has_refused: AtomicBool::new(false),
    };
    connection
        .until(|gate| gate.first_held_connection.is_none_or(|first| id < first))
        .await;
    let Ok(mut upstream) = TcpStream::connect(route.address).await else {
        let _ = client.set_zero_linger();
        return;
    };
    let _ = (client.set_nodelay(true), upstream.set_nodelay(true));
    let socket = client.as_raw_fd();
    shared.capture.lock().sockets.insert(id, socket);
    let cut = async {
        connection
            .until(|gate| gate.is_cut && gate.held_connection == Some(connection.id))
            .await;
        let _ = shutdown(socket, Shutdown::Both);
        std::future::pending().await
    };
    let both = async {
        let Some(tls) = &route.tls else {
            return connection.relay(&mut client, &mut upstream).await;
        };
        connection.while_held(|gate| gate.hold_requests).await;
        match tls.handshake(&mut client, &mut upstream).await {
            Ok((client, upstream)) => connection.relay(client, upstream).await,
            Err(e) if e.kind() == io::ErrorKind::InvalidData => {
                shared.capture.lock().tls_error = Some(e.to_string());
            }
            // The client was killed or gave up.
            Err(_) => {}
        }
    };
    // The reset comes first, so that it discards whatever was being held.
    tokio::select! {
        biased;
        () = connection.until(|gate| connection.is_reset(gate)) => {
            let _ = (client.set_zero_linger(), upstream.set_zero_linger());
        }
        () = both => {}
        () = cut => {}
        () = connection.until_monitored_server_shuts_down() => {}
    }
}

/// Writes and flushes the bytes. Without the flush, TLS would buffer what the socket did not
/// accept.
async fn send(to: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    to.write_all(bytes).await?;
    to.flush().await
}

impl Connection<'_> {
    async fn relay(
        &self,
        client: impl AsyncRead + AsyncWrite,
        server: impl AsyncRead + AsyncWrite,
    ) {
        let ((from_client, to_client), (from_server, to_server)) = (split(client), split(server));
        let (inject, injected) = mpsc::unbounded_channel();
        tokio::join!(
            self.requests(from_client, to_server, inject),
            self.responses(from_server, to_client, injected)
        );
    }

    fn is_reset(&self, gate: &Gate) -> bool {
        (gate.resets != self.resets && gate.spared != Some(self.id))
            || gate.unreachable.contains(&self.server)
            || gate.only.is_some_and(|only| only != self.id)
            || gate.dropped == Some(self.id)
    }

    async fn until(&self, condition: impl Fn(&Gate) -> bool) {
        // The sender lives as long as `shared`, so the wait cannot fail.
        let _ = self.shared.gate.subscribe().wait_for(condition).await;
    }

    fn ask<T>(&self, question: impl FnOnce(&dyn Dialogue) -> Option<T>) -> Option<T> {
        self.decoder.lock().dialogue().and_then(question)
    }

    async fn until_monitored_server_shuts_down(&self) {
        let mut shutdown = self.shared.shutdown.subscribe();
        while shutdown.changed().await.is_ok() {
            let is_monitor = self.ask(|protocol| Some(protocol.is_monitor())) == Some(true);
            if is_monitor && *shutdown.borrow() == self.server {
                return;
            }
        }
    }

    async fn while_held(&self, held: impl Fn(&Gate) -> bool) {
        let is_held = |gate: &Gate| held(gate) || gate.held_connection == Some(self.id);
        self.until(|gate| !is_held(gate) && !self.is_reset(gate))
            .await;
    }

    /// Forwards the client's requests to the server. A held request is forwarded even if its client
    /// has gone, as a delayed packet would be.
    async fn requests(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
        inject: mpsc::UnboundedSender<Substitute>,
    ) {
        let mut buffer = vec![0; BUFFER];
        let aliases = &self.shared.aliases;
        while let Ok(length @ 1..) = aliases.read_restored(&mut from, &mut buffer).await {
            let bytes = &buffer[..length];
            let (requests, before_trap) = self.observe_requests(bytes);
            let early = &bytes[..before_trap.min(length)];
            if !early.is_empty() {
                self.mark_forwarded(requests.iter().filter(|(_, at)| *at < before_trap));
                let _ = send(&mut to, early).await;
            }
            self.while_held(|gate| gate.hold_requests).await;
            self.mark_forwarded(requests.iter());
            let rest = self.substitute(bytes, early.len(), &requests, &inject);
            if send(&mut to, &rest.to_server).await.is_err() {
                return;
            }
            if rest.ends_monitors {
                // A driver that reconnects its monitor before it has handled the error waits for a
                // whole heartbeat afterwards.
                let mut sink = tokio::io::sink();
                let _ = tokio::time::timeout(NOTICE, tokio::io::copy(&mut from, &mut sink)).await;
                self.shared.shutdown.send_replace(self.server);
            }
            if rest.closes {
                // Unread bytes, such as a body, would turn the close into a reset.
                let _ = tokio::io::copy(&mut from, &mut tokio::io::sink()).await;
                break;
            }
        }
        self.while_held(|gate| gate.hold_requests).await;
        let _ = to.shutdown().await;
    }

    /// Replaces the refused requests in `bytes[start..]`. Returns the bytes for the server, and
    /// which connections must then close.
    fn substitute(
        &self,
        bytes: &[u8],
        mut start: usize,
        requests: &[(usize, usize)],
        inject: &mpsc::UnboundedSender<Substitute>,
    ) -> Substitute {
        let (refused, mut rest) = (self.shared.gate.borrow().refused, Substitute::default());
        let lasting = !matches!(refused, Some(Refused::One(_)));
        for &(position, offset) in requests {
            if refused.is_none() && !self.has_refused.load(Ordering::Relaxed) {
                break;
            }
            let exchanges = &mut self.shared.capture.lock().exchanges;
            let is_chosen = refused.is_some_and(|refused| refused.includes(position, exchanges));
            let exchange = &mut exchanges[position];
            let request = exchange.request.as_ref().filter(|_| offset >= start);
            let Some((reply, end)) = request.and_then(|r| Some((r.error_reply.clone(), r.end?)))
            else {
                continue;
            };
            rest.to_server.extend(&bytes[start..offset]);
            start = end;
            let Some(reply) = reply.filter(|_| is_chosen) else {
                rest.to_server.extend(self.complete(&bytes[offset..end]));
                continue;
            };
            let substitute = reply.substitute(lasting);
            exchange.is_refused = true;
            self.has_refused.store(true, Ordering::Relaxed);
            rest.to_server.extend(&substitute.to_server);
            (rest.closes, rest.ends_monitors) = (substitute.closes, substitute.ends_monitors);
            if !substitute.to_client.is_empty() {
                let _ = inject.send(substitute);
            }
            if rest.closes {
                return rest;
            }
        }
        rest.to_server.extend(&bytes[start..]);
        rest
    }

    /// Adds to a request any parts that the server lacks because the proxy refused an earlier one.
    fn complete(&self, request: &[u8]) -> Vec<u8> {
        if !self.has_refused.load(Ordering::Relaxed) {
            return request.into();
        }
        let completed = self.ask(|protocol| protocol.self_contained(request));
        completed.unwrap_or_else(|| request.into())
    }

    /// Forwards the server's responses. It keeps reading while they are held, so that the capture
    /// shows what the server has sent.
    async fn responses(
        &self,
        from: impl AsyncRead + Unpin,
        to: impl AsyncWrite + Unpin,
        injected: mpsc::UnboundedReceiver<Substitute>,
    ) {
        let (read, unsent) = mpsc::channel(HELD_READS);
        tokio::join!(
            self.read_responses(from, injected, read),
            self.deliver(unsent, to)
        );
    }

    async fn read_responses(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut injected: mpsc::UnboundedReceiver<Substitute>,
        read: mpsc::Sender<(Vec<u8>, Vec<usize>)>,
    ) {
        let (mut buffer, mut reply) = (vec![0; BUFFER], Substitute::default());
        while !reply.closes {
            let bytes = tokio::select! {
                read = from.read(&mut buffer) => match read {
                    Ok(length @ 1..) => &buffer[..length],
                    _ => break,
                },
                Some(substitute) = injected.recv() => {
                    reply = substitute;
                    &reply.to_client[..]
                }
            };
            let answered = self.observe_responses(bytes);
            let mut bytes = self.decoder.lock().for_client(bytes, &self.redirect);
            if self.shared.aliases.rewrite(&mut bytes) {
                self.shared.capture.lock().has_rewritten_address = true;
            }
            if !bytes.is_empty() && read.send((bytes, answered)).await.is_err() {
                return;
            }
        }
        let rest = self.decoder.lock().rest_for_client();
        if !rest.is_empty() {
            let _ = read.send((rest, Vec::new())).await;
        }
    }

    /// Sends the queued responses to the client. Each entry of `unsent` has the bytes of one read,
    /// and the capture positions of the exchanges that they complete.
    async fn deliver(
        &self,
        mut unsent: mpsc::Receiver<(Vec<u8>, Vec<usize>)>,
        mut to: impl AsyncWrite + Unpin,
    ) {
        while let Some((bytes, answered)) = unsent.recv().await {
            let latency = self.shared.gate.borrow().latency;
            if !latency.is_zero() {
                tokio::time::sleep(latency).await;
            }
            self.while_held(|gate| gate.hold_responses || gate.held_responses_of == Some(self.id))
                .await;
            let now = Instant::now();
            // If the client has gone, the server's responses still belong in the trace.
            if send(&mut to, &bytes).await.is_ok() {
                let mut capture = self.shared.capture.lock();
                for position in answered {
                    capture.exchanges[position].delivered = Some(now);
                }
            }
        }
        self.while_held(|gate| gate.hold_responses).await;
        let _ = to.shutdown().await;
    }

    /// Decodes and records the requests in `bytes`. Returns the capture position and byte offset of
    /// each, and how many bytes precede a pipelined request that must be held.
    fn observe_requests(&self, bytes: &[u8]) -> (Vec<(usize, usize)>, usize) {
        let requests = self.decoder.lock().requests(bytes);
        self.complete_partial();
        let mut capture = self.shared.capture.lock();
        let (mut kept, mut before_trap) = (Vec::new(), 0);
        for request in requests {
            let (id, offset, is_partial) = (request.id, request.offset, request.is_partial);
            let Some((position, stop_at)) = capture.add((self.server, self.id), Some(request))
            else {
                continue;
            };
            self.unanswered.lock().insert(id, position);
            kept.push((position, offset));
            if is_partial {
                *self.partial.lock() = Some(position);
            }
            match stop_at {
                Some(StopAt::Request) => {
                    before_trap = offset;
                    self.shared.gate.send_modify(|g| g.hold_requests = true);
                }
                // The client may wait for `100 Continue` before it sends the body.
                Some(StopAt::Response) if is_partial => self
                    .shared
                    .gate
                    .send_modify(|g| g.awaits_body = Some(position)),
                Some(StopAt::Response) => {
                    self.shared.gate.send_modify(|g| g.hold_responses = true);
                }
                None => {}
            }
        }
        self.shared.activity.notify_one();
        (kept, before_trap)
    }

    fn complete_partial(&self) {
        let Some(text) = self.decoder.lock().completed() else {
            return;
        };
        let Some(position) = self.partial.lock().take() else {
            return;
        };
        if let Some(request) = &mut self.shared.capture.lock().exchanges[position].request {
            request.text = text;
        }
        let gate = &self.shared.gate;
        gate.send_modify(|g| g.hold_responses |= g.awaits_body == Some(position));
    }

    fn mark_forwarded<'a>(&self, requests: impl Iterator<Item = &'a (usize, usize)>) {
        let mut capture = self.shared.capture.lock();
        for (position, _) in requests {
            let exchange = &mut capture.exchanges[*position];
            exchange.forwarded.get_or_insert_with(Instant::now);
        }
    }

    /// Returns the positions in the capture of the exchanges that these bytes complete.
    fn observe_responses(&self, bytes: &[u8]) -> Vec<usize> {
        let responses = self.decoder.lock().responses(bytes);
        let mut capture = self.shared.capture.lock();
        let mut answered = Vec::new();
        for response in responses {
            let position = match response.request {
                Some(id) => self.unanswered.lock().remove(&id),
                None => capture
                    .add((self.server, self.id), None)
                    .map(|(position, _)| position),
            };
            if let Some(position) = position {
                let exchange = &mut capture.exchanges[position];
                exchange.response = Some(response.text);
                exchange.responded = Some(Instant::now());
                answered.push(position);
            }
        }
        self.shared.activity.notify_one();
        answered
    }
}
