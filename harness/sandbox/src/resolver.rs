//! The name server of a machine. It knows no name, and remembers which ones were looked up.

use std::collections::BTreeSet;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};

pub(crate) const PORT: u16 = 53;

/// The length of a message's header (RFC 1035, 4.1.1).
const HEADER: usize = 12;

pub(crate) struct Resolver {
    socket: UdpSocket,
    pub names: BTreeSet<String>,
}

impl Resolver {
    /// Listens in the network of the calling thread.
    pub(crate) fn bind() -> io::Result<Resolver> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, PORT))?;
        socket.set_nonblocking(true)?;
        Ok(Resolver {
            socket,
            names: BTreeSet::new(),
        })
    }

    /// Responds to the queries that have arrived. Returns whether there was one.
    pub(crate) fn respond(&mut self) -> bool {
        let (mut message, mut has_responded) = ([0; 512], false);
        while let Ok((length @ HEADER.., client)) = self.socket.recv_from(&mut message) {
            self.names.extend(name(&message[HEADER..length]));

            // The query becomes its own response, with the flags for "no such name".
            message[2..4].copy_from_slice(&[0x85, 0x83]);
            let _ = self.socket.send_to(&message[..length], client);
            has_responded = true;
        }
        has_responded
    }
}

/// The name that a question begins with, unless it is the reverse lookup of an address.
fn name(mut question: &[u8]) -> Option<String> {
    let mut labels = Vec::new();
    while let [length @ 1..=u8::MAX, rest @ ..] = question {
        let (label, rest) = rest.split_at_checked(usize::from(*length))?;
        labels.push(label.escape_ascii().to_string());
        question = rest;
    }
    (labels.last()? != "arpa").then(|| labels.join("."))
}

#[cfg(test)]
mod tests {
    use super::name;

    #[test]
    fn reads_the_name_of_a_question() {
        let question = b"\x03api\x04bank\x04test\0\0\x01\0\x01";
        assert_eq!(name(question).as_deref(), Some("api.bank.test"));
        assert_eq!(name(b"\x011\x07in-addr\x04arpa\0"), None);
        assert_eq!(name(b"\x09cut"), None);
    }
}
