//! Asks a server one question by HTTP. The caller bounds the time.

use std::net::SocketAddr;

use raftlock_client::Security;
use serde_json::Value;

use super::api::cause;

/// Whether a path is answered with a 2xx; its body does not matter.
pub(crate) async fn get(addr: SocketAddr, path: &str) -> Result<(), String> {
    ask(addr, path, None).await.map(drop)
}

/// Sends one request on a connection of its own and reads the JSON answer of a 2xx.
pub(crate) async fn json(
    addr: SocketAddr,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, String> {
    let body = ask(addr, path, body).await?;
    if body.trim().is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_str(&body).map_err(|e| format!("{e} in {:?}", body.trim()))
}

/// The body of a 2xx.
async fn ask(addr: SocketAddr, path: &str, body: Option<&Value>) -> Result<String, String> {
    let client = Security::default().http(None).map_err(cause)?;
    let url = format!("http://{addr}{path}");
    let request = match body {
        None => client.get(url),
        Some(body) => client.post(url).json(body),
    };
    let answer = request.send().await.map_err(cause)?;
    let status = answer.status();
    let body = answer.text().await.map_err(cause)?;
    match status.is_success() {
        true => Ok(body),
        false => Err(format!("HTTP {status}: {}", body.trim())),
    }
}
