//! The outcomes and errors of API calls.

use serde::Deserialize;
use serde_json::Value;

/// The server's advice on retrying.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Retry {
    /// Do not retry.
    #[default]
    No,
    /// Retry after a delay.
    Later,
    /// Retry at another node.
    OtherNode,
    /// Open a new session first.
    NewSession,
    /// Retry with the same request id.
    SameRequest,
}

/// Why a call did not succeed.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{code}: {message}")]
pub struct CallError {
    /// The server's error code, such as `busy`, `wait_timeout` or `session_unknown`, or one of the
    /// client's own: `connect`, `timeout`, `transport`, `protocol` or `tls`. `tls` means that the
    /// client and the node disagree about TLS, or that the certificate is not trusted.
    pub code: String,
    /// A human-readable description.
    pub message: String,
    /// What to do next.
    pub retry: Retry,
    /// The suggested delay before a retry, in milliseconds.
    pub retry_after_ms: Option<u32>,
    /// The current epoch, if the server reported it.
    pub epoch: Option<u64>,
    /// The leader's base URL, if the server reported it.
    pub leader: Option<Box<str>>,
    /// The version of the bucket map, if the map caused the rejection.
    pub map: Option<u64>,
    /// Who holds the lock, if that is why the acquire failed.
    pub taken: Option<Box<Taken>>,
}

/// The state of a lock at the time when an acquire of it failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Taken {
    /// Its first holder, as in [`LockInfo::holders`](crate::LockInfo).
    pub holder: Option<Value>,
    /// The number of waiters in its queue.
    pub ahead: u64,
}

impl CallError {
    pub(crate) fn local(code: &str, message: impl ToString, retry: Retry) -> Self {
        CallError {
            code: code.to_owned(),
            message: message.to_string(),
            retry,
            retry_after_ms: None,
            epoch: None,
            leader: None,
            map: None,
            taken: None,
        }
    }

    /// Whether the next request should go to another node.
    pub(crate) fn blames_the_node(&self) -> bool {
        matches!(self.code.as_str(), "no_leader" | "no_map")
            || matches!(self.retry, Retry::OtherNode | Retry::SameRequest)
    }
}

/// How a call ended.
#[derive(Debug, Clone)]
pub enum Outcome<T> {
    /// The call succeeded.
    Ok(T),
    /// The call had no effect, and never will.
    DefiniteFail(CallError),
    /// The call may have taken effect, or may still do so.
    Unknown(CallError),
}

impl<T> Outcome<T> {
    /// Converts to a `Result`, merging definite and unknown failures.
    pub fn result(self) -> Result<T, CallError> {
        match self {
            Outcome::Ok(value) => Ok(value),
            Outcome::DefiniteFail(error) | Outcome::Unknown(error) => Err(error),
        }
    }

    /// The value, if the call succeeded.
    pub fn ok(self) -> Option<T> {
        self.result().ok()
    }

    pub(crate) fn map<U>(self, with: impl FnOnce(T) -> U) -> Outcome<U> {
        match self {
            Outcome::Ok(value) => Outcome::Ok(with(value)),
            Outcome::DefiniteFail(error) => Outcome::DefiniteFail(error),
            Outcome::Unknown(error) => Outcome::Unknown(error),
        }
    }
}

/// An error in the server's JSON format.
#[derive(Debug, Deserialize)]
pub(crate) struct WireError {
    code: String,
    message: String,
    pub(crate) effect: String,
    #[serde(default)]
    retry: Retry,
    retry_after_ms: Option<u32>,
    pub(crate) leader: Option<String>,
    epoch: Option<u64>,
    pub(crate) map: Option<u64>,
    holder: Option<Value>,
    ahead: Option<u64>,
}

impl WireError {
    /// Converts to an outcome, which is definite only if the server says that the request had no
    /// effect.
    pub(crate) fn outcome<T>(self) -> Outcome<T> {
        let definite = self.effect == "none";
        let holder = self.holder;
        let taken = self.ahead.map(|ahead| Box::new(Taken { holder, ahead }));
        let error = CallError {
            code: self.code,
            message: self.message,
            retry: self.retry,
            retry_after_ms: self.retry_after_ms,
            epoch: self.epoch,
            leader: self.leader.map(String::into_boxed_str),
            map: self.map,
            taken,
        };
        if definite {
            Outcome::DefiniteFail(error)
        } else {
            Outcome::Unknown(error)
        }
    }
}
