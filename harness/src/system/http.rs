//! Sends one HTTP request to a server. The caller sets the timeout.

use std::net::SocketAddr;

use raftlock_client::Security;
use reqwest::RequestBuilder;
use serde_json::Value;

use super::api::cause;
use crate::certificates::authority;

/// Succeeds if a URL is answered with a 2xx, whatever the body is.
pub(crate) async fn get(url: &str, token: Option<&str>) -> Result<(), String> {
    request("GET", url, "", token).await.map(drop)
}

/// Returns the body of a 2xx. An `https` server must have a certificate from the run's authority.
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
