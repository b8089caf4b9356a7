use ::bson::spec::BinarySubtype;
use ::bson::{Binary, DateTime, Timestamp, rawdoc};

use super::super::bson::{fields, has_field, join, sized};
use super::super::error_reply::ErrorReply;
use super::*;

/// A document whose fields are all strings.
fn document(fields: &[(&str, &str)]) -> Vec<u8> {
    let field = |(name, value): &(&str, &str)| {
        let length = (value.len() as u32 + 1).to_le_bytes();
        [
            b"\x02",
            name.as_bytes(),
            b"\0",
            &length,
            value.as_bytes(),
            b"\0",
        ]
        .concat()
    };
    sized(
        &fields
            .iter()
            .flat_map(field)
            .chain([0])
            .collect::<Vec<u8>>(),
    )
}

fn summary(document: &[u8]) -> String {
    join(&fields(document))
}

fn message(id: u32, response_to: u32, body: &[(&str, &str)], more: &[u8]) -> Vec<u8> {
    let header = [id, response_to, 2013, 0].map(u32::to_le_bytes).concat();
    sized(&[&header[..], &[0], &document(body), more].concat())
}

#[test]
fn commands_show_their_documents_and_hide_credentials() {
    let update = document(&[("_id", LOCK), ("password", "hunter2")]);
    let sequence = [vec![1], sized(&[b"updates\0", &update[..]].concat())].concat();
    let refusal = ErrorReply::MongoDb {
        request: 9,
        label: None,
    }
    .substitute(false)
    .to_client;
    let turns = [
        whole(client(message(
            7,
            0,
            &[("saslStart", "1"), ("payload", "hunter2")],
            &[],
        ))),
        server(message(1, 7, &[("payload", "salt"), ("ok", "1")], &[])),
        client(message(
            8,
            0,
            &[("update", "locks"), ("$db", "app")],
            &sequence,
        )),
        client(message(9, 0, &[("find", "locks")], &[])),
        server([refusal, message(2, 8, &[("n", "1"), ("ok", "1")], &[])].concat()),
    ];
    let expected = [
        "1 handshake [saslStart] saslStart",
        "1 -> OK",
        "2 [update] update locks updates=[_id=LOCK password=***]",
        "3 [find] find locks",
        "3 -> ok=0 code=91 codeName=ShutdownInProgress errmsg=shutdown in progress",
        "2 -> n=1",
    ];
    check(&turns, &expected);
}

#[test]
fn only_the_members_of_a_replica_set_lead_to_the_proxy() {
    let hello = |me: &str, other: &str| {
        let fields = document(&[("setName", "db"), ("me", me), ("primary", other)]);
        let hosts = document(&[("0", me), ("1", other), ("2", "unknown:3")]);
        let body = sized(&[b"\x04hosts\0", &hosts[..], &fields[4..]].concat());
        let header = [1, 7, 2013, 0].map(u32::to_le_bytes).concat();
        sized(&[&header[..], &[0], &body].concat())
    };
    let request = message(7, 0, &[("hello", "1")], &[]);
    let data = message(2, 8, &[("me", "db:2")], &[]);
    let sent = [hello("a-name-of-its-own:1", "db:2"), data.clone()].concat();
    let wanted = [hello("127.1.1.1:1", "127.2.2.2:2"), data].concat();
    assert_eq!(redirected(&request, &sent), wanted);
    for end in 0..hello("a-name-of-its-own:1", "db:2").len() {
        assert_eq!(redirected(&request, &sent[..end]), sent[..end]);
    }
}

#[test]
fn an_error_tells_the_driver_what_it_may_retry() {
    let (number, transaction) = (("txnNumber", "1"), ("autocommit", "false"));
    for (fields, wanted) in [
        (&[("update", "locks")][..], None),
        (&[("update", "locks"), number], Some("RetryableWriteError")),
        (
            &[("find", "locks"), number, transaction],
            Some("TransientTransactionError"),
        ),
        (
            &[("commitTransaction", "1"), number, transaction],
            Some("RetryableWriteError"),
        ),
    ] {
        let mut decoder = super::super::new();
        let reply = decoder
            .requests(&message(7, 0, fields, &[]))
            .remove(0)
            .error_reply;
        let responses = decoder.responses(&reply.unwrap().substitute(false).to_client);
        let label = responses[0].text.split(['[', ']']).nth(1);
        assert_eq!(label, wanted, "{fields:?}");
    }
}

#[test]
fn no_type_of_value_hides_the_fields_after_it() {
    let decimal = ((6176_u128 - 2) << 113 | 1 << 127 | 1250).to_le_bytes();
    let nested = (0..12).fold(sized(&[0]), |inner, _| {
        sized(&[b"\x03a\0", &inner[..], &[0]].concat())
    });
    let pointer = [&b"\x02\0\0\0c\0"[..], &[0; 12]].concat();
    for (kind, value, shown) in [
        (19, &decimal[..], "-1250E-2"),
        (11, b"^a.*\0i\0", "/^a.*/i"),
        (13, b"\x02\0\0\0f\0", "f"),
        (12, &pointer, "c 000000000000000000000000"),
        (2, b"\x03\0\0\0a\xff\0", r"a\xff"),
        (6, b"", "null"),
        (0x7f, b"", "MaxKey"),
        (0xff, b"", "MinKey"),
        (3, &nested, "{a={a={a={a={a={a={a={a=…}}}}}}}}"),
    ] {
        let rest = document(&[("_id", LOCK)]);
        let body = sized(&[&[kind, b'v', 0], value, &rest[4..]].concat());
        assert_eq!(summary(&body), format!("v={shown} _id={LOCK}"));
    }
}

fn document_of_many_types() -> Vec<u8> {
    let uuid = Binary {
        subtype: BinarySubtype::Uuid,
        bytes: vec![0xab; 16],
    };
    let document = rawdoc! {
        "at": DateTime::from_millis(86_400_000 + 3_723_004),
        "ts": Timestamp { time: 1, increment: 2 },
        "id": uuid,
        "set": { "list": [1.5, true], "owner": "somebody" },
        "n": 258,
    };
    document.into_bytes()
}

#[test]
fn a_truncated_document_shows_its_start() {
    let document = document_of_many_types();
    let start = format!("at=01:02:03.004 ts=4294967298 id={}", "ab".repeat(16));

    for (missing, end) in [
        (0, "owner=somebody} n=258"),
        // A number that lacks a byte would have a wrong value.
        (2, "owner=somebody}"),
        (14, "owner=some}"),
    ] {
        let kept = &document[..document.len() - missing];
        assert_eq!(
            summary(kept),
            format!("{start} set={{list=[1.5, true] {end}")
        );
        assert!(has_field(kept, "ts") && !has_field(kept, "owner"));
    }
}

#[test]
fn damage_keeps_the_fields_before_it() {
    let document = document_of_many_types();
    let end_of_first_field = 16;

    for at in end_of_first_field..document.len() {
        assert!(summary(&document[..at]).starts_with("at=01:02:03.004"));
        for byte in [0, 3, 5, 11, 15, 0x7f, 0xff] {
            let mut damaged = document.clone();
            damaged[at] = byte;
            assert!(summary(&damaged).starts_with("at=01:02:03.004"));
        }
    }
}
