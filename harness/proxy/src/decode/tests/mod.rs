//! Helpers for the decoder tests. They compare a decoded conversation with its expected transcript,
//! and decode it again in random pieces and with random damage.

#![allow(clippy::unwrap_used)]

mod grpc;
mod http;
mod mongodb;
mod mysql;
mod nats;
mod postgres;
mod redis_error;
mod resp;
mod zookeeper;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::message::{Purpose, UNDECODED};
use super::text;

const LOCK: &str = "fp2a7b6020-0155";

/// What one side sends before the other side continues.
#[derive(Clone)]
struct Turn {
    from_client: bool,
    /// It is never split, because the protocol is recognised from one read.
    is_whole: bool,
    bytes: Vec<u8>,
}

fn client(bytes: impl AsRef<[u8]>) -> Turn {
    Turn {
        from_client: true,
        is_whole: false,
        bytes: bytes.as_ref().to_vec(),
    }
}

fn server(bytes: impl AsRef<[u8]>) -> Turn {
    Turn {
        from_client: false,
        is_whole: false,
        bytes: bytes.as_ref().to_vec(),
    }
}

fn whole(turn: Turn) -> Turn {
    Turn {
        is_whole: true,
        ..turn
    }
}

/// What a client gets of `response`, if the host `db` and the port 7000 are replaced. That must not
/// depend on the size of the reads.
fn redirected(request: &[u8], response: &[u8]) -> Vec<u8> {
    let whole = redirected_in_reads(request, response, response.len() + 1);
    for size in [1, 7] {
        let got = redirected_in_reads(request, response, size);
        assert_eq!(got, whole, "reads of {size} bytes");
    }
    whole
}

fn redirected_in_reads(request: &[u8], response: &[u8], size: usize) -> Vec<u8> {
    let mut decoder = super::new();
    decoder.requests(request);
    let to = super::Redirect {
        listener: "127.1.1.1:1".parse().unwrap(),
        hosts: &[
            ("db".into(), "127.2.2.2".into()),
            ("7000".into(), "80".into()),
        ],
    };
    let mut got = Vec::new();
    for read in response.chunks(size) {
        decoder.responses(read);
        got.extend(decoder.for_client(read, &to));
    }
    [got, decoder.rest_for_client()].concat()
}

/// One line for each request and response. `read_size` chooses the length of each read.
fn transcript(turns: &[Turn], mut read_size: impl FnMut() -> usize) -> Vec<String> {
    let mut decoder = super::new();
    let (mut lines, mut last_id) = (Vec::<String>::new(), 0);
    let mut partial: Option<(usize, String)> = None;
    let fits =
        |text: &str, width| text.chars().count() <= width && !text.contains(char::is_control);
    for turn in turns {
        let mut rest = &turn.bytes[..];
        while !rest.is_empty() {
            let read = rest
                .split_off(
                    ..if turn.is_whole {
                        rest.len()
                    } else {
                        read_size().min(rest.len())
                    },
                )
                .unwrap();
            if turn.from_client {
                let requests = decoder.requests(read);
                if let Some(text) = decoder.completed() {
                    assert!(fits(&text, text::REQUEST_WIDTH), "{text}");
                    let (line, head) = partial.take().unwrap();
                    lines[line] = format!("{head} {text}");
                }
                for request in requests {
                    assert!(
                        request.id > last_id && request.offset < read.len(),
                        "{request:?}"
                    );
                    assert!(fits(&request.text, text::REQUEST_WIDTH), "{request:?}");
                    last_id = request.id;
                    let purpose = match request.purpose {
                        Purpose::Operation => "",
                        Purpose::Keepalive => " keepalive",
                        Purpose::Handshake => " handshake",
                    };
                    let head = format!("{last_id}{purpose} [{}]", request.command);
                    lines.push(format!("{head} {}", request.text));
                    partial = request.is_partial.then_some((lines.len() - 1, head));
                }
            } else {
                for response in decoder.responses(read) {
                    assert!(fits(&response.text, text::RESPONSE_WIDTH), "{response:?}");
                    let id = response.request.map_or("*".into(), |id| id.to_string());
                    lines.push(format!("{id} -> {}", response.text));
                }
            }
        }
    }
    lines
}

/// Checks the transcript, that it does not depend on the reads, and that damage causes no panic.
#[track_caller]
fn check(turns: &[Turn], expected: &[&str]) {
    let lines = transcript(turns, || usize::MAX);
    let lines: Vec<_> = lines
        .iter()
        .map(|line| line.replace(LOCK, "LOCK"))
        .collect();
    assert_eq!(lines, expected);
    let whole = transcript(turns, || usize::MAX);
    let mut random = ChaCha8Rng::seed_from_u64(42);
    // The text of a burst is the size of its first read.
    if !whole
        .iter()
        .any(|line| line.contains(&format!("[{UNDECODED}]")))
    {
        for longest in [1, 2, 3, 7, 20, 50, 200] {
            assert_eq!(
                transcript(turns, || random.random_range(1..=longest)),
                whole
            );
        }
    }
    let size: usize = turns.iter().map(|turn| turn.bytes.len()).sum();
    for _ in 0..(200_000 / size).clamp(3, 300) {
        let mut damaged = turns.to_vec();
        for _ in 0..random.random_range(1..4) {
            let bytes = &mut damaged[random.random_range(0..turns.len())].bytes;
            let at = random.random_range(0..=bytes.len());
            let end = bytes.len().min(at + random.random_range(0..3));
            let noise: Vec<u8> = match random.random_range(0..4) {
                0 => Vec::new(),
                1 => vec![[0, 0x7f, 0xff][random.random_range(0..3)]; end - at],
                2 => (at..end).map(|_| random.random()).collect(),
                _ => (0..random.random_range(0..40))
                    .map(|_| random.random())
                    .collect(),
            };
            bytes.splice(at..end, noise);
        }
        transcript(&damaged, || random.random_range(1..500));
    }
}

/// The offsets of the requests in the last turn.
fn offsets(turns: &[Turn]) -> Vec<usize> {
    let mut decoder = super::new();
    let mut requests = Vec::new();
    for turn in turns {
        if turn.from_client {
            requests = decoder.requests(&turn.bytes);
        } else {
            decoder.responses(&turn.bytes);
        }
    }
    requests.iter().map(|request| request.offset).collect()
}

#[test]
fn unknown_protocols_are_bursts() {
    for first in [&b"\x16\x03\x01\x02\x00"[..], b"get k", b"\0\x01\0\x01x"] {
        check(
            &[client(first), server("ok")],
            &["1 [bytes] 5 bytes", "1 -> 2 bytes"],
        );
    }
    check(
        &[server("220 hello\r\n"), client("PING\r\n")],
        &["1 [bytes] 6 bytes"],
    );
}

#[test]
fn a_stream_that_stops_making_sense_continues_as_bursts() {
    let turns = [
        client("PING\r\n\x01\x02\r\n"),
        server("?"),
        client("PING\r\n"),
    ];
    let expected = [
        "1 keepalive [PING] PING",
        "2 [bytes] 4 bytes",
        "2 -> 1 bytes",
        "3 [bytes] 6 bytes",
    ];
    check(&turns, &expected);
    assert_eq!(offsets(&turns[..1]), [0, 6]);
}

#[test]
fn shortening_keeps_the_lock_name() {
    for before in 0..150 {
        for after in [0, 1, 100] {
            let short = text::shorten(
                &format!("{}{LOCK}{}", "é".repeat(before), "x".repeat(after)),
                40,
            );
            assert!(
                short.contains(LOCK) && short.chars().count() <= 40,
                "{short}"
            );
        }
    }
}

#[test]
fn credentials_are_redacted_and_lock_tokens_are_not() {
    for (text, expected) in [
        ("redis://me:p@ss@host/0", "redis://me:***@host/0"),
        (
            "?a=1&X-Amz-Signature=f0&token=s3&b=2",
            "?a=1&X-Amz-Signature=***&token=***&b=2",
        ),
        (
            r#"{"password" : "a\"b","n":1}"#,
            r#"{"password" : "***","n":1}"#,
        ),
        (
            r#"{"secrets":{"a":["}"]},"n":1}"#,
            r#"{"secrets":***,"n":1}"#,
        ),
        (r#""{\"api_key\":\"k\"}""#, r#""{\"api_key\":\"***\"}""#),
        (r#"{"access_token":"cut off"#, r#"{"access_token":"***"#),
        ("Authorization: Bearer abc", "Authorization: ***"),
    ] {
        assert_eq!(text::redacted(text.as_bytes()), expected);
    }
    for text in [
        r#"{"token":17,"owner_token":"a1f3"}"#,
        "token:orders",
        "?token=17",
    ] {
        assert_eq!(text::redacted(text.as_bytes()), text);
    }
}

#[test]
fn a_random_id_keeps_both_ends() {
    let id = b"01934f6e-7c1a-7b52-9d3e-5a8c0f21b7e4";
    assert_eq!(text::argument(id), "01934f…b7e4");
}
