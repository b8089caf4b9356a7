#![allow(clippy::unwrap_used)]
use super::*;
use crate::testing::{lock, mock, want};

/// Starts a mock node on which session `s` never expires. It drops the response to an acquire of
/// `lost`.
async fn node() -> String {
    mock::serve(|request| {
        let path = request.split(' ').nth(1)?;
        let body = match path.rsplit([':', '/']).next()? {
            "acquire" if path.contains("lost") => return None,
            "acquire" => r#"{"token":7}"#,
            "sessions" | "keepalive" => r#"{"session":"s","ttl_ms":60000,"epoch":1}"#,
            "release" => r#"{"remaining":0}"#,
            "check" if path.contains("released") => r#"{"current":false}"#,
            "check" => r#"{"current":true}"#,
            _ => return None,
        };
        let length = body.len();
        Some(format!(
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
        ))
    })
    .await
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
