//! Tests that a malformed request gets an error body that names the problem, and that an incomplete
//! request times out.

use std::path::Path;
use std::time::Duration;

use raftlock_client::{Outcome, Security, Stream};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::common::replicas::get;
use crate::common::{Server, hold, scratch};

const LIMIT: Duration = Duration::from_secs(10);

/// A node with a request timeout that only the tests of that timeout should risk.
fn impatient_server(dir: &Path) -> Server {
    Server::configured(dir, "request_timeout_ms = 600\n")
}

/// Sends these bytes, and returns the status and the body of the response.
async fn raw(server: &Server, bytes: &[u8]) -> (u16, Value) {
    let socket = TcpStream::connect(server.addr).await.unwrap();
    let (mut from, mut to) = socket.into_split();
    let answered = async {
        let mut answer = Vec::new();
        from.read_to_end(&mut answer).await.unwrap();
        String::from_utf8(answer).unwrap()
    };
    let sent = async {
        // The node may close the connection before it has read everything.
        let _ = to.write_all(bytes).await;
        std::future::pending::<()>().await;
    };
    let answer = tokio::select! {
        answer = timeout(LIMIT, answered) => answer.unwrap(),
        () = sent => unreachable!(),
    };
    parsed(&answer)
}

fn parsed(answer: &str) -> (u16, Value) {
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .unwrap_or_else(|| panic!("{answer:?}"));
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let body = serde_json::from_str(body).unwrap_or_else(|_| panic!("no JSON: {answer}"));
    (status, body)
}

fn request(method: &str, path: &str, body: &str) -> Vec<u8> {
    let length = body.len();
    format!(
        "{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    )
    .into_bytes()
}

/// The metric that counts refusals with this code, for requests without a namespace.
async fn refused(server: &Server, code: &str) -> u64 {
    let metrics = get(format!("{}/metrics", server.url())).send();
    let metrics = metrics.await.unwrap().text().await.unwrap();
    let line = format!("raftlock_refusals_total{{namespace=\"\",code=\"{code}\"}} ");
    let count = metrics.lines().find_map(|all| all.strip_prefix(&line));
    count.map_or(0, |count| count.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_says_more_than_it_may_or_something_else_is_refused() {
    let dir = scratch();
    let server = Server::configured(dir.path(), "");
    let (stream, _events) = Stream::connect(&server.url()).await.unwrap();
    let (session, grant) = hold(&stream, "a", 30_000).await;
    let keepalive = format!("/v1/sessions/{session}:keepalive");
    let close = format!("/v1/sessions/{session}");
    let owner = json!({ "session": session, "owner": "x\u{202e}y" }).to_string();
    let refused: [(&str, &str, &str, &str); 16] = [
        ("POST", "/v1/sessions", "[]", "must be a JSON object"),
        ("POST", "/v1/sessions", " [1]", "must be a JSON object"),
        ("POST", "/v1/sessions", "null", "must be a JSON object"),
        ("POST", "/v1/locks/a:check", "[1]", "must be a JSON object"),
        ("POST", &keepalive, "junk", "must be a JSON object"),
        (
            "POST",
            &keepalive,
            "{\"ttl_ms\":5}",
            "unknown field `ttl_ms`",
        ),
        ("DELETE", &close, "{\"session\":1}", "unknown field"),
        ("POST", "/v1/admin/snapshot", "{\"now\":1}", "unknown field"),
        (
            "GET",
            "/v1/locks?prefx=a",
            "",
            "unknown query parameter \"prefx\": use one of prefix",
        ),
        ("GET", "/v1/locks/a?x=1", "", "this path takes none"),
        ("GET", "/v1/locks/a%zz", "", "%zz is not a valid escape"),
        ("GET", "/v1/locks/a%20", "", "begin or end with whitespace"),
        ("GET", "/v1/locks/%E2%80%8Ba", "", "characters (U+200B"),
        ("GET", "/v1/locks/a%E2%80%AEb", "", "direction of writing"),
        (
            "POST",
            "/v1/sessions",
            "{\"client\":\"a\\u0007\"}",
            "client: must not contain control",
        ),
        (
            "POST",
            "/v1/locks/a:acquire",
            &owner,
            "owner: must not contain",
        ),
    ];
    for (method, path, body, why) in refused {
        let (status, answer) = raw(&server, &request(method, path, body)).await;
        let error = &answer["error"];
        assert_eq!(
            (status, &error["code"]),
            (400, &json!("bad_request")),
            "{path} {body}: {answer}"
        );
        assert!(
            error["message"].as_str().unwrap().contains(why),
            "{path} {body}: {error}"
        );
    }
    for fine in ["", "{}", " { } "] {
        let (status, answer) = raw(&server, &request("POST", &keepalive, fine)).await;
        assert_eq!(status, 200, "{answer}");
    }
    // The session and its lock are untouched.
    assert!(stream.check("a", grant.token).await.result().unwrap());
    let opened = stream.create_session(1000, "a\u{200b}", "a").await;
    assert!(matches!(opened, Outcome::DefiniteFail(error) if error.code == "bad_request"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_the_library_refuses_by_itself_has_a_body_too() {
    let dir = scratch();
    let server = Server::configured(dir.path(), "");
    let long = format!(
        "GET /v1/locks/{} HTTP/1.1\r\nhost: x\r\n\r\n",
        "n".repeat(70_000)
    );
    let (status, answer) = raw(&server, long.as_bytes()).await;
    assert_eq!(
        (status, &answer["error"]["code"]),
        (414, &json!("uri_too_long"))
    );
    let large = format!(
        "GET /healthz HTTP/1.1\r\nx: {}\r\n\r\n",
        "h".repeat(600_000)
    );
    let (status, answer) = raw(&server, large.as_bytes()).await;
    assert_eq!(
        (status, &answer["error"]["code"]),
        (431, &json!("headers_too_large"))
    );
    let many = format!("GET /healthz HTTP/1.1\r\n{}\r\n", "x: y\r\n".repeat(120));
    let (status, answer) = raw(&server, many.as_bytes()).await;
    assert_eq!(
        (status, &answer["error"]["code"]),
        (431, &json!("headers_too_large"))
    );
    let (status, answer) = raw(&server, b"nonsense\r\n\r\n").await;
    assert_eq!(
        (status, &answer["error"]["code"]),
        (400, &json!("bad_request"))
    );
    assert_eq!(refused(&server, "uri_too_long").await, 1);
    assert_eq!(refused(&server, "headers_too_large").await, 2);
    assert_eq!(refused(&server, "bad_request").await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_a_request_is_not_waited_for() {
    let dir = scratch();
    let server = impatient_server(dir.path());
    let whole = request("POST", "/v1/sessions", "{\"ttl_ms\":30000}");
    for part in ["GET /heal", "GET /healthz HTTP/1.1\r\nhost: x\r\n"] {
        let began = Instant::now();
        let (status, answer) = raw(&server, part.as_bytes()).await;
        assert_eq!(
            (status, &answer["error"]["code"]),
            (408, &json!("request_timeout")),
            "{part}"
        );
        assert!(
            began.elapsed() >= Duration::from_millis(550),
            "{:?}",
            began.elapsed()
        );
    }
    let (status, answer) = raw(&server, &whole[..whole.len() - 3]).await;
    assert_eq!(
        (status, &answer["error"]["code"]),
        (408, &json!("request_timeout"))
    );
    assert_eq!(answer["error"]["effect"], "none");
    assert_eq!(refused(&server, "request_timeout").await, 3);
    assert_eq!(refused(&server, "bad_request").await, 0);
    // A request that arrives byte by byte times out too.
    let mut drip = TcpStream::connect(server.addr).await.unwrap();
    let mut gone = false;
    for byte in whole.iter().take(60) {
        gone = gone || drip.write_all(&[*byte]).await.is_err();
        sleep(Duration::from_millis(50)).await;
    }
    let mut answer = Vec::new();
    let _ = timeout(LIMIT, drip.read_to_end(&mut answer)).await.unwrap();
    assert!(gone || parsed(&String::from_utf8(answer).unwrap()).0 == 408);
}

/// The timeout must not apply to an idle connection, a request that waits for a lock, or a stream.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_waits_with_a_whole_request_or_none_is_left_alone() {
    let dir = scratch();
    let server = impatient_server(dir.path());
    let (stream, _events) = Stream::connect(&server.url()).await.unwrap();
    let (_, grant) = hold(&stream, "a", 30_000).await;
    let mut idle = TcpStream::connect(server.addr).await.unwrap();
    let http = Security::default().http(Some(LIMIT)).unwrap();
    let opened = http
        .post(format!("{}/v1/sessions", server.url()))
        .send()
        .await
        .unwrap();
    let opened: Value = opened.json().await.unwrap();
    let ask = json!({ "session": opened["session"], "wait_ms": 1500 });
    let began = Instant::now();
    let url = format!("{}/v1/locks/a:acquire", server.url());
    let body = ask.to_string();
    let waited: Value = http
        .post(url)
        .body(body)
        .send()
        .await
        .unwrap()
        .json()
        .await
        .unwrap();
    assert_eq!(waited["error"]["code"], "wait_timeout");
    assert!(began.elapsed() >= Duration::from_millis(1400));
    assert!(stream.check("a", grant.token).await.result().unwrap());
    let ping = b"GET /healthz HTTP/1.1\r\nhost: x\r\n\r\n";
    for _ in 0..3 {
        idle.write_all(ping).await.unwrap();
        let mut answer = [0; 4096];
        let count = timeout(LIMIT, idle.read(&mut answer))
            .await
            .unwrap()
            .unwrap();
        assert!(answer[..count].starts_with(b"HTTP/1.1 200"));
        sleep(Duration::from_millis(900)).await;
    }
    // A partial request that follows a complete one gets its own timeout.
    let began = Instant::now();
    idle.write_all(&[&ping[..], &ping[..20]].concat())
        .await
        .unwrap();
    sleep(Duration::from_millis(200)).await;
    let _ = idle.write_all(&ping[20..]).await;
    let mut answers = String::new();
    while answers.matches("HTTP/1.1 200").count() < 2 {
        let mut answer = [0; 4096];
        let read = timeout(LIMIT, idle.read(&mut answer)).await.unwrap();
        let Ok(count @ 1..) = read else {
            // A stall of the machine may have used up that timeout too.
            assert!(began.elapsed() >= Duration::from_millis(550), "{answers}");
            break;
        };
        answers.push_str(std::str::from_utf8(&answer[..count]).unwrap());
    }
}
