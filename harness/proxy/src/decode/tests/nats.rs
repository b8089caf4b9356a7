use super::{LOCK, Turn, check, client, server, whole};

fn greeting() -> Turn {
    whole(server("INFO {\"server_id\":\"a\",\"headers\":true}\r\n"))
}

/// A message whose first line begins with `start`.
fn message(start: &str, headers: &str, payload: &str) -> String {
    if headers.is_empty() {
        return format!("{start} {}\r\n{payload}\r\n", payload.len());
    }
    let head = format!("NATS/1.0{headers}\r\n\r\n");
    let lengths = format!("{} {}", head.len(), head.len() + payload.len());
    format!("H{start} {lengths}\r\n{head}{payload}\r\n")
}

#[test]
fn response_is_matched_by_its_subject() {
    let condition = "\r\nNats-Expected-Last-Subject-Sequence: 0";
    let create = message(&format!("PUB $KV.locks.{LOCK} _INBOX.1"), condition, "me");
    let read = format!("PUB $JS.API.DIRECT.GET.KV_locks.$KV.locks.{LOCK} _INBOX.2");
    let delete = format!("PUB $KV.locks.{LOCK} _INBOX.3");

    check(
        &[
            greeting(),
            client("CONNECT {\"pass\":\"secret\"}\r\nPING\r\n"),
            server("PONG\r\n"),
            client("SUB _INBOX.* 1\r\n".to_owned() + &create + &message(&read, "", "")),
            server(message("MSG _INBOX.2 1", " 404 Message Not Found", "")),
            server(message("MSG _INBOX.1 1", "", "{\"seq\":4}") + "PING\r\n"),
            client("PONG\r\n".to_owned() + &message(&delete, "\r\nKV-Operation: DEL", "")),
            server(message(
                &format!("MSG $KV.locks.{LOCK} 2 $JS.ACK.1"),
                "",
                "you",
            )),
            client("PING\r\n"),
            server("PONG\r\n"),
        ],
        &[
            "1 handshake [CONNECT] CONNECT",
            "1 -> PONG",
            "2 [$KV PUT] PUB $KV.locks.LOCK me (Expected-Last-Subject-Sequence=0)",
            "3 [$JS.API.DIRECT.GET] PUB $JS.API.DIRECT.GET.KV_locks.$KV.locks.LOCK",
            "3 -> 404 Message Not Found",
            "2 -> seq=4",
            "4 [$KV DEL] PUB $KV.locks.LOCK (KV-Operation=DEL)",
            "* -> $KV.locks.LOCK you",
            "5 keepalive [PING] PING",
            "5 -> PONG",
        ],
    );
}

#[test]
fn secret_header_is_hidden() {
    let publish = message("PUB jobs", "\r\nAuthorization: Bearer hunter2hunter2", "");
    let lines = super::transcript(&[greeting(), client(publish)], || usize::MAX);

    assert!(lines[0].contains("Authorization") && !lines[0].contains("hunter2"));
}

#[test]
fn tls_after_the_greeting_is_not_decoded() {
    check(
        &[greeting(), client(b"\x16\x03\x01\x02\x00"), server("ok")],
        &["1 [bytes] 5 bytes", "1 -> 2 bytes"],
    );
}
