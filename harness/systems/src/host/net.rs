//! Creates bridges, veth pairs and addresses through rtnetlink, so that no external tool is needed.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsRawFd;

use futures_util::TryStreamExt;
use rtnetlink::{Error, Handle, LinkBridge, LinkUnspec, LinkVeth};

use super::HostError;
use super::namespace::NetNs;

/// Describes how the network namespace of a node, worker or store is connected to the bridge.
#[derive(Debug, Clone)]
pub(crate) struct Plug<'a> {
    /// The bridge's name in this process's namespace.
    pub bridge: &'a str,
    /// The name of the veth's end on the bridge. It is unique in this namespace and has at most 15
    /// bytes.
    pub veth: String,
    pub addr: Ipv4Addr,
    pub prefix: u8,
}

/// Creates a bridge with an address in this process's namespace, and brings up loopback.
pub(super) fn make_bridge(name: &str, addr: Ipv4Addr, prefix: u8) -> Result<(), HostError> {
    let made = netlink_aside(async |h| {
        up_loopback(&h).await?;
        h.link()
            .add(LinkBridge::new(name).up().build())
            .execute()
            .await?;
        let index = index_of(&h, name).await?;
        h.address()
            .add_ip(index, addr.into(), prefix)
            .execute()
            .await
    });
    made.map_err(|e| failed(format!("bridge {name}"), &e))
}

/// Removes an interface from this process's namespace. For a veth, this removes both ends.
pub(super) fn remove_link(name: &str) -> Result<(), HostError> {
    let removed = netlink_aside(async |h| {
        let index = index_of(&h, name).await?;
        h.link().del_ifindex(index).execute().await
    });
    removed.map_err(|e| failed(format!("removing {name}"), &e))
}

/// Connects a namespace to a bridge. Inside the namespace, the interface is `eth0`.
pub(super) fn plug(ns: &NetNs, at: &Plug<'_>) -> Result<(), HostError> {
    let peer = format!("{}p", at.veth);
    let peer = peer.as_str();
    let outside = netlink_aside(|h| join_bridge(h, ns, at, peer));
    outside.map_err(|e| failed(format!("veth {} on {}", at.veth, at.bridge), &e))?;
    ns.run(|| {
        netlink(async |h| {
            up_loopback(&h).await?;
            let index = index_of(&h, peer).await?;
            let link = LinkUnspec::new_with_ifindex(index).name("eth0");
            let link = link.address(hardware(at.addr)).build();
            h.link().set(link).execute().await?;
            up_with_address(&h, index, at.addr, at.prefix).await
        })
    })
    .map_err(|e| failed(format!("address {}", at.addr), &e))
}

/// Moves `eth0` from the namespace `from` into this process's, as `name` with the address `addr`.
pub(super) fn take_link(
    from: &NetNs,
    name: &str,
    addr: Ipv4Addr,
    prefix: u8,
) -> Result<(), HostError> {
    let here = NetNs::open("/proc/self/ns/net".into())?;
    let give = async |h: Handle| {
        let link = LinkUnspec::new_with_ifindex(index_of(&h, "eth0").await?);
        let link = link.setns_by_pid(std::process::id()).name(name);
        h.link().set(link.build()).execute().await
    };
    let lift = async |h: Handle| up_with_address(&h, index_of(&h, name).await?, addr, prefix).await;
    let taken = from
        .run(|| netlink(give))
        .and_then(|()| here.run(|| netlink(lift)));
    taken.map_err(|e| failed(format!("address {addr}"), &e))
}

/// Derives a MAC address from an IP address, so that ARP entries cached from an earlier run stay
/// valid.
fn hardware(addr: Ipv4Addr) -> Vec<u8> {
    // A locally administered prefix, like Docker's own 02:42.
    [&[0x02, 0x46][..], &addr.octets()].concat()
}

async fn join_bridge(h: Handle, ns: &NetNs, at: &Plug<'_>, peer: &str) -> Result<(), Error> {
    let bridge = index_of(&h, at.bridge).await?;
    h.link()
        .add(LinkVeth::new(&at.veth, peer).build())
        .execute()
        .await?;
    let index = index_of(&h, peer).await?;
    let fd = std::os::fd::AsFd::as_fd(ns).as_raw_fd();
    let moved = LinkUnspec::new_with_ifindex(index).setns_by_fd(fd).build();
    h.link().set(moved).execute().await?;
    let index = index_of(&h, &at.veth).await?;
    let joined = LinkUnspec::new_with_ifindex(index)
        .controller(bridge)
        .up()
        .build();
    h.link().set(joined).execute().await
}

async fn up_with_address(h: &Handle, index: u32, addr: Ipv4Addr, prefix: u8) -> Result<(), Error> {
    h.address()
        .add_ip(index, addr.into(), prefix)
        .execute()
        .await?;
    let link = LinkUnspec::new_with_ifindex(index).up().build();
    h.link().set(link).execute().await
}

async fn up_loopback(h: &Handle) -> Result<(), Error> {
    let index = index_of(h, "lo").await?;
    let link = LinkUnspec::new_with_ifindex(index).up().build();
    h.link().set(link).execute().await
}

async fn index_of(h: &Handle, name: &str) -> Result<u32, Error> {
    let mut found = h.link().dump().match_name(name).execute();
    let link = found.try_next().await?;
    link.map(|l| l.header.index).ok_or(Error::RequestFailed)
}

/// Runs `ask` with an rtnetlink connection in the calling thread's network namespace.
fn netlink<T>(ask: impl AsyncFnOnce(Handle) -> Result<T, Error>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_io()
        .build()?;
    runtime.block_on(async {
        let (connection, handle, _) = rtnetlink::new_connection()?;
        tokio::spawn(connection);
        ask(handle).await.map_err(io::Error::other)
    })
}

/// Like [`netlink`], but on a new thread, because the caller's may be running an async runtime.
fn netlink_aside<T: Send>(
    ask: impl AsyncFnOnce(Handle) -> Result<T, Error> + Send,
) -> io::Result<T> {
    let joined = std::thread::scope(|s| s.spawn(|| netlink(ask)).join());
    joined.unwrap_or_else(|_| Err(io::Error::other("the netlink thread panicked")))
}

fn failed(what: String, e: &io::Error) -> HostError {
    HostError::Network {
        what,
        reason: e.to_string(),
    }
}
