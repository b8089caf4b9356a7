use super::*;

fn packets(first: u8, payloads: &[&[u8]]) -> Vec<u8> {
    let packet = |(sequence, payload): (u8, &&[u8])| {
        [&[payload.len() as u8, 0, 0, sequence], *payload].concat()
    };
    (first..).zip(payloads).flat_map(packet).collect()
}

const OK: &[u8] = b"\0\x01\0\x02\0\0\0";
const EOF: &[u8] = b"\xfe\0\0\x02\0";
/// The definition of a column of type LONGLONG.
const COLUMN: &[u8] = b"\x03def\0\0\0\x01a\0\x0c\x3f\0\x01\0\0\0\x08\0\0\0\0\0";

/// A session with a server that has every capability.
fn session(capabilities: u32, turns: &[Turn]) -> Vec<Turn> {
    session_with_server(capabilities, u32::MAX, turns)
}

fn session_with_server(capabilities: u32, of_server: u32, turns: &[Turn]) -> Vec<Turn> {
    let login = [&capabilities.to_le_bytes()[..], b"user\0scrambled"].concat();
    let halves = of_server.to_le_bytes();
    let head = b"\x0a8.0.36\0\x07\0\0\0scramble\0";
    let greeting = [&head[..], &halves[..2], b"\xff\x02\0", &halves[2..]].concat();
    let greeting = whole(server(packets(0, &[&greeting])));
    [
        &[
            greeting,
            client(packets(1, &[&login])),
            server(packets(2, &[OK])),
        ],
        turns,
    ]
    .concat()
}

#[test]
fn queries_show_their_rows_and_hide_credentials() {
    let query = |sql: &str| client(packets(0, &[format!("\x03{sql}").as_bytes()]));
    let turns = [
        query(&format!("SELECT GET_LOCK('{LOCK}', 0)")),
        server(packets(1, &[b"\x01", COLUMN, EOF, b"\x011", b"\xfb", EOF])),
        query(r#"ALTER USER u IDENTIFIED BY "hunter2""#),
        server(packets(1, &[b"\xff\x28\x04#42000near hunter2"])),
        client(packets(0, &[b"\x0e"])),
        server(packets(1, &[OK])),
    ];
    let expected = [
        "1 [SELECT GET_LOCK(?, ?)] SELECT GET_LOCK('LOCK', 0)",
        "1 -> (1) (NULL)",
        "2 [ALTER] ALTER ***",
        "2 -> ERROR 1064",
        "3 keepalive [PING] PING",
        "3 -> OK, 1 changed",
    ];
    check(&session(0, &turns), &expected);
}

#[test]
fn a_prepared_statement_shows_its_parameters() {
    let execute = [
        b"\x17\x07\0\0\0\0\x01\0\0\0\0\x01\xfd\0\x0f",
        LOCK.as_bytes(),
    ]
    .concat();
    let turns = [
        client(packets(0, &[b"\x16SELECT RELEASE_LOCK(?)"])),
        server(packets(
            1,
            &[b"\0\x07\0\0\0\x01\0\x01\0\0\0\0", COLUMN, COLUMN],
        )),
        client(packets(0, &[&execute])),
        server(packets(
            1,
            &[
                b"\x01",
                COLUMN,
                b"\0\0\x01\0\0\0\0\0\0\0",
                b"\xfe\0\0\x02\0\0\0",
            ],
        )),
    ];
    let expected = [
        "1 handshake [SELECT RELEASE_LOCK(?)] SELECT RELEASE_LOCK(?)",
        "1 -> OK",
        "2 [SELECT RELEASE_LOCK(?)] SELECT RELEASE_LOCK(?) [LOCK]",
        "2 -> (1)",
    ];
    check(&session(1 << 24, &turns), &expected);
}

#[test]
fn a_query_with_attributes_shows_its_sql() {
    let query = b"\x03\x02\x01\0\x01\xfe\0\x05trace\x01\0\x01n\x03abc\x07DO 1";
    let turns = [client(packets(0, &[query])), server(packets(1, &[OK]))];
    check(
        &session(1 << 27, &turns),
        &["1 [DO ?] DO 1", "1 -> OK, 1 changed"],
    );
}

#[test]
fn capability_that_the_server_lacks_is_unused() {
    let turns = [
        client(packets(0, &[b"\x03SELECT 2"])),
        server(packets(1, &[b"\x01", COLUMN, EOF, b"\x012", EOF])),
    ];
    // These are query attributes, result sets without EOF packets, and zstd compression.
    for capability in [1 << 27, 1 << 24, 1 << 26] {
        check(
            &session_with_server(capability, !capability, &turns),
            &["1 [SELECT ?] SELECT 2", "1 -> (2)"],
        );
    }
}

#[test]
fn an_execution_can_get_back_the_types_that_it_omits() {
    for (capabilities, count, name) in [(0, &b""[..], &b""[..]), (1 << 27, b"\x01", b"\0")] {
        let head = [b"\x17\x07\0\0\0\0\x01\0\0\0", count, b"\0"].concat();
        let typed = |value: &[u8]| packets(0, &[&[&head[..], b"\x01\xfd\0", name, value].concat()]);
        let untyped = packets(0, &[&[&head[..], b"\0\x01b"].concat()]);
        let turns = [
            client(packets(0, &[b"\x16DO ?"])),
            server(packets(1, &[b"\0\x07\0\0\0\0\0\x01\0\0\0\0", COLUMN])),
            client(typed(b"\x01a")),
            client(&untyped),
        ];
        let mut decoder = super::super::new();
        for turn in session(capabilities, &turns) {
            if turn.from_client {
                decoder.requests(&turn.bytes);
            } else {
                decoder.responses(&turn.bytes);
            }
        }
        let protocol = decoder.dialogue().unwrap();
        assert_eq!(protocol.self_contained(&untyped), Some(typed(b"\x01b")));
        assert_eq!(protocol.self_contained(&typed(b"\x01a")), None);
    }
}

#[test]
fn turning_autocommit_on_is_an_operation_if_it_commits() {
    let query = |sql: &str| client(packets(0, &[format!("\x03{sql}").as_bytes()]));
    let (open_ok, open_eof): (&[u8], &[u8]) = (b"\0\x01\0\x01\0\0\0", b"\xfe\0\0\x01\0");
    for (response, sql, wanted) in [
        (&[open_ok][..], "SET autocommit=1", Purpose::Operation),
        (&[open_ok], "set AUTOCOMMIT = ON", Purpose::Operation),
        (&[open_ok], "SET autocommit=0", Purpose::Handshake),
        (&[OK], "SET autocommit=1", Purpose::Handshake),
        (
            &[b"\x01", COLUMN, EOF, b"\x011", open_eof],
            "SET autocommit=1",
            Purpose::Operation,
        ),
    ] {
        let turns = [query("DO 1"), server(packets(1, response)), query(sql)];
        let (mut decoder, mut requests) = (super::super::new(), Vec::new());
        for turn in session(0, &turns) {
            if turn.from_client {
                requests = decoder.requests(&turn.bytes);
            } else {
                decoder.responses(&turn.bytes);
            }
        }
        assert_eq!(requests[0].purpose, wanted, "{sql}");
        assert_eq!(requests[0].error_reply, None, "{sql}");
    }
}
