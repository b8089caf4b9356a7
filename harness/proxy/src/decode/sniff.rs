//! Picks the protocol of a connection from the client's first bytes.

use super::input::KEPT;
use super::protocol::Protocol;
use super::{grpc, http, mongodb, mysql, nats, postgres, resp, zookeeper};

pub(super) enum Sniffed {
    Undecided,
    Unknown,
    Known(Box<dyn Protocol>),
}

/// The words that can start a connection in HTTP or as an inline Redis command. Lower-case `get`
/// and `set` are absent because memcached uses them.
const FIRST_WORDS: &str = "GET HEAD POST PUT PATCH DELETE OPTIONS LOCK UNLOCK PRI \
    AUTH HELLO CLIENT SELECT PING INFO SET SETNX DEL EXISTS INCR EVAL EVALSHA SCRIPT MULTI WATCH \
    SUBSCRIBE PSUBSCRIBE EXPIRE PEXPIRE hello client select ping multi";

pub(super) fn sniff(bytes: &[u8]) -> Sniffed {
    match bytes {
        [] | [b'*'] => Sniffed::Undecided,
        // A MongoDB header: the length, an id, no response to anything, and OP_MSG or OP_QUERY.
        [_, _, _, 0, _, _, _, _, 0, 0, 0, 0, 0xdd | 0xd4, 7, 0, 0, ..] => {
            known::<mongodb::MongoDb>()
        }
        [b'*', b'1'..=b'9', ..] => known::<resp::Resp>(),
        [0, ..] => sniff_binary(bytes),
        _ => sniff_text(bytes),
    }
}

/// Detects the protocol from the server's first bytes. A MySQL or NATS server always speaks first,
/// and an HTTP/2 server may do so.
pub(super) fn sniff_server(bytes: &[u8]) -> Option<Box<dyn Protocol>> {
    match bytes {
        [0, 0, _, 4, 0, 0, 0, 0, 0, ..] => Some(Box::<grpc::Grpc>::default()),
        [_, 0 | 1, 0, 0, 10, b'1'..=b'9', ..] => Some(Box::<mysql::MySql>::default()),
        _ if bytes.starts_with(b"INFO {") => Some(Box::<nats::Nats>::default()),
        _ => None,
    }
}

/// Detects PostgreSQL and ZooKeeper, which both start with a length and a protocol version.
fn sniff_binary(bytes: &[u8]) -> Sniffed {
    match bytes {
        [0, 0, _, _, 0, 3, 0, _, ..] | [0, 0, 0, _, 0x04, 0xd2, 0x16, 0x2e..=0x30, ..] => {
            known::<postgres::Postgres>()
        }
        // The session password has up to 16 bytes, and the read-only flag is optional.
        [0, 0, 0, 28..=45, 0, 0, 0, 0, ..] => known::<zookeeper::ZooKeeper>(),
        [0] | [0, 0, ..] if bytes.len() < 8 => Sniffed::Undecided,
        _ => Sniffed::Unknown,
    }
}

fn known<P: Protocol + Default + 'static>() -> Sniffed {
    Sniffed::Known(Box::<P>::default())
}

fn sniff_text(bytes: &[u8]) -> Sniffed {
    let word = bytes.split(u8::is_ascii_whitespace).next().unwrap_or(bytes);
    let is_possible = |known: &str| {
        known.as_bytes() == word || (word == bytes && known.as_bytes().starts_with(word))
    };
    if !FIRST_WORDS.split(' ').any(is_possible) {
        return Sniffed::Unknown;
    }
    let Some(end) = memchr::memchr(b'\n', &bytes[..bytes.len().min(KEPT)]) else {
        return if bytes.len() < KEPT {
            Sniffed::Undecided
        } else {
            Sniffed::Unknown
        };
    };
    match bytes[..end].trim_ascii_end().rsplit(|b| *b == b' ').next() {
        Some(b"HTTP/1.1" | b"HTTP/1.0") => known::<http::Http>(),
        Some(b"HTTP/2.0") => known::<grpc::Grpc>(),
        _ => known::<resp::Resp>(),
    }
}
