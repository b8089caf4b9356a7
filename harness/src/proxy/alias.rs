//! Chooses the addresses on which a proxy listens, and substitutes them for the servers' own in
//! responses, so that a client cannot be redirected past the proxy.
//!
//! Some servers tell their clients where to connect: Redis Sentinel names the primary, and a
//! follower redirects to its leader. Each server therefore gets a loopback alias whose text is as
//! long as its real address, on the same port. The proxy can then replace the address in any
//! plaintext response without knowing the protocol or changing a length field.
//!
//! Servers that the user runs outside Fencepost announce host names such as `localhost`, which may
//! also occur in a lock's data. These names are therefore replaced only in responses that are known
//! to tell a client where to connect (see `decode/announce.rs`).

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;

use crate::host::external;

/// Random aliases to try before the proxy settles for an ordinary port.
const ATTEMPTS: usize = 20;

#[derive(Default)]
pub(super) struct Aliases {
    /// Pairs of a server's address and its alias, as text of equal length.
    addresses: Vec<(String, String)>,
    /// Pairs of a name, address or port of one of the user's own servers, and its replacement.
    pub hosts: Vec<(String, String)>,
}

impl Aliases {
    /// Binds one listener for each server, in order.
    pub(super) fn bind(servers: &[SocketAddr]) -> io::Result<(Aliases, Vec<TcpListener>)> {
        let mut aliases = Aliases::default();
        let mut listeners = Vec::new();
        for server in servers {
            let listener = match external::behind(*server) {
                Some((hosts, port)) => aliases.bind_external(hosts, port),
                None => aliases.bind_alias(*server),
            };
            listeners.push(match listener {
                Some(listener) => listener,
                None => TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?,
            });
        }
        Ok((aliases, listeners))
    }

    fn bind_alias(&mut self, server: SocketAddr) -> Option<TcpListener> {
        let real = server.ip().to_string();
        if let Some((_, alias)) = self.addresses.iter().find(|(known, _)| *known == real) {
            return TcpListener::bind((alias.as_str(), server.port())).ok();
        }
        (0..ATTEMPTS).find_map(|_| {
            let alias = loopback_of_length(real.len())?;
            let listener = TcpListener::bind((alias, server.port())).ok()?;
            self.addresses.push((real.clone(), alias.to_string()));
            Some(listener)
        })
    }

    /// Binds the listener for an external server. Servers on one host share an alias address. The
    /// listener keeps the server's port unless that is taken, for example by a server that listens
    /// on every address of this machine.
    fn bind_external(&mut self, hosts: Vec<String>, port: u16) -> Option<TcpListener> {
        let known = |word: &String| self.hosts.iter().find(|(real, _)| real == word);
        let alias = match hosts.iter().find_map(known) {
            Some((_, alias)) => alias.clone(),
            None => loopback_of_length(14)?.to_string(),
        };
        let port = port.to_string();
        let own_port = known(&port).map_or(&port, |(_, own)| own);
        let listener = TcpListener::bind(format!("{alias}:{own_port}"));
        let listener = listener.or_else(|_| TcpListener::bind((&*alias, 0))).ok()?;
        self.hosts
            .push((port, listener.local_addr().ok()?.port().to_string()));
        self.hosts
            .extend(hosts.into_iter().map(|host| (host, alias.clone())));
        Some(listener)
    }

    /// Replaces each server address in `bytes` by its alias.
    pub(super) fn rewrite(&self, bytes: &mut [u8]) {
        for (real, alias) in &self.addresses {
            for range in occurrences(bytes, real) {
                bytes[range].copy_from_slice(alias.as_bytes());
            }
        }
    }
}

/// Where `address` occurs in `bytes`, except as part of a longer address.
fn occurrences(bytes: &[u8], address: &str) -> Vec<Range<usize>> {
    let is_digit = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_digit);
    memchr::memmem::find_iter(bytes, address)
        .map(|start| start..start + address.len())
        .filter(|at| !is_digit(bytes[..at.start].last()) && !is_digit(bytes.get(at.end)))
        .collect()
}

/// Replaces the address `old` in a text by one of any length.
pub(crate) fn replace_address(text: &mut String, old: &str, new: &str) {
    for range in occurrences(text.as_bytes(), old).into_iter().rev() {
        text.replace_range(range, new);
    }
}

/// A random loopback address whose text has this length. It avoids 127.64.0.0 to 127.191.255.255,
/// where runs without network namespaces put their servers.
fn loopback_of_length(length: usize) -> Option<IpAddr> {
    let digits = length
        .checked_sub("127...".len())
        .filter(|n| (3..=9).contains(n))?;
    let octet = |nth: usize| match (digits + nth) / 3 {
        1 => rand::random_range(1..=9),
        2 => rand::random_range(10..=63),
        _ => rand::random_range(192..=254),
    };
    Some(Ipv4Addr::new(127, octet(0), octet(1), octet(2)).into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn an_alias_is_as_long_as_its_address() {
        for length in 9..=15 {
            let alias = loopback_of_length(length).unwrap();
            assert!(alias.is_loopback());
            assert_eq!(alias.to_string().len(), length);
        }
        assert_eq!(loopback_of_length("10.0.0.2".len()), None);
    }

    #[test]
    fn own_servers_on_one_host_share_an_alias_even_if_a_port_is_taken() {
        let mut aliases = Aliases::default();
        let mut bind = |port| aliases.bind_external(vec!["db".into()], port).unwrap();
        let first = bind(0);
        let taken = first.local_addr().unwrap();
        let second = bind(taken.port()).local_addr().unwrap();
        assert_eq!(second.ip(), taken.ip());
        let ports = (taken.port().to_string(), second.port().to_string());
        assert!(ports.0 != ports.1 && aliases.hosts.contains(&ports));
    }

    #[test]
    fn only_whole_addresses_lead_to_the_proxy() {
        let mut text = "https://10.0.0.1:80/ 10.0.0.1:8080 110.0.0.1:80 10.0.0.1:80".to_owned();
        replace_address(&mut text, "10.0.0.1:80", "127.0.0.1:9");
        let wanted = "https://127.0.0.1:9/ 10.0.0.1:8080 110.0.0.1:80 127.0.0.1:9";
        assert_eq!(text, wanted);
    }

    #[test]
    fn only_whole_addresses_are_replaced() {
        let aliases = Aliases {
            addresses: vec![("10.213.0.11".into(), "127.5.20.31".into())],
            hosts: Vec::new(),
        };
        let mut bytes = *b"$11\r\n10.213.0.11\r\n 10.213.0.110 110.213.0.11 10.213.0.11";
        aliases.rewrite(&mut bytes);
        assert_eq!(
            &bytes,
            b"$11\r\n127.5.20.31\r\n 10.213.0.110 110.213.0.11 127.5.20.31"
        );
    }
}
