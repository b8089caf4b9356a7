//! Connects to an agent, the `fencepost agent` process that injects faults on one machine of a
//! multi-machine run. A connection carries JSON lines, and serves one *conversation* at a time. A
//! conversation is a request, its response and any messages that follow from it, such as the later
//! steps of the same fault.

use std::net::SocketAddr;
use std::sync::Arc;
use std::{fmt, io};

use async_trait::async_trait;
use parking_lot::{Mutex, MutexGuard};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::watch;

use crate::receipt::Reason;

/// A bidirectional byte stream to or from an agent.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

/// Opens authenticated connections to agents, with a timeout.
#[async_trait]
pub trait Dial: Send + Sync {
    async fn dial(&self, to: SocketAddr) -> io::Result<Box<dyn Stream>>;
}

/// One of a run's machines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Engine {
    /// The N of `engine:N`.
    pub index: u32,
    /// Where its agent listens.
    pub addr: SocketAddr,
}

/// A connection that carries one JSON message per line.
pub struct Wire {
    stream: BufReader<Box<dyn Stream>>,
    /// The part of the next line that has been received so far.
    line: Vec<u8>,
}

impl Wire {
    pub fn new(stream: Box<dyn Stream>) -> Self {
        Wire {
            stream: BufReader::new(stream),
            line: Vec::new(),
        }
    }

    /// Sends one message.
    ///
    /// # Errors
    /// If the connection is broken.
    pub async fn send(&mut self, message: &(impl Serialize + Sync)) -> Result<(), Reason> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.stream.write_all(&line).await?;
        Ok(self.stream.flush().await?)
    }

    /// Receives the next message. This method is cancel safe.
    ///
    /// # Errors
    /// If the connection is closed, or the message is not a valid `T`.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> Result<T, Reason> {
        match self.stream.read_until(b'\n', &mut self.line).await {
            Ok(1..) => Ok(serde_json::from_slice(&std::mem::take(&mut self.line))?),
            Err(e) if e.kind() != io::ErrorKind::UnexpectedEof => Err(e.into()),
            _ => Err(Reason::new("the connection was closed")),
        }
    }

    /// Returns the underlying stream, to send raw data instead of messages.
    pub fn into_stream(self) -> impl Stream {
        self.stream
    }
}

/// A client for the agent on one machine. Clones share a pool of connections.
#[derive(Clone)]
pub struct Agent {
    pub engine: Engine,
    dial: Arc<dyn Dial>,
    idle: Arc<Mutex<Vec<Wire>>>,
    given_up: watch::Sender<bool>,
}

impl Agent {
    pub fn new(engine: Engine, dial: Arc<dyn Dial>) -> Self {
        Agent {
            engine,
            dial,
            idle: Arc::default(),
            given_up: watch::Sender::new(false),
        }
    }

    /// Sends a request and returns the response, which the agent sends as a `Result<T, Reason>`.
    ///
    /// # Errors
    /// If the agent returns an error or is unreachable. The error names the engine.
    pub async fn call<T: DeserializeOwned>(
        &self,
        ask: &(impl Serialize + Sync),
    ) -> Result<T, Reason> {
        let (answer, wire) = self.begin(ask).await?;
        self.give_back(wire);
        Ok(answer)
    }

    /// Like [`Agent::call`], but also returns the connection so that the conversation can continue.
    ///
    /// # Errors
    /// The same as for [`Agent::call`].
    pub async fn begin<T: DeserializeOwned>(
        &self,
        ask: &(impl Serialize + Sync),
    ) -> Result<(T, Wire), Reason> {
        let idle = self.idle().pop();
        self.unless_lost(async {
            let mut wire = match idle {
                Some(wire) => wire,
                None => Wire::new(self.dial.dial(self.engine.addr).await?),
            };
            wire.send(ask).await?;
            let answer: Result<T, Reason> = wire.receive().await?;
            Ok((answer?, wire))
        })
        .await
    }

    /// Returns a connection to the pool after its conversation has ended.
    pub(super) fn give_back(&self, wire: Wire) {
        self.idle().push(wire);
    }

    /// Marks the agent as lost, which fails all pending and future calls to it.
    pub fn give_up(&self) {
        self.given_up.send_replace(true);
    }

    /// Runs `work`, and cancels it if the agent is marked as lost.
    ///
    /// # Errors
    /// If `work` fails or the agent is lost. The error names the engine.
    pub async fn unless_lost<T>(
        &self,
        work: impl Future<Output = Result<T, Reason>>,
    ) -> Result<T, Reason> {
        let mut given_up = self.given_up.subscribe();
        let done = tokio::select! {
            biased;
            _ = given_up.wait_for(|is| *is) => Err(Reason::new("the connection to its agent was lost")),
            done = work => done,
        };
        done.map_err(|r| Reason(format!("{self:?}: {r}")))
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Wire>> {
        self.idle.lock()
    }
}

impl fmt::Debug for Agent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "engine:{}", self.engine.index)
    }
}
