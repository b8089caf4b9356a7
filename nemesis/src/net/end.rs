//! One endpoint of the test traffic that verifies a network fault: UDP and TCP sockets that
//! Fencepost opens in the network namespace of a node or worker. If that process is on another
//! machine, `fencepost agent` opens them there and relays their traffic, so that the test uses the
//! actual link between the machines.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::time::Duration;

use futures_util::future::join_all;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::timeout;

use super::ns::NetNs;
use crate::far::{Agent, Ask, Wire};
use crate::process::{Proc, ProcId};
use crate::receipt::Reason;

/// How long a probe waits for a packet that should arrive.
pub(crate) const WAIT: Duration = Duration::from_millis(400);
/// The buffer size in bytes, which exceeds anything that a probe sends at once.
const MOST: usize = 2048;

pub(crate) struct End {
    pub udp: SocketAddr,
    pub tcp: SocketAddr,
    sockets: Sockets,
}

enum Sockets {
    Near(Near),
    Far {
        agent: Agent,
        id: ProcId,
        to_send: UnboundedSender<Datagram>,
        received: Mutex<UnboundedReceiver<Datagram>>,
    },
}

/// A probe datagram. Its payload is `number`, padded with zeros to `size` bytes.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Datagram {
    /// The destination of a sent datagram, or the source of a received one.
    pub peer: SocketAddr,
    pub number: u32,
    pub size: usize,
}

impl End {
    pub(crate) async fn open(p: &Proc) -> Result<End, Reason> {
        let Some(agent) = p.agent().cloned() else {
            let near = Near::open(place_of(p)?).await?;
            let (udp, tcp) = near.addrs()?;
            return Ok(End {
                udp,
                tcp,
                sockets: Sockets::Near(near),
            });
        };
        let ((udp, tcp), wire) = agent.begin(&Ask::End(p.id)).await?;
        let ((to_send, sent), (arrived, received)) = (unbounded_channel(), unbounded_channel());
        tokio::spawn(carry_datagrams(wire, sent, arrived));
        let sockets = Sockets::Far {
            agent,
            id: p.id,
            to_send,
            received: Mutex::new(received),
        };
        Ok(End { udp, tcp, sockets })
    }

    /// Sends a datagram from this endpoint.
    ///
    /// # Errors
    /// If the endpoint's agent is gone, which must not be mistaken for packet loss.
    pub(crate) async fn send(&self, datagram: Datagram) -> Result<(), Reason> {
        match &self.sockets {
            Sockets::Near(near) => {
                near.send(datagram).await;
                Ok(())
            }
            Sockets::Far { agent, to_send, .. } => to_send.send(datagram).map_err(|_| {
                Reason(format!(
                    "{agent:?}: its network probe is no longer available"
                ))
            }),
        }
    }

    pub(crate) fn is_far(&self) -> bool {
        matches!(self.sockets, Sockets::Far { .. })
    }

    /// Returns a datagram that has already arrived, without waiting.
    pub(crate) fn receive(&self) -> Option<Datagram> {
        match &self.sockets {
            Sockets::Near(near) => near.receive(),
            Sockets::Far { received, .. } => received.lock().try_recv().ok(),
        }
    }

    /// Discards late datagrams from an earlier probe, so that they do not affect the next one.
    pub(crate) fn drain(&self) {
        while self.receive().is_some() {}
    }

    /// Tries to connect to each address, and returns a word for each result, such as `refused`.
    pub(crate) async fn connect_all(&self, to: Vec<SocketAddr>) -> Result<Vec<String>, Reason> {
        match &self.sockets {
            Sockets::Near(near) => Ok(connect_all(&near.ns, &to).await),
            Sockets::Far { agent, id, .. } => agent.call(&Ask::Connect(*id, to)).await,
        }
    }

    /// Empties the listener's backlog, as [`End::connection`] requires. A remote endpoint needs
    /// nothing, because its agent opens a new listener for each connection.
    pub(crate) async fn hang_up(&self) {
        if let Sockets::Near(near) = &self.sockets {
            while let Ok(Ok(_)) = timeout(Duration::ZERO, near.tcp.accept()).await {}
        }
    }

    /// Opens a connection and returns both ends, this one first. Returns `None` if it cannot be
    /// established.
    pub(crate) async fn connection(
        &self,
        other: &End,
        wait: Duration,
    ) -> Result<Option<(TcpStream, TcpStream)>, Reason> {
        let Sockets::Near(near) = &self.sockets else {
            return Err(Reason::new(
                "a connection can only be probed from the machine that opens it",
            ));
        };
        let socket = tcp_socket(&near.ns, self.tcp.ip()).await?;
        match &other.sockets {
            Sockets::Near(near) => {
                let Ok(Ok(here)) = timeout(wait, socket.connect(other.tcp)).await else {
                    return Ok(None);
                };
                let there = timeout(wait, near.tcp.accept()).await;
                Ok(there
                    .ok()
                    .and_then(Result::ok)
                    .map(|(there, _)| (here, there)))
            }
            Sockets::Far { agent, id, .. } => {
                let (to, mut wire) = agent.begin(&Ask::Accept(*id)).await?;
                let Ok(Ok(here)) = timeout(wait, socket.connect(to)).await else {
                    return Ok(None);
                };
                let Ok(Ok(())) = timeout(wait, wire.receive()).await else {
                    return Ok(None);
                };
                // Represent the remote end by a loopback connection that mirrors what the agent
                // sees.
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
                let there = TcpStream::connect(listener.local_addr()?).await?;
                let (mirror, _) = listener.accept().await?;
                tokio::spawn(async move { carry_connection(mirror, &mut wire).await });
                Ok(Some((here, there)))
            }
        }
    }
}

/// The namespace and address of a process of this machine.
pub(crate) fn place_of(p: &Proc) -> Result<(NetNs, IpAddr), Reason> {
    let none = || Reason(format!("{} has no address", p.id));
    Ok((NetNs::of(p)?, p.addr.ok_or_else(none)?))
}

/// The sockets of an endpoint on this machine.
pub(crate) struct Near {
    ns: NetNs,
    udp: UdpSocket,
    tcp: TcpListener,
}

impl Near {
    pub(crate) async fn open((ns, addr): (NetNs, IpAddr)) -> Result<Near, Reason> {
        let bind = move || {
            let udp = std::net::UdpSocket::bind((addr, 0))?;
            let tcp = std::net::TcpListener::bind((addr, 0))?;
            udp.set_nonblocking(true)?;
            tcp.set_nonblocking(true)?;
            Ok((udp, tcp))
        };
        let bound = ns.enter(bind).await;
        let (udp, tcp) = bound.map_err(|r| Reason(format!("no probe at {addr}: {r}")))?;
        let (udp, tcp) = (UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?);
        Ok(Near { ns, udp, tcp })
    }

    fn addrs(&self) -> Result<(SocketAddr, SocketAddr), Reason> {
        Ok((self.udp.local_addr()?, self.tcp.local_addr()?))
    }

    async fn send(&self, datagram: Datagram) {
        let mut bytes = datagram.number.to_be_bytes().to_vec();
        bytes.resize(datagram.size.clamp(bytes.len(), MOST), 0);
        // A firewall rule may fail the send with EPERM, which counts as packet loss too.
        let _ = self.udp.send_to(&bytes, datagram.peer).await;
    }

    fn receive(&self) -> Option<Datagram> {
        let mut bytes = [0; MOST];
        let (size, peer) = self.udp.try_recv_from(&mut bytes).ok()?;
        let number = u32::from_be_bytes(*bytes.first_chunk()?);
        Some(Datagram { peer, number, size })
    }

    /// Answers [`Ask::End`]: sends this end's addresses over `wire`, and then relays its datagrams.
    pub(crate) async fn lend(self, wire: &mut Wire) -> Result<(), Reason> {
        wire.send(&self.addrs()).await?;
        loop {
            tokio::select! {
                datagram = wire.receive() => self.send(datagram?).await,
                _ = self.udp.readable() => {
                    while let Some(datagram) = self.receive() {
                        wire.send(&datagram).await?;
                    }
                }
            }
        }
    }

    /// Serves [`Ask::Accept`].
    pub(crate) async fn lend_connection(self, wire: &mut Wire) -> Result<(), Reason> {
        wire.send(&self.addrs().map(|(_, tcp)| tcp)).await?;
        let (tcp, _) = tokio::select! {
            accepted = self.tcp.accept() => accepted?,
            hung_up = wire.receive() => return hung_up,
        };
        wire.send(&()).await?;
        carry_connection(tcp, wire).await
    }
}

async fn carry_datagrams(
    mut wire: Wire,
    mut sent: UnboundedReceiver<Datagram>,
    arrived: UnboundedSender<Datagram>,
) -> Option<()> {
    loop {
        tokio::select! {
            datagram = sent.recv() => wire.send(&datagram?).await.ok()?,
            datagram = wire.receive() => arrived.send(datagram.ok()?).ok()?,
        }
    }
}

#[derive(Serialize, Deserialize)]
enum Segment {
    Bytes(Vec<u8>),
    Reset,
    Closed,
}

/// Relays a connection in both directions until either side ends it. A reset is relayed as a reset,
/// and any other ending as a normal close.
async fn carry_connection(mut tcp: TcpStream, wire: &mut Wire) -> Result<(), Reason> {
    tcp.set_nodelay(true)?;
    let mut bytes = [0; MOST];
    let error = loop {
        tokio::select! {
            read = tcp.read(&mut bytes) => match read {
                Ok(n @ 1..) => wire.send(&Segment::Bytes(bytes[..n].into())).await?,
                ended => break ended.err(),
            },
            segment = wire.receive() => match segment? {
                Segment::Bytes(bytes) => {
                    if let Err(e) = tcp.write_all(&bytes).await {
                        break Some(e);
                    }
                }
                Segment::Reset => return Ok(tcp.set_zero_linger()?),
                Segment::Closed => return Ok(()),
            },
        }
    };
    match error.map(|e| e.kind()) {
        Some(ErrorKind::ConnectionReset) => wire.send(&Segment::Reset).await,
        _ => wire.send(&Segment::Closed).await,
    }
}

pub(super) fn family(addr: IpAddr) -> AddressFamily {
    match addr {
        IpAddr::V4(_) => AddressFamily::Inet,
        IpAddr::V6(_) => AddressFamily::Inet6,
    }
}

/// A TCP socket that belongs to `ns`.
async fn tcp_socket(ns: &NetNs, from: IpAddr) -> Result<TcpSocket, Reason> {
    let family = family(from);
    let flags = SockFlag::SOCK_NONBLOCK | SockFlag::SOCK_CLOEXEC;
    let fd: OwnedFd = ns
        .enter(move || Ok(socket(family, SockType::Stream, flags, None).map_err(io::Error::from)?))
        .await?;
    Ok(TcpSocket::from_std_stream(fd.into()))
}

/// Implements [`End::connect_all`] for a namespace on this machine.
pub(crate) async fn connect_all(ns: &NetNs, to: &[SocketAddr]) -> Vec<String> {
    join_all(to.iter().map(|to| connect(ns, *to))).await
}

async fn connect(ns: &NetNs, to: SocketAddr) -> String {
    let socket = match tcp_socket(ns, to.ip()).await {
        Ok(socket) => socket,
        Err(r) => return r.0,
    };
    match timeout(WAIT, socket.connect(to)).await {
        Err(_) => "timeout".into(),
        Ok(Ok(_)) => "connected".into(),
        Ok(Err(e)) => match e.kind() {
            ErrorKind::ConnectionRefused => "refused".into(),
            ErrorKind::ConnectionReset => "reset".into(),
            _ => e.to_string(),
        },
    }
}
