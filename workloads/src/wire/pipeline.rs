//! One TCP connection that many clients share. Each request line gets one response line, in order.
//! The requests that are ready together are sent in one system call.

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::tcp::connect;
use crate::locks::client::CallError;

/// The most requests that are sent together.
const BATCH: usize = 256;

/// A connection that is opened on first use, and again after it has failed.
#[derive(Debug, Default)]
pub struct Pipeline {
    current: Mutex<Option<Connection>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Connection {
    requests: mpsc::UnboundedSender<Request>,
}

#[derive(Debug)]
struct Request {
    line: Vec<u8>,
    response: oneshot::Sender<Vec<u8>>,
}

impl Pipeline {
    /// Returns the open connection, or opens one. Its errors are definite, because nothing was
    /// sent.
    pub(crate) async fn open(&self, addr: &str, within: Duration) -> Result<Connection, CallError> {
        let current = self.current.lock().clone();
        if let Some(connection) = current.filter(|open| !open.requests.is_closed()) {
            return Ok(connection);
        }

        // If several clients connect at once, each uses its own connection for one request, and the
        // last connection stays.
        let socket = Box::pin(connect(addr, within)).await?;
        let (requests, queue) = mpsc::unbounded_channel();
        tokio::spawn(carry(socket, queue));
        Ok(self.current.lock().insert(Connection { requests }).clone())
    }

    /// Sends `line` and returns the response. Its errors are unknown, because the request may have
    /// been sent.
    pub(crate) async fn exchange(
        &self,
        connection: &Connection,
        line: Vec<u8>,
        within: Duration,
    ) -> Result<Vec<u8>, CallError> {
        let (response, responded) = oneshot::channel();
        // If the connection has ended, this drops `response`.
        let _ = connection.requests.send(Request { line, response });

        match timeout(within, responded).await {
            Ok(Ok(line)) => Ok(line),
            Ok(Err(_)) => Err(CallError::unknown("the connection was closed")),
            Err(_) => {
                let mut current = self.current.lock();
                current.take_if(|open| open.requests.same_channel(&connection.requests));
                Err(CallError::unknown("timeout"))
            }
        }
    }
}

/// Writes the requests and distributes the responses, until the socket fails or nobody uses it.
async fn carry(
    mut socket: TcpStream,
    mut queue: mpsc::UnboundedReceiver<Request>,
) -> io::Result<()> {
    let (reader, mut writer) = socket.split();
    let waiting = Mutex::new(VecDeque::new());

    let write = async {
        let (mut batch, mut bytes) = (Vec::new(), Vec::new());
        while queue.recv_many(&mut batch, BATCH).await > 0 {
            bytes.clear();
            for request in batch.drain(..) {
                bytes.extend_from_slice(&request.line);
                waiting.lock().push_back(request.response);
            }
            writer.write_all(&bytes).await?;
        }
        Ok(())
    };
    let read = async {
        let mut lines = BufReader::new(reader).split(b'\n');
        while let Some(line) = lines.next_segment().await? {
            let response = waiting.lock().pop_front();
            let _ = response.ok_or(io::ErrorKind::InvalidData)?.send(line);
        }
        Ok(())
    };

    tokio::select! {
        ended = write => ended,
        ended = read => ended,
    }
}
