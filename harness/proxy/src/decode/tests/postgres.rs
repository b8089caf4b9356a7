use super::super::error_reply::ErrorReply;
use super::super::message::Request;
use super::super::sql::Statement;
use super::{LOCK, Turn, check, client, offsets, server};

fn message(kind: char, body: impl AsRef<[u8]>) -> Vec<u8> {
    let body = body.as_ref();
    [
        &[kind as u8][..],
        &(body.len() as u32 + 4).to_be_bytes(),
        body,
    ]
    .concat()
}

fn values(values: &[&[u8]]) -> Vec<u8> {
    let each = values
        .iter()
        .flat_map(|value| [&(value.len() as u32).to_be_bytes(), *value].concat());
    [0, values.len() as u8].into_iter().chain(each).collect()
}

fn execute(statement: &str, parameters: &[&[u8]]) -> Vec<u8> {
    let bind = [
        format!("\0{statement}\0\0\0").as_bytes(),
        &values(parameters),
        b"\0\0",
    ]
    .concat();
    [message('B', bind), message('E', [0; 5])].concat()
}

fn ready(messages: &[Vec<u8>]) -> Turn {
    server([messages.concat(), message('Z', "I")].concat())
}

const SSL_REQUEST: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f";

#[track_caller]
fn check_session(turns: &[Turn], expected: &[&str]) {
    let startup = [
        client(SSL_REQUEST),
        server("N"),
        client(b"\0\0\0\x10\0\x03\0\0user\0a\0\0"),
        server(message('R', [0, 0, 0, 3])),
        client(message('p', "pw\0")),
        ready(&[message('R', [0; 4]), message('K', [7; 8])]),
    ];
    let lines = [
        "1 handshake [ENCRYPT] ENCRYPT",
        "1 -> N",
        "2 handshake [STARTUP] STARTUP",
        "3 handshake [PASSWORD] PASSWORD",
        "2 -> OK",
    ];
    check(&[&startup, turns].concat(), &[&lines, expected].concat());
}

#[test]
fn an_encrypted_connection_is_bursts() {
    check(
        &[client(SSL_REQUEST), server("S"), client("\x16\x03\x01")],
        &[
            "1 handshake [ENCRYPT] ENCRYPT",
            "1 -> S",
            "2 [bytes] 3 bytes",
        ],
    );
}

#[test]
fn a_binary_float_is_shown_by_its_declared_type() {
    let types = [&[0, 2][..], &701_i32.to_be_bytes(), &20_i32.to_be_bytes()].concat();
    let parse = message('P', [b"\0SELECT $1, $2\0", &types[..]].concat());
    let parameters = values(&[&1.5_f64.to_be_bytes(), &7_i64.to_be_bytes()]);
    let bind = message(
        'B',
        [b"\0\0\0\x01\0\x01", &parameters[..], b"\0\0"].concat(),
    );
    check_session(
        &[client([parse, bind, message('S', "")].concat())],
        &["4 [SELECT ?, ?] SELECT $1, $2 [1.5, 7]"],
    );
}

#[test]
fn the_server_can_declare_the_type_of_a_parameter() {
    let types = [&[0, 1][..], &1700_i32.to_be_bytes()].concat();
    let prepare = [message('P', "s\0SELECT $1\0\0\0"), message('D', "Ss\0")];
    let parameters = values(&[b"\0\x01\xff\xff\0\0\0\x03\x13\x88"]);
    let bind = [b"\0s\0\0\x01\0\x01", &parameters[..], b"\0\0"].concat();
    check_session(
        &[
            client([prepare.concat(), message('S', "")].concat()),
            ready(&[message('1', ""), message('t', types)]),
            client([message('B', bind), message('S', "")].concat()),
        ],
        &[
            "4 handshake [PREPARE] PREPARE",
            "4 -> OK",
            "5 [SELECT ?] SELECT $1 [0.500]",
        ],
    );
}

#[test]
fn binary_values_are_shown_by_their_type() {
    use super::super::postgres_types::describe;
    let interval = [&1_500_000_i64.to_be_bytes()[..], &[0; 8]].concat();
    for (oid, bytes, expected) in [
        (23, &b"abcd"[..], Some("1633837924")),
        (1700, b"\0\x02\0\x01\x40\0\0\0\0\x01\0\x02", Some("-10002")),
        (1700, b"\0\0\0\0\0\0\0\0", Some("0")),
        (1700, b"\0\0\x7f\xff\0\0\0\0", None),
        (
            1184,
            &1_500_000_i64.to_be_bytes(),
            Some("2000-01-01T00:00:01.500Z"),
        ),
        (1184, &(i64::MAX / 2).to_be_bytes(), None),
        (1186, &interval, Some("1.5s")),
        (20, b"short", None),
    ] {
        assert_eq!(describe(bytes, oid).as_deref(), expected, "{oid}");
    }
}

#[test]
fn a_long_statement_keeps_its_condition() {
    let condition = "WHERE name = $3 AND lock_until <= timezone('utc', CURRENT_TIMESTAMP)";
    let sql = format!("UPDATE locks SET {} {condition}", "a = now(), ".repeat(30));
    let text = Statement::new(sql.as_bytes()).text;
    assert!(
        text.starts_with("UPDATE locks SET a") && text.ends_with(condition),
        "{text}"
    );
}

#[test]
fn simple_queries_show_a_tag_or_an_error() {
    check_session(
        &[
            client(message(
                'Q',
                format!("DELETE FROM t\n WHERE k = '{LOCK}';\0"),
            )),
            ready(&[
                message('C', "DELETE 1\0"),
                message('A', "1234locks\0free\0"),
            ]),
            client(message('Q', "COMMIT\0")),
            ready(&[message('E', "SERROR\0C40001\0Mconflict\0\0")]),
            server(message('E', "SFATAL\0C57P01\0Mbye\0\0")),
        ],
        &[
            "4 [DELETE FROM t WHERE k = ?] DELETE FROM t WHERE k = 'LOCK'",
            "* -> NOTIFY locks free",
            "4 -> DELETE 1",
            "5 [COMMIT] COMMIT",
            "5 -> ERROR 40001 conflict",
            "* -> ERROR 57P01 bye",
        ],
    );
}

#[test]
fn an_extended_query_is_one_request() {
    let run = [
        execute("s", &[LOCK.as_bytes(), &(-5i64).to_be_bytes()]),
        message('S', ""),
    ]
    .concat();
    check_session(
        &[
            client(
                [
                    message('P', "s\0SELECT f($1, $2)\0\0\0"),
                    message('D', "Ss\0"),
                    message('H', ""),
                ]
                .concat(),
            ),
            server([message('1', ""), message('t', ""), message('T', "")].concat()),
            client(&run),
            ready(&[
                message('2', ""),
                message('D', values(&[&[1], b"7"])),
                message('D', values(&[b"f"])),
                message('C', "SELECT 2\0"),
            ]),
        ],
        &[
            "4 handshake [PREPARE] PREPARE",
            "4 -> OK",
            "5 [SELECT f(?, ?)] SELECT f($1, $2) [LOCK, -5]",
            "5 -> (t, 7)",
        ],
    );
    assert_eq!(
        offsets(&[client(b"\0\0\0\x09\0\x03\0\0\0"), client(run.repeat(2))]),
        [0, run.len()]
    );
}

/// The messages with which libpq sends a statement in a pipeline.
fn statement(sql: &str) -> Vec<u8> {
    [message('P', format!("\0{sql}\0\0\0")), execute("", &[])].concat()
}

fn completed(tag: &str) -> Vec<u8> {
    let complete = message('C', format!("{tag}\0"));
    [message('1', ""), message('2', ""), complete].concat()
}

/// The requests that are reported for this read, which is the first after the startup.
fn requests_in(read: &[u8]) -> Vec<Request> {
    let mut decoder = super::super::new();
    decoder.requests(b"\0\0\0\x09\0\x03\0\0\0");
    decoder.requests(read)
}

#[test]
fn statement_is_reported_before_its_flush() {
    let (first, second) = (statement("DELETE FROM a"), statement("DELETE FROM b"));
    let requests = requests_in(&[&first[..], &second].concat());
    let found = Vec::from_iter(requests.iter().map(|r| (r.offset, &*r.text)));
    assert_eq!(
        found,
        [(0, "DELETE FROM a"), (first.len(), "DELETE FROM b")]
    );
}

#[test]
fn pipeline_has_a_response_for_each_statement() {
    let (flush, sync) = (message('H', ""), message('S', ""));
    let close_portal = message('C', "P\0");
    check_session(
        &[
            client([statement("BEGIN"), statement("DELETE FROM a"), sync.clone()].concat()),
            ready(&[completed("BEGIN"), completed("DELETE 1")]),
            client([statement("COMMIT"), close_portal.clone(), sync.clone()].concat()),
            ready(&[completed("COMMIT"), message('3', "")]),
            client([statement("DELETE FROM b"), flush].concat()),
            server(completed("DELETE 2")),
            client([close_portal, sync].concat()),
            ready(&[message('3', "")]),
        ],
        &[
            "4 [BEGIN] BEGIN",
            "5 [DELETE FROM a] DELETE FROM a",
            "4 -> BEGIN",
            "5 -> DELETE 1",
            "6 [COMMIT] COMMIT",
            "6 -> COMMIT",
            "7 [DELETE FROM b] DELETE FROM b",
            "7 -> DELETE 2",
            "8 [SYNC] SYNC",
            "8 -> OK",
        ],
    );
}

#[test]
fn error_skips_the_rest_of_a_pipeline() {
    let (error, sync) = (message('E', "C40001\0Mconflict\0\0"), message('S', ""));
    let pipeline = ["DELETE FROM a", "DELETE FROM b", "DELETE FROM c"].map(statement);
    check_session(
        &[
            client([pipeline.concat(), sync.clone()].concat()),
            ready(std::slice::from_ref(&error)),
            // This statement fails only when its Sync commits it.
            client([statement("DELETE FROM d"), sync].concat()),
            ready(&[completed("DELETE 1"), error]),
        ],
        &[
            "4 [DELETE FROM a] DELETE FROM a",
            "5 [DELETE FROM b] DELETE FROM b",
            "6 [DELETE FROM c] DELETE FROM c",
            "4 -> ERROR 40001 conflict",
            "5 -> skipped after an error",
            "6 -> skipped after an error",
            "7 [DELETE FROM d] DELETE FROM d",
            "7 -> ERROR 40001 conflict",
        ],
    );
}

#[test]
fn only_a_refused_commit_takes_its_sync_along() {
    let sync = message('S', "");
    let delete = [statement("DELETE FROM a"), sync.clone()].concat();
    let request = requests_in(&delete).remove(0);
    assert_eq!(request.error_reply, Some(ErrorReply::PostgresExtended));
    assert!(delete[request.end.unwrap()..].ends_with(&sync));

    let commit = [statement("COMMIT"), sync].concat();
    let request = requests_in(&commit).remove(0);
    assert_eq!(request.error_reply, Some(ErrorReply::PostgresCommit));
    assert_eq!(request.end, Some(commit.len()));
    assert_eq!(requests_in(&statement("COMMIT"))[0].end, None);

    let pipeline = [statement("DELETE FROM a"), commit].concat();
    assert_eq!(requests_in(&pipeline)[1].error_reply, None);
}

#[test]
fn passwords_are_hidden() {
    check_session(
        &[
            client(message('Q', "ALTER ROLE a PASSWORD E'p\\'w'\0")),
            ready(&[message('E', "C42601\0Mnear pw\0\0")]),
            client(
                [
                    message('P', "\0UPDATE u SET password = $1\0\0\0"),
                    execute("", &[b"pw"]),
                    message('S', ""),
                ]
                .concat(),
            ),
        ],
        &[
            "4 [ALTER ROLE a PASSWORD ?] ALTER ROLE a PASSWORD '***'",
            "4 -> ERROR 42601",
            "5 [UPDATE u SET password = ?] UPDATE u SET password = $1 [***]",
        ],
    );
}

#[test]
fn passwords_are_hidden_across_batches() {
    let sync = message('S', "");
    let parse = message('P', "\0ALTER ROLE a PASSWORD 'pw'\0\0\0");
    let error = message('E', "C42601\0Mnear pw\0\0");
    check_session(
        &[
            client([parse, sync.clone()].concat()),
            ready(std::slice::from_ref(&error)),
            client([message('B', [0; 8]), sync.clone()].concat()),
            ready(&[message('2', "")]),
            client([message('E', [0; 5]), sync].concat()),
            ready(&[error]),
        ],
        &[
            "4 handshake [PREPARE] PREPARE",
            "4 -> ERROR 42601",
            "5 [ALTER ROLE a PASSWORD ?] ALTER ROLE a PASSWORD '***'",
            "5 -> OK",
            "6 [EXECUTE] EXECUTE",
            "6 -> ERROR 42601",
        ],
    );
}

#[test]
fn the_command_does_not_depend_on_values() {
    for value in [
        "12",
        " -12",
        "1.5e3",
        "$1",
        "'it''s'",
        "$a$ ' $a$",
        "/* 1 */ ''",
        "\"fp2a7b6020-0155\"",
        "lock_0155",
    ] {
        assert_eq!(
            Statement::new(format!("SELECT md5({value}) -- x").as_bytes()).command,
            "SELECT md5(?)"
        );
    }
}

#[test]
fn a_refused_commit_reaches_the_client_as_one_serialization_failure() {
    let startup = b"\0\0\0\x10\0\x03\0\0user\0a\0\0";
    let reply = |sql: &str| {
        let mut decoder = super::super::new();
        decoder.requests(startup);
        decoder
            .requests(&message('Q', format!("{sql}\0")))
            .remove(0)
            .error_reply
    };
    assert_eq!([reply("ROLLBACK"), reply("COMMIT; BEGIN")], [None, None]);
    let query = reply("commit work").unwrap().substitute(false).to_server;
    let identifier = query.split(|byte| *byte == b'\'').nth(1).unwrap();
    let too_long = message(
        'E',
        [b"C22023\0M", identifier, b" is too long\0\0"].concat(),
    );
    let conflict =
        "SERROR\0VERROR\0C40001\0Mcould not serialize access due to concurrent update\0\0";
    let other = message('E', "C23505\0Mduplicate key\0\0");
    assert_eq!(
        super::redirected(startup, &ready(&[too_long, other.clone()]).bytes),
        ready(&[message('E', conflict), other]).bytes
    );
}
