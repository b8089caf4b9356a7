//! The connection to a Redis server, which the Redis lock clients and store share. A connection
//! carries one call at a time, and a call is never resent.
//!
//! The redis crate encodes commands, but this module manages the connection, for two reasons. The
//! last step of a write to the store must be the socket write itself, so that a worker can be
//! stopped just before it. A closed connection must also be detected before a command is sent,
//! because only then is it certain that the command had no effect.

use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use redis::{Cmd, FromRedisValue, RedisError, Value, ValueCodec};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_util::codec::Framed;

use super::tcp::{FromSocket, Slot, is_open};
use crate::locks::client::CallError;

/// One connection.
pub struct RespConn(Framed<TcpStream, ValueCodec>);

impl FromSocket for RespConn {
    fn from_socket(socket: TcpStream) -> Self {
        RespConn(Framed::new(socket, ValueCodec::default()))
    }

    fn is_open(&self) -> bool {
        self.0.read_buffer().is_empty() && is_open(self.0.get_ref())
    }
}

impl RespConn {
    /// Sends one encoded command and reads its response. After an unknown error, the caller must
    /// drop the connection.
    ///
    /// # Errors
    /// An error is definite if the server reports that it rejected the whole command.
    pub async fn exchange(&mut self, bytes: Vec<u8>, within: Duration) -> Result<Value, CallError> {
        let both = async {
            self.0.send(bytes).await?;
            match self.0.next().await {
                Some(answer) => answer?.extract_error(),
                None => Err(RedisError::from(std::io::Error::from(
                    std::io::ErrorKind::UnexpectedEof,
                ))),
            }
        };
        match timeout(within, both).await {
            Ok(answer) => answer.map_err(|e| classify(&e)),
            Err(_) => Err(CallError::unknown("timeout")),
        }
    }
}

impl RespConn {
    /// Waits for the next message that the server pushes on a subscribed connection.
    ///
    /// # Errors
    /// Returns an unknown error on a timeout, or if the connection ends.
    pub async fn hear(&mut self, within: Duration) -> Result<Value, CallError> {
        match timeout(within, self.0.next()).await {
            Ok(Some(Ok(message))) => Ok(message),
            Ok(Some(Err(e))) => Err(CallError::unknown(e.to_string())),
            Ok(None) => Err(CallError::unknown("the connection ended")),
            Err(_) => Err(CallError::unknown("timeout")),
        }
    }
}

/// Errors with which Redis refuses a command before it changes anything.
///
/// Redis does not roll a script back, so an error of any other kind is unknown. A script gets OOM
/// only before its first write, and the other conditions of a write cannot change while it runs
/// (`scriptVerifyOOM` and `scriptVerifyWriteCommandAllow` in `src/script.c`).
const REFUSALS: &[&str] = &[
    "LOADING",
    "READONLY",
    "MASTERDOWN",
    "MISCONF",
    "NOAUTH",
    "NOPERM",
    "NOREPLICAS",
    "OOM",
    "BUSY",
    "CLUSTERDOWN",
    "MOVED",
    "NOSCRIPT",
];

fn classify(e: &RedisError) -> CallError {
    match e.code() {
        Some(code) if REFUSALS.contains(&code) => CallError::definite(e.to_string()),
        _ => CallError::unknown(e.to_string()),
    }
}

/// One client's connections to one server.
pub struct RedisLink {
    slot: Slot<RespConn>,
    password: Option<String>,
    timeout: Duration,
}

impl RedisLink {
    pub fn new(addr: String, timeout: Duration) -> Self {
        RedisLink {
            slot: Slot::new(addr, timeout),
            password: None,
            timeout,
        }
    }

    /// Sends `AUTH` on each new connection, if there is a password.
    #[must_use]
    pub fn with_password(self, password: Option<String>) -> Self {
        let password = password.filter(|text| !text.is_empty());
        RedisLink { password, ..self }
    }

    /// The timeout for one call.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Returns a connection that is ready to send a command.
    ///
    /// # Errors
    /// Errors are definite, because no command was sent.
    pub async fn take(&self) -> Result<RespConn, CallError> {
        let (mut conn, is_new) = self.slot.take_or_open().await?;
        if let Some(password) = self.password.as_ref().filter(|_| is_new) {
            let auth = redis::cmd("AUTH").arg(password).get_packed_command();
            let response = conn.exchange(auth, self.timeout).await;
            response.map_err(|e| CallError::definite(format!("the login failed: {e}")))?;
        }
        Ok(conn)
    }

    /// Returns a connection from [`RedisLink::take`] to the pool. It must have no pending response.
    pub fn put(&self, conn: RespConn) {
        self.slot.put(conn);
    }

    /// Sends on a connection from [`RedisLink::take`] and keeps it for later.
    ///
    /// # Errors
    /// See [`RespConn::exchange`].
    pub async fn send(&self, mut conn: RespConn, bytes: Vec<u8>) -> Result<Value, CallError> {
        let answer = conn.exchange(bytes, self.timeout).await;
        if !matches!(answer, Err(CallError::Unknown(_))) {
            self.slot.put(conn);
        }
        answer
    }

    /// Sends one command and returns its response.
    ///
    /// # Errors
    /// See [`RespConn::exchange`]. A response of the wrong type is an unknown error.
    pub async fn call<T: FromRedisValue>(&self, cmd: &Cmd) -> Result<T, CallError> {
        let conn = self.take().await?;
        let value = self.send(conn, cmd.get_packed_command()).await?;
        T::from_redis_value(value).map_err(|e| CallError::unknown(e.to_string()))
    }
}

/// Builds `EVAL script` with keys and arguments. EVALSHA is not used, because a NOSCRIPT response
/// would turn one operation into two calls.
pub(crate) fn eval(script: &str, keys: &[&str], args: &[&str]) -> Cmd {
    let mut cmd = redis::cmd("EVAL");
    cmd.arg(script).arg(keys.len());
    for word in keys.iter().chain(args) {
        cmd.arg(word);
    }
    cmd
}
