//! Formats and parses session ids for clients.

use super::error::ApiError;
use crate::machine::SessionId;

/// Extracts the group from a session id.
pub(crate) fn group_of(session: SessionId) -> u32 {
    (session >> 56) as u32
}

/// A session's id as clients see it.
pub(crate) fn session_text(session: SessionId) -> String {
    format!("{session:016x}")
}

pub(super) fn parse_session(text: &str) -> Result<SessionId, ApiError> {
    let sane = text.len() == 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    sane.then(|| u64::from_str_radix(text, 16).ok())
        .flatten()
        .ok_or_else(|| {
            ApiError::bad_request("a session id must be 16 hexadecimal digits".to_owned())
        })
}
