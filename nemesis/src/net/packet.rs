//! Reading IP packets of either version, and making TCP segments (RFC 791, 8200, 9293). Pure.

use std::net::{IpAddr, SocketAddr};

pub(crate) const FIN: u8 = 0x01;
pub(crate) const SYN: u8 = 0x02;
pub(crate) const RST: u8 = 0x04;
pub(crate) const ACK: u8 = 0x10;

const TCP: u8 = 6;
const UDP: u8 = 17;
const HOPS: u8 = 64;

fn bytes<const N: usize>(packet: &[u8], at: usize) -> Option<[u8; N]> {
    packet.get(at..at + N)?.try_into().ok()
}

fn short(packet: &[u8], at: usize) -> Option<u16> {
    bytes(packet, at).map(u16::from_be_bytes)
}

/// An IP packet. Extension headers of IPv6 count as its protocol.
pub(crate) struct Packet<'a> {
    pub from: IpAddr,
    pub to: IpAddr,
    protocol: u8,
    body: &'a [u8],
}

impl<'a> Packet<'a> {
    /// `None` where it is malformed.
    pub(crate) fn parse(p: &'a [u8]) -> Option<Self> {
        let first = *p.first()?;
        match first >> 4 {
            4 => Some(Packet {
                from: bytes::<4>(p, 12)?.into(),
                to: bytes::<4>(p, 16)?.into(),
                protocol: *p.get(9)?,
                body: p.get(usize::from(first & 0xf) * 4..usize::from(short(p, 2)?))?,
            }),
            6 => Some(Packet {
                from: bytes::<16>(p, 8)?.into(),
                to: bytes::<16>(p, 24)?.into(),
                protocol: *p.get(6)?,
                body: p.get(40..40 + usize::from(short(p, 4)?))?,
            }),
            _ => None,
        }
    }

    /// The sender and the payload, if this is a UDP datagram (RFC 768).
    pub(crate) fn udp(&self) -> Option<(SocketAddr, &'a [u8])> {
        let from = (self.from, short(self.body, 0)?).into();
        (self.protocol == UDP).then_some((from, self.body.get(8..)?))
    }
}

/// A TCP segment, without its options.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Segment<'a> {
    pub from: SocketAddr,
    pub to: SocketAddr,
    pub seq: u32,
    pub ack: u32,
    pub flags: u8,
    pub window: u16,
    pub payload: &'a [u8],
}

impl<'a> Segment<'a> {
    /// One without payload.
    pub(crate) fn bare(from: SocketAddr, to: SocketAddr, flags: u8, seq: u32) -> Self {
        Segment {
            from,
            to,
            seq,
            ack: 0,
            flags,
            window: 0,
            payload: &[],
        }
    }

    /// `None` of other protocols, and where it is malformed.
    pub(crate) fn parse(packet: &'a [u8]) -> Option<Self> {
        let ip = Packet::parse(packet).filter(|ip| ip.protocol == TCP)?;
        let tcp = ip.body;
        Some(Segment {
            from: (ip.from, short(tcp, 0)?).into(),
            to: (ip.to, short(tcp, 2)?).into(),
            seq: u32::from_be_bytes(bytes(tcp, 4)?),
            ack: u32::from_be_bytes(bytes(tcp, 8)?),
            flags: *tcp.get(13)?,
            window: short(tcp, 14)?,
            payload: tcp.get(usize::from(tcp.get(12)? >> 4) * 4..)?,
        })
    }

    /// Whether any of these flags is set.
    pub(crate) fn has(&self, flags: u8) -> bool {
        self.flags & flags != 0
    }

    /// As a raw socket takes it, which fills in the checksum of an IPv4 header itself.
    pub(crate) fn packet(&self) -> Vec<u8> {
        let mut tcp = [
            &self.from.port().to_be_bytes()[..],
            &self.to.port().to_be_bytes(),
            &self.seq.to_be_bytes(),
            &self.ack.to_be_bytes(),
            &[5 << 4, self.flags],
            &self.window.to_be_bytes(),
            &[0; 4],
            self.payload,
        ]
        .concat();
        let addrs = [octets(self.from.ip()), octets(self.to.ip())].concat();
        let length = tcp.len() as u16;
        let sum = checksum(&[&addrs[..], &[0, TCP], &length.to_be_bytes(), &tcp].concat());
        tcp[16..18].copy_from_slice(&sum.to_be_bytes());
        let header = if self.to.is_ipv4() {
            let [high, low] = (length + 20).to_be_bytes();
            vec![0x45, 0, high, low, 0, 0, 0, 0, HOPS, TCP, 0, 0]
        } else {
            let [high, low] = length.to_be_bytes();
            vec![0x60, 0, 0, 0, high, low, TCP, HOPS]
        };
        [header, addrs, tcp].concat()
    }
}

fn octets(addr: IpAddr) -> Vec<u8> {
    match addr {
        IpAddr::V4(a) => a.octets().into(),
        IpAddr::V6(a) => a.octets().into(),
    }
}

/// RFC 1071.
fn checksum(data: &[u8]) -> u16 {
    let word = |pair: &[u8]| u32::from(u16::from_be_bytes([pair[0], *pair.get(1).unwrap_or(&0)]));
    let mut sum: u32 = data.chunks(2).map(word).sum();
    while sum > 0xffff {
        sum = (sum & 0xffff) + (sum >> 16);
    }
    !(sum as u16)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn what_is_made_is_read_back_and_no_part_of_it() {
        for (from, to) in [("10.0.0.1:7", "10.0.0.2:9"), ("[fd00::1]:7", "[fd00::2]:9")] {
            let bare = Segment::bare(from.parse().unwrap(), to.parse().unwrap(), ACK, 5);
            let made = Segment {
                payload: b"odd",
                ..bare
            };
            let packet = made.packet();
            assert_eq!(Segment::parse(&packet), Some(made));
            assert!((0..packet.len()).all(|n| Segment::parse(&packet[..n]).is_none()));
        }
    }

    #[test]
    fn the_checksum_of_the_example_in_its_rfc() {
        assert_eq!(checksum(&[0, 1, 0xf2, 3, 0xf4, 0xf5, 0xf6, 0xf7]), !0xddf2);
    }
}
