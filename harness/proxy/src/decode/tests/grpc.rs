use loona_hpack::Encoder;

use super::{LOCK, check, client, offsets, server};

const PREFACE: &str = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [
        &(payload.len() as u32).to_be_bytes()[1..],
        &[kind, flags],
        &stream.to_be_bytes(),
        payload,
    ]
    .concat()
}

/// The header block is split between a HEADERS and a CONTINUATION frame.
fn call(hpack: &mut Encoder, stream: u32, path: &str) -> Vec<u8> {
    let headers = [
        (":path", path),
        ("content-type", "application/grpc"),
        ("token", "pw"),
    ];
    let block = hpack.encode(headers.map(|(name, value)| (name.as_bytes(), value.as_bytes())));
    [
        frame(1, 0, stream, &block[..1]),
        frame(9, 4, stream, &block[1..]),
    ]
    .concat()
}

fn trailers(stream: u32, status: &str, message: &str) -> Vec<u8> {
    let headers = [("grpc-status", status), ("grpc-message", message)];
    let block =
        Encoder::new().encode(headers.map(|(name, value)| (name.as_bytes(), value.as_bytes())));
    frame(1, 5, stream, &block)
}

fn message(bytes: &[u8]) -> Vec<u8> {
    [&[0][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn data(stream: u32, bytes: &[u8]) -> Vec<u8> {
    frame(0, 0, stream, &message(bytes))
}

fn field(bytes: &[u8]) -> Vec<u8> {
    [&[0x0a, bytes.len() as u8], bytes].concat()
}

#[test]
fn unary_calls_are_matched_by_stream() {
    let hpack = &mut Encoder::new();
    let before = [PREFACE.into(), call(hpack, 1, "/etcdserverpb.KV/Txn")].concat();
    let txn = client(
        [
            before.clone(),
            data(
                1,
                &field(&[&[0x1a, LOCK.len() as u8], LOCK.as_bytes()].concat()),
            ),
        ]
        .concat(),
    );
    let padded = frame(
        0,
        8,
        3,
        &[&[2][..], &message(b"\x08\x07"), &[0, 0]].concat(),
    );
    check(
        &[
            txn.clone(),
            client([call(hpack, 3, "/etcdserverpb.Lease/LeaseRevoke"), padded].concat()),
            server(
                [
                    trailers(3, "5", "lease not found"),
                    data(1, b"\x10\x01"),
                    trailers(1, "0", ""),
                ]
                .concat(),
            ),
            client(
                [
                    call(hpack, 5, "/etcdserverpb.Auth/Authenticate"),
                    data(5, &field(b"pw")),
                ]
                .concat(),
            ),
            server(data(5, &field(b"pw"))),
        ],
        &[
            "1 [KV/Txn] KV/Txn if version(LOCK)=0",
            "2 [Lease/LeaseRevoke] Lease/LeaseRevoke lease=7",
            "2 -> NOT_FOUND lease not found",
            "1 -> succeeded",
            "3 handshake [Auth/Authenticate] Auth/Authenticate ***",
            "3 -> OK ***",
        ],
    );
    assert_eq!(offsets(&[txn]), [before.len()]);
}

#[test]
fn each_message_of_a_stream_is_a_request() {
    let both = [message(b"\x08\x01"), message(b"")].concat();
    check(
        &[
            client(PREFACE),
            client(call(&mut Encoder::new(), 1, "/a.Lease/KeepAlive")),
            client(
                [
                    frame(0, 0, 1, &both[..3]),
                    frame(6, 0, 0, &[0; 8]),
                    frame(0, 0, 1, &both[3..]),
                ]
                .concat(),
            ),
            server(
                [
                    data(1, b"\x18\x02"),
                    data(1, b""),
                    data(1, &field(b"event")),
                    frame(3, 0, 1, &[0; 4]),
                ]
                .concat(),
            ),
        ],
        &[
            "1 keepalive [Lease/KeepAlive] Lease/KeepAlive #1=1",
            "2 keepalive [Lease/KeepAlive] Lease/KeepAlive",
            "1 -> OK #3=2",
            "2 -> OK",
            "* -> Lease/KeepAlive event",
            "* -> Lease/KeepAlive RST_STREAM",
        ],
    );
}

#[test]
fn a_message_larger_than_what_is_kept_is_skipped() {
    let large = [field(LOCK.as_bytes()), vec![0; 40_000]].concat();
    check(
        &[
            client(PREFACE),
            client(
                [
                    call(&mut Encoder::new(), 1, "/KV/Put"),
                    data(1, &large),
                    data(1, b""),
                ]
                .concat(),
            ),
        ],
        &["1 [KV/Put] KV/Put LOCK", "2 [KV/Put] KV/Put"],
    );
}

#[test]
fn the_server_may_send_its_settings_first() {
    let request = [PREFACE.into(), call(&mut Encoder::new(), 1, "/KV/Put")].concat();
    let turns = [
        server(frame(4, 0, 0, &[])),
        client([request.clone(), data(1, b"")].concat()),
    ];
    assert_eq!(offsets(&turns), [request.len()]);
}

#[test]
fn the_data_of_a_refused_request_is_credited_to_the_connection() {
    let call = call(&mut Encoder::new(), 1, "/KV/Put");
    let request = [PREFACE.into(), call, data(1, &[0; 995])].concat();
    let reply = super::super::new().requests(&request).remove(0).error_reply;
    let to_client = reply.unwrap().substitute(false).to_client;
    assert!(to_client.starts_with(&frame(8, 0, 0, &1000_u32.to_be_bytes())));
}
