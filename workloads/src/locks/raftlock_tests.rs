#![allow(clippy::unwrap_used)]
use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::testing::{lock, want};

/// Starts a mock node on which session `s` never expires. It drops the response to an acquire of
/// `lost`.
async fn node() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            tokio::spawn(serve(socket));
        }
    });
    addr
}

async fn serve(mut socket: TcpStream) -> Option<()> {
    let mut head = [0; 256];
    let length = socket.peek(&mut head).await.ok()?;
    let path = str::from_utf8(&head[..length]).ok()?.split(' ').nth(1)?;
    if path == "/v1/stream" {
        return serve_stream(socket).await;
    }

    let body = response(path.rsplit([':', '/']).next()?, path)?.to_string();
    let length = body.len();
    let response =
        format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
    socket.write_all(response.as_bytes()).await.ok()?;
    socket.read_to_end(&mut Vec::new()).await.ok().map(drop)
}

async fn serve_stream(socket: TcpStream) -> Option<()> {
    let mut stream = tokio_tungstenite::accept_async(socket).await.ok()?;
    loop {
        let message = stream.next().await?.ok()?;
        let request: Value = serde_json::from_slice(&message.into_data()).ok()?;
        let lock = request["lock"].as_str().unwrap_or_default();

        let mut body = response(request["op"].as_str()?, lock)?;
        body["id"] = request["id"].clone();
        stream.send(body.to_string().into()).await.ok()?;
    }
}

fn response(op: &str, lock: &str) -> Option<Value> {
    Some(match op {
        "acquire" if lock.contains("lost") => return None,
        "acquire" => json!({"token": 7}),
        "map" => json!({"version": 0, "groups": vec![0; 4096]}),
        "sessions" | "keepalive" => json!({"session": "s", "ttl_ms": 60000, "epoch": 1}),
        "release" => json!({"remaining": 0}),
        "check" => json!({"current": !lock.contains("released")}),
        _ => return None,
    })
}

#[tokio::test]
async fn no_grant_keeps_a_session_alive_that_may_hold_an_unknown_lock() {
    let a = lock("raftlock", &[&node().await], 0);
    let held = a.acquire(&want("L0", 60_000, 0)).await.unwrap();
    a.renew(&held, Duration::ZERO).await.unwrap();
    let lost = a.acquire(&want("lost", 60_000, 0)).await;
    assert!(matches!(lost, Err(CallError::Unknown(_))), "{lost:?}");
    let renewed = a.renew(&held, Duration::ZERO).await;
    assert_eq!(renewed, Err(CallError::definite("the grant was abandoned")));
}

#[tokio::test]
async fn a_released_grant_is_not_renewed_although_its_session_is_alive() {
    let a = lock("raftlock", &[&node().await], 0);
    let held = a.acquire(&want("released", 60_000, 0)).await.unwrap();
    assert!(a.release(&held).await.unwrap());
    let renewed = a.renew(&held, Duration::ZERO).await;
    assert_eq!(renewed, Err(CallError::not_held()));
}
