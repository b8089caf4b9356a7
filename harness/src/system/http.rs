//! Sends one HTTP request to a server. The caller sets the timeout.

use std::net::SocketAddr;

use raftlock_client::Security;
use reqwest::RequestBuilder;
use serde_json::Value;

use super::api::cause;
use crate::certificates::authority;

/// Checks that a GET of the URL returns a 2xx status. The body is ignored.
pub(crate) async fn get(url: &str, token: Option<&str>) -> Result<(), String> {
    let token = token.map(Into::into);
    let mut security = Security { token, ca: None };
    if !url.starts_with("https:") {
        return send(security.http(None).map_err(cause)?.get(url))
            .await
            .map(drop);
    }
    let ca = tempfile::NamedTempFile::new().map_err(cause)?;
    std::fs::write(&ca, authority().ca_pem()).map_err(cause)?;
    security.ca = Some(ca.path().into());
    send(security.http(None).map_err(cause)?.get(url))
        .await
        .map(drop)
}

/// Sends one request on a new connection, and parses the JSON body of a 2xx response.
pub(crate) async fn json(
    addr: SocketAddr,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, String> {
    let url = format!("http://{addr}{path}");
    let client = Security::default().http(None).map_err(cause)?;
    let request = match body {
        None => client.get(url),
        Some(body) => client.post(url).json(body),
    };
    let body = send(request).await?;
    if body.trim().is_empty() {
        return Ok(Value::Null);
    }
    serde_json::from_str(&body).map_err(|e| format!("{e} in {:?}", body.trim()))
}

/// Sends the request, and returns the body if the status is 2xx.
async fn send(request: RequestBuilder) -> Result<String, String> {
    let answer = request.send().await.map_err(cause)?;
    let status = answer.status();
    let body = answer.text().await.map_err(cause)?;
    match status.is_success() {
        true => Ok(body),
        false => Err(format!("HTTP {status}: {}", body.trim())),
    }
}
