//! Turns a connection error into a one-line message with advice.

use std::error::Error;

/// Formats an error with its distinct causes. The outer error alone does not say why a connection
/// failed.
pub fn explain(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let why = error.to_string();
        if !text.contains(&why) {
            text.push_str(": ");
            text.push_str(&why);
        }
        cause = error.source();
    }
    if let Some(hint) = tls_hint(&text) {
        text.push_str("; ");
        text.push_str(hint);
    }
    text
}

/// Suggests a cause if an error's text is about TLS.
pub(crate) fn tls_hint(text: &str) -> Option<&'static str> {
    const WHOSE: &str = "check that --ca is the authority that signed the node's certificate";
    const HINTS: [(&str, &str); 7] = [
        // A plain request to a TLS node gets a TLS alert, which is not valid HTTP.
        (
            "invalid HTTP version",
            "the response is not HTTP: if the node uses TLS, pass its CA certificate with --ca",
        ),
        ("UnknownIssuer", WHOSE),
        // The certificate was signed by a different authority with the same name.
        ("BadSignature", WHOSE),
        (
            "NotValidForName",
            "the node's certificate is for other hosts: connect with a host name that the \
             certificate lists",
        ),
        (
            "not valid for name",
            "the node's certificate is for other hosts: connect with a host name that the \
             certificate lists",
        ),
        ("certificate expired", "the node needs a new certificate"),
        (
            "received corrupt message of type",
            "the response is not TLS: if the node has no certificate, leave out --ca",
        ),
    ];
    let fitting = HINTS.iter().find(|(word, _)| text.contains(word));
    let other = text
        .contains("invalid peer certificate")
        .then_some("check --ca and the node's certificate");
    fitting.map(|(_, hint)| *hint).or(other)
}
