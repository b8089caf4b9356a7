//! Rewrites the responses in which Redis and MongoDB tell a client where to connect. It replaces
//! the servers' addresses with the proxy's, so that the client does not bypass the proxy.
//!
//! Other responses are never changed, because data such as a lock's owner may also contain a
//! server's host name. Each socket read is rewritten on its own, so a string or message that spans
//! two reads is missed.

use super::bson::{self, OP_MSG, OP_REPLY};
use super::input::{Fields, little_endian};
use super::message::{Hosts, Redirect};

/// The fields of a response to `hello` that name members of a replica set.
const MEMBERS: [&[u8]; 5] = [b"hosts", b"passives", b"arbiters", b"primary", b"me"];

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

/// Rewrites redirections. If `is_topology`, the bytes respond to `CLUSTER` or `SENTINEL`, and their
/// strings are rewritten too.
pub(super) fn redis(mut rest: &[u8], is_topology: bool, hosts: &Hosts) -> Vec<u8> {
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
            if is_topology && string.len() == length {
                let string = replace_hosts(string, hosts);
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

/// Rewrites the members in responses to `hello`. The member that responds becomes the listener,
/// whatever it calls itself.
pub(super) fn mongodb(mut rest: &[u8], to: &Redirect) -> Vec<u8> {
    let mut rewritten = Vec::new();
    while let Some(length @ 21..) = Fields(rest).little_endian(4)
        && let Some(message) = rest.split_off(..length)
    {
        rewritten.extend(hello(message, to).unwrap_or_else(|| message.into()));
    }
    [&rewritten, rest].concat()
}

fn hello(message: &[u8], to: &Redirect) -> Option<Vec<u8>> {
    let (head, document) = match little_endian(&message[12..16]) {
        OP_MSG => message.split_at_checked(21)?,
        OP_REPLY => message.split_at_checked(36)?,
        _ => return None,
    };
    let me = bson::string(bson::field(document, "setName").and(bson::field(document, "me"))?);
    let member = |address: &[u8]| {
        if address == me {
            to.listener.to_string().into_bytes()
        } else {
            replace_hosts(address, to.hosts)
        }
    };
    let document = bson::map_strings(document, &|name| MEMBERS.contains(&name), &member)?;
    Some(bson::sized(&[&head[4..], &document].concat()))
}
