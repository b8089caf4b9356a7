//! The TCP connections of the calling thread's network namespace (proc_net(5)).

use std::net::{IpAddr, SocketAddr};

use crate::receipt::Reason;

/// The end in this namespace, and the other.
pub(crate) type Connection = (SocketAddr, SocketAddr);

const ESTABLISHED: &str = "01";

/// # Errors
/// When `/proc` cannot be read.
pub(crate) fn established() -> Result<Vec<Connection>, Reason> {
    let read = |name| std::fs::read_to_string(format!("/proc/thread-self/net/{name}"));
    // The second is missing without IPv6. A JVM's connections are there also where they are IPv4.
    let text = read("tcp")? + &read("tcp6").unwrap_or_default();
    Ok(text.lines().filter_map(connection).collect())
}

fn connection(line: &str) -> Option<Connection> {
    let mut fields = line.split_whitespace().skip(1);
    let ends = (address(fields.next()?)?, address(fields.next()?)?);
    (fields.next()? == ESTABLISHED).then_some(ends)
}

/// Words of 32 bits in the processor's order, and a port.
fn address(text: &str) -> Option<SocketAddr> {
    let (words, port) = text.split_once(':')?;
    let mut octets = Vec::new();
    for at in (0..words.len()).step_by(8) {
        let word = u32::from_str_radix(words.get(at..at + 8)?, 16).ok()?;
        octets.extend(word.to_ne_bytes());
    }
    let ip = match <[u8; 4]>::try_from(octets) {
        Ok(four) => IpAddr::from(four),
        Err(more) => IpAddr::from(<[u8; 16]>::try_from(more).ok()?),
    };
    Some((ip.to_canonical(), u16::from_str_radix(port, 16).ok()?).into())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn established_ones_are_read_and_mapped_addresses_are_ipv4() {
        let line = "0: 0100000A:0050 0000000000000000FFFF00000200000A:1F90";
        let ends = (
            "10.0.0.1:80".parse().unwrap(),
            "10.0.0.2:8080".parse().unwrap(),
        );
        assert_eq!(connection(&format!("{line} 01 0:0")), Some(ends));
        assert_eq!(connection(&format!("{line} 06 0:0")), None);
        assert_eq!(connection("sl local_address rem_address st"), None);
    }
}
