//! Sends one HTTP request to a server. The caller sets the timeout.

use std::net::SocketAddr;

use raftlock_client::Security;
use reqwest::RequestBuilder;
use serde_json::Value;

use crate::certificates::authority;

/// The most bytes of a response that are read.
const MAX_BODY: usize = 1 << 20;

/// The root cause of a client library's error. The outer error only says that a request failed.
pub(super) fn cause(e: impl Into<anyhow::Error>) -> String {
    e.into().root_cause().to_string()
}

/// A client for plain HTTP, which uses no proxy, follows no redirect and never retries.
///
/// # Errors
/// If the client cannot be built.
pub fn client() -> std::io::Result<reqwest::Client> {
    Security::default()
        .http(None)
        .map_err(std::io::Error::other)
}

/// Sends a request, and returns the body of a 2xx response. HTTPS trusts the run's authority.
pub(crate) async fn request(
    method: &str,
    url: &str,
    body: &str,
    token: Option<&str>,
) -> Result<String, String> {
    let token = token.map(Into::into);
    let mut security = Security { token, ca: None };
    let ca = url.starts_with("https:").then(tempfile::NamedTempFile::new);
    let ca = ca.transpose().map_err(cause)?;
    if let Some(ca) = &ca {
        std::fs::write(ca, authority().ca_pem()).map_err(cause)?;
        security.ca = Some(ca.path().into());
    }
    let client = security.http(None).map_err(cause)?;
    let mut request = client.request(method.parse().map_err(cause)?, url);
    if serde_json::from_str::<Value>(body).is_ok() {
        request = request.header("content-type", "application/json");
    }
    send(request.body(body.to_owned())).await
}

/// Sends one request on a new connection, and parses the JSON body of a 2xx response.
pub(crate) async fn json(
    addr: SocketAddr,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, String> {
    let url = format!("http://{addr}{path}");
    let client = client().map_err(cause)?;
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
    let mut answer = request.send().await.map_err(cause)?;
    let status = answer.status();
    let mut body = Vec::new();
    while body.len() < MAX_BODY
        && let Some(chunk) = answer.chunk().await.map_err(cause)?
    {
        body.extend_from_slice(&chunk);
    }
    body.truncate(MAX_BODY);
    let body = String::from_utf8_lossy(&body).into_owned();
    match status.is_success() {
        true => Ok(body),
        false => Err(format!("HTTP {status}: {}", body.trim())),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn only_the_start_of_a_long_response_is_read() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let app = axum::Router::new().fallback(async || "x".repeat(3 * MAX_BODY));
        tokio::spawn(axum::serve(listener, app).into_future());
        assert_eq!(
            request("GET", &url, "", None).await.unwrap().len(),
            MAX_BODY
        );
    }
}
