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
    const WHOSE: &str = "is --ca the authority that signed the node's certificate?";
    const HINTS: [(&str, &str); 7] = [
        // A plain request to a TLS node gets a TLS alert, which is not valid HTTP.
        (
            "invalid HTTP version",
            "it is not HTTP: does the node want TLS? then name the authority of its certificate, --ca",
        ),
        ("UnknownIssuer", WHOSE),
        // The certificate was signed by a different authority with the same name.
        ("BadSignature", WHOSE),
        (
            "NotValidForName",
            "the node's certificate is for other hosts: reach it by a name that it holds",
        ),
        (
            "not valid for name",
            "the node's certificate is for other hosts: reach it by a name that it holds",
        ),
        ("certificate expired", "the node needs a new certificate"),
        (
            "received corrupt message of type",
            "it is not TLS: does the node have no certificate? then leave out --ca",
        ),
    ];
    let fitting = HINTS.iter().find(|(word, _)| text.contains(word));
    let other = text
        .contains("invalid peer certificate")
        .then_some("are --ca and the node's certificate right?");
    fitting.map(|(_, hint)| *hint).or(other)
}
