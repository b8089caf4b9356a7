//! Parses IPv4 and IPv6 packets, and builds TCP segments (RFC 791, 8200, 9293).

use std::net::{IpAddr, SocketAddr};

use etherparse::{IpNumber, IpPayloadSlice, IpSlice, PacketBuilder, TcpHeader, TcpSlice, UdpSlice};

pub(crate) const FIN: u8 = 0x01;
pub(crate) const SYN: u8 = 0x02;
pub(crate) const RST: u8 = 0x04;
const PSH: u8 = 0x08;
pub(crate) const ACK: u8 = 0x10;

const HOPS: u8 = 64;

/// An IP packet.
pub(crate) struct Packet<'a> {
    pub from: IpAddr,
    pub to: IpAddr,
    body: IpPayloadSlice<'a>,
}

impl<'a> Packet<'a> {
    /// Returns `None` if the packet is malformed.
    pub(crate) fn parse(packet: &'a [u8]) -> Option<Self> {
        let ip = IpSlice::from_slice(packet).ok()?;
        Some(Packet {
            from: ip.source_addr(),
            to: ip.destination_addr(),
            body: ip.payload().clone(),
        })
    }

    /// The payload, if it belongs to this protocol and is not a fragment.
    fn body_of(&self, protocol: IpNumber) -> Option<&'a [u8]> {
        (self.body.ip_number == protocol && !self.body.fragmented).then_some(self.body.payload)
    }

    /// The sender and the payload, if this is a UDP datagram (RFC 768).
    pub(crate) fn udp(&self) -> Option<(SocketAddr, &'a [u8])> {
        let udp = UdpSlice::from_slice_lax(self.body_of(IpNumber::UDP)?).ok()?;
        Some(((self.from, udp.source_port()).into(), udp.payload()))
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
    /// Builds a segment with no payload.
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

    /// Returns `None` if the packet is malformed or is not TCP.
    pub(crate) fn parse(packet: &'a [u8]) -> Option<Self> {
        let ip = Packet::parse(packet)?;
        let tcp = TcpSlice::from_slice(ip.body_of(IpNumber::TCP)?).ok()?;
        let flag = |bit, set| if set { bit } else { 0 };
        Some(Segment {
            from: (ip.from, tcp.source_port()).into(),
            to: (ip.to, tcp.destination_port()).into(),
            seq: tcp.sequence_number(),
            ack: tcp.acknowledgment_number(),
            flags: flag(FIN, tcp.fin())
                | flag(SYN, tcp.syn())
                | flag(RST, tcp.rst())
                | flag(PSH, tcp.psh())
                | flag(ACK, tcp.ack()),
            window: tcp.window_size(),
            payload: tcp.payload(),
        })
    }

    /// Whether any of these flags is set.
    pub(crate) fn has(&self, flags: u8) -> bool {
        self.flags & flags != 0
    }

    /// Encodes the segment as a complete IP packet, for a raw socket.
    pub(crate) fn packet(&self) -> Vec<u8> {
        let v6 = |addr| match addr {
            IpAddr::V4(addr) => addr.to_ipv6_mapped().octets(),
            IpAddr::V6(addr) => addr.octets(),
        };
        let ip = match (self.from.ip(), self.to.ip()) {
            (IpAddr::V4(from), IpAddr::V4(to)) => {
                PacketBuilder::ipv4(from.octets(), to.octets(), HOPS)
            }
            (from, to) => PacketBuilder::ipv6(v6(from), v6(to), HOPS),
        };
        let tcp = TcpHeader {
            acknowledgment_number: self.ack,
            fin: self.has(FIN),
            syn: self.has(SYN),
            rst: self.has(RST),
            psh: self.has(PSH),
            ack: self.has(ACK),
            ..TcpHeader::new(self.from.port(), self.to.port(), self.seq, self.window)
        };
        let mut packet = Vec::new();
        ip.tcp_header(tcp)
            .write(&mut packet, self.payload)
            .expect("invariant: a payload comes from a packet, so it fits in one");
        packet
    }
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
}
