//! Validates a request's URI. Each `%` must be followed by two hexadecimal digits. If the endpoint
//! does not accept a query parameter, the request is rejected, because a misspelt parameter would
//! otherwise be ignored.

use axum::http::Uri;
use percent_encoding::percent_decode_str;

use super::ApiError;

/// Rejects malformed escapes, and query parameters that the handler would ignore.
pub(super) fn check(uri: &Uri) -> Result<(), ApiError> {
    if uri.path().contains('%') {
        decoded("path", uri.path())?;
    }
    let known: &[&str] = match uri.path() {
        "/v1/locks" | "/v1/events" => &["prefix"],
        _ => &[],
    };
    let mut seen = Vec::new();
    let pairs = uri.query().unwrap_or_default().split('&');
    for pair in pairs.filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let key = decoded("query", key)?;
        decoded("query", value)?;
        if !known.contains(&key.as_str()) {
            let there_is = match known {
                [] => "this path takes none".to_owned(),
                names => format!("use one of {}", names.join(", ")),
            };
            let message = format!("unknown query parameter {key:?}: {there_is}");
            return Err(ApiError::bad_request(message));
        }
        if seen.contains(&key) {
            let message = format!("query parameter {key:?} appears twice");
            return Err(ApiError::bad_request(message));
        }
        seen.push(key);
    }
    Ok(())
}

/// Percent-decodes a part of the URI.
fn decoded(what: &str, text: &str) -> Result<String, ApiError> {
    // The decoder would pass a malformed escape through.
    for (at, _) in text.match_indices('%') {
        let after = &text.as_bytes()[at + 1..text.len().min(at + 3)];
        if after.len() < 2 || !after.iter().all(u8::is_ascii_hexdigit) {
            return Err(no_escape(what, after));
        }
    }
    String::from_utf8(percent_decode_str(text).collect()).map_err(|_| {
        ApiError::bad_request(format!(
            "{what}: it is not valid UTF-8 after percent-decoding"
        ))
    })
}

fn no_escape(what: &str, after: &[u8]) -> ApiError {
    let after = String::from_utf8_lossy(after);
    ApiError::bad_request(format!(
        "{what}: %{after} is not a valid escape; write % itself as %25"
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;

    #[test]
    fn addresses_are_taken_at_their_word() {
        let check = |text: &str| check(&text.parse().unwrap());
        for fine in [
            "/v1/locks/a%20b%2F",
            "/v1/locks?prefix=a%2Fb",
            "/v1/events?",
            "/v1/events?prefix=",
            "/v1/locks/%25zz",
        ] {
            check(fine).unwrap();
        }
        for (bad, why) in [
            ("/v1/locks/a%zz:acquire", "path: %zz is not a valid escape"),
            ("/v1/locks/a%2", "path: %2 is not a valid escape"),
            ("/v1/locks/a%ff", "path: it is not valid UTF-8"),
            ("/v1/locks?prefix=%g0", "query: %g0 is not a valid escape"),
            (
                "/v1/locks?prefx=a",
                "unknown query parameter \"prefx\": use one of prefix",
            ),
            ("/v1/locks?prefix=a&prefix=b", "appears twice"),
            ("/v1/sessions?ttl_ms=5", "\"ttl_ms\": this path takes none"),
        ] {
            let said = check(bad).unwrap_err().message;
            assert!(said.contains(why), "{bad}: {said}");
        }
    }
}
