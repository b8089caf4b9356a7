//! Rewrites the responses in which Redis and MongoDB tell a client where to connect. It replaces
//! the servers' addresses with the proxy's, so that the client does not bypass the proxy.
//!
//! Other responses are never changed, because data such as a lock's owner may also contain a
//! server's host name. A response that spans several reads is held back until it is complete.

use bson::{RawArrayBuf, RawBson, RawBsonRef, RawDocument, RawDocumentBuf};

use super::bson::{OP_MSG, OP_REPLY, sized};
use super::input::{Fields, little_endian};
use super::message::{Announces, Dialogue, Hosts, Redirect};

/// The fields of a response to `hello` that name members of a replica set.
const MEMBERS: [&str; 5] = ["hosts", "passives", "arbiters", "primary", "me"];

/// The size limit for rewriting, in bytes. A longer response is forwarded unchanged.
const MAX_HELD: usize = 1 << 20;

/// Cuts the server's stream into whole responses, so that each can be rewritten.
#[derive(Default)]
pub(super) struct Rewriter {
    /// The bytes that the client has not received yet.
    held: Vec<u8>,
    /// The position of `held` in the server's stream.
    start: u64,
    /// Whether the client has already received the start of the current response.
    is_streaming: bool,
    /// The end position and the kind of addresses of each response that the last read completed.
    pub ends: Vec<(u64, Announces)>,
}

impl Rewriter {
    /// Takes one read from the server, and returns the bytes to send to the client. `protocol` is
    /// `None` if responses cannot be rewritten.
    pub(super) fn forward(
        &mut self,
        bytes: &[u8],
        protocol: Option<&dyn Dialogue>,
        to: &Redirect,
    ) -> Vec<u8> {
        self.held.extend(bytes);
        let (mut forwarded, mut rest) = (Vec::new(), &self.held[..]);
        for (end, announces) in self.ends.drain(..) {
            let length = (end - self.start) as usize;
            let response = rest.split_off(..length).unwrap_or_default();
            let is_whole = !std::mem::take(&mut self.is_streaming);
            let protocol = protocol.filter(|_| is_whole);
            let rewritten = protocol.and_then(|p| p.redirect(response, announces, to));
            forwarded.extend(rewritten.as_deref().unwrap_or(response));
            self.start = end;
        }
        self.held.drain(..self.held.len() - rest.len());
        if protocol.is_none() || self.is_streaming || self.held.len() > MAX_HELD {
            forwarded.extend(self.flush());
        }
        forwarded
    }

    /// Gives up on rewriting the current response, and returns what has arrived of it.
    pub(super) fn flush(&mut self) -> Vec<u8> {
        self.is_streaming |= !self.held.is_empty();
        self.start += self.held.len() as u64;
        std::mem::take(&mut self.held)
    }
}

fn replace_hosts(text: &[u8], hosts: &Hosts) -> Vec<u8> {
    let in_host = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_".contains(byte);
    let mut replaced = Vec::new();
    for word in text.chunk_by(|a, b| in_host(a) == in_host(b)) {
        let is_word = |host: &str| host.as_bytes().eq_ignore_ascii_case(word);
        let known = hosts.iter().find(|(host, _)| is_word(host));
        replaced.extend(known.map_or(word, |(_, alias)| alias.as_bytes()));
    }
    replaced
}

/// Replaces the hosts in a Redis redirection, or in a response that `announces` addresses.
pub(super) fn redis(mut rest: &[u8], announces: Announces, hosts: &Hosts) -> Vec<u8> {
    let is_topology = announces != Announces::Nothing;
    let mut rewritten = Vec::new();
    while let Some(line) = memchr::memchr(b'\n', rest).and_then(|at| rest.split_off(..=at)) {
        let length = match line {
            [b'$' | b'=', digits @ .., b'\r', b'\n'] => str::from_utf8(digits).ok(),
            _ => None,
        };
        let length = length.and_then(|digits| digits.parse::<usize>().ok());
        if let Some(length) = length {
            let string = Fields(rest).take_kept(length);
            rest = &rest[string.len()..];
            if is_topology {
                // A primary's name may be the same as that of a host.
                let name_length = match announces {
                    Announces::NewPrimary => memchr::memchr(b' ', string).unwrap_or(string.len()),
                    _ => 0,
                };
                let (name, addresses) = string.split_at(name_length);
                let string = [name, &replace_hosts(addresses, hosts)].concat();
                rewritten.extend(format!("{}{}\r\n", line[0] as char, string.len()).bytes());
                rewritten.extend(string);
            } else {
                rewritten.extend([line, string].concat());
            }
        } else if line.starts_with(b"-MOVED ") || line.starts_with(b"-ASK ") {
            let (slot, address) = line.split_at(memchr::memrchr(b' ', line).unwrap_or(0));
            rewritten.extend([slot, &replace_hosts(address, hosts)].concat());
        } else if is_topology && line.starts_with(b":") {
            rewritten.extend(replace_hosts(line, hosts));
        } else {
            rewritten.extend(line);
        }
    }
    [&rewritten, rest].concat()
}

/// Rewrites the members' addresses in a response to `hello`. The responding member's own address is
/// replaced by that of the proxy's listener, whatever name it uses.
pub(super) fn mongodb(message: &[u8], to: &Redirect) -> Option<Vec<u8>> {
    let (head, document) = match little_endian(message.get(12..16)?) {
        OP_MSG => message.split_at_checked(21)?,
        OP_REPLY => message.split_at_checked(36)?,
        _ => return None,
    };
    let document = RawDocument::from_bytes(document).ok()?;
    document.get_str("setName").ok()?;
    let me = document.get_str("me").ok()?;

    let mut rewritten = RawDocumentBuf::new();
    for field in document {
        let (name, value) = field.ok()?;
        if !MEMBERS.contains(&name.as_str()) {
            rewritten.append(name, value);
        } else if let RawBsonRef::Array(members) = value {
            let mut list = RawArrayBuf::new();
            for member in members {
                list.push(redirect_member(member.ok()?, me, to));
            }
            rewritten.append(name, list);
        } else {
            rewritten.append(name, redirect_member(value, me, to));
        }
    }
    Some(sized(&[&head[4..], rewritten.as_bytes()].concat()))
}

/// The address to which a client must connect for this member. `me` is the responding member.
fn redirect_member(member: RawBsonRef<'_>, me: &str, to: &Redirect) -> RawBson {
    match member {
        RawBsonRef::String(address) if address == me => RawBson::String(to.listener.to_string()),
        RawBsonRef::String(address) => {
            let replaced = replace_hosts(address.as_bytes(), to.hosts);
            RawBson::String(String::from_utf8_lossy(&replaced).into_owned())
        }
        other => other.into(),
    }
}
