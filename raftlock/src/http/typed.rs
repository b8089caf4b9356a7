//! Post-processes every response. The framework's own rejections (a path that is not UTF-8, an
//! overlong body, a wrong method) get the API's error format. A redirect to the leader gets the URL
//! of the same path on that node.

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::error::{Leader, Uncounted};
use super::guarded::Phase;
use super::tally::Known;
use super::{ApiError, App, uri};

/// The maximum size of a request body, in bytes.
const BODY_LIMIT: usize = 64 << 10;
/// The maximum length of an error message from the framework, in bytes.
const TEXT_LIMIT: usize = 4096;

/// Handles a request. This is not a router layer, because each layer is boxed and cloned for every
/// request.
pub(super) async fn around(
    app: &App,
    router: &TowerToHyperService<Router>,
    phase: &Phase,
    mut request: Request,
) -> Response {
    let uri = request.uri().clone();
    DefaultBodyLimit::max(BODY_LIMIT).apply(&mut request);
    let mut response = match uri::check(&uri) {
        Ok(()) => typed(router.call(request).await.into_response()).await,
        Err(error) => error.into_response(),
    };
    // The body timed out, but the handler only saw that it was truncated.
    if phase.is_late() {
        response = ApiError::late().into_response();
    }
    if let Some(Uncounted(code)) = response.extensions_mut().remove() {
        app.refusals.count(None, Known::No, code);
    }
    let leader = response.extensions_mut().remove::<Leader>();
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    if let Some(Leader(base)) = leader
        && let Ok(place) = HeaderValue::from_str(&format!("{base}{path}"))
    {
        response.headers_mut().insert(header::LOCATION, place);
    }
    response
}

/// Converts a plain-text 4xx response from the framework into the API's JSON error format.
async fn typed(response: Response) -> Response {
    let status = response.status();
    let json = |value: &header::HeaderValue| value.as_bytes().starts_with(b"application/json");
    let ours = response
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(json);
    if !status.is_client_error() || ours {
        return response;
    }
    let (code, own) = match status {
        StatusCode::METHOD_NOT_ALLOWED => (
            "method_not_allowed",
            "this method is not allowed for this path",
        ),
        StatusCode::PAYLOAD_TOO_LARGE => ("too_large", "the body is longer than 64 KiB"),
        _ => ("bad_request", "the request is malformed"),
    };
    let (parts, body) = response.into_parts();
    let text = to_bytes(body, TEXT_LIMIT).await.unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let message = if text.is_empty() { own } else { &text };
    let mut typed = ApiError::new(status, code, message).into_response();
    if let Some(allow) = parts.headers.get(header::ALLOW) {
        typed.headers_mut().insert(header::ALLOW, allow.clone());
    }
    typed
}
