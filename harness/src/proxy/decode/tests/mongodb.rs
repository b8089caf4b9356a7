use super::super::error_reply::ErrorReply;
use super::*;

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32 + 4).to_le_bytes(), bytes].concat()
}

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

fn message(id: u32, response_to: u32, body: &[(&str, &str)], more: &[u8]) -> Vec<u8> {
    let header = [id, response_to, 2013, 0].map(u32::to_le_bytes).concat();
    sized(&[&header[..], &[0], &document(body), more].concat())
}

#[test]
fn commands_show_their_documents_and_hide_credentials() {
    let update = document(&[("_id", LOCK), ("password", "hunter2")]);
    let sequence = [vec![1], sized(&[b"updates\0", &update[..]].concat())].concat();
    let refusal = ErrorReply::MongoDb { request: 9 }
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
        "3 -> ok=0 code=91 errmsg=shutdown in progress",
        "2 -> n=1",
    ];
    check(&turns, &expected);
}
