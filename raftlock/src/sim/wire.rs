//! A simulated client's connection to the replica that it believes to be the leader.

use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines, ReadHalf, WriteHalf};
use tokio::time::timeout;

use super::net::{self, SimStream};
use super::shape::{CLIENT_PORT, MACHINES};

const CONNECT: Duration = Duration::from_millis(300);

struct Open {
    reader: Lines<BufReader<ReadHalf<SimStream>>>,
    writer: WriteHalf<SimStream>,
}

/// The current connection, if any, and its target replica.
pub(crate) struct Wire {
    open: Option<Open>,
    node: u64,
    turns: u64,
}

impl Wire {
    /// Creates an unconnected wire that will try this replica first.
    pub(crate) fn new(node: u64) -> Self {
        Wire {
            open: None,
            node,
            turns: 0,
        }
    }

    /// The number of connections abandoned so far. Requests sent on them will get no response.
    pub(crate) fn turns(&self) -> u64 {
        self.turns
    }

    /// Drops the connection and switches to this replica.
    pub(crate) fn turn_to(&mut self, node: u64) {
        self.open = None;
        self.node = node;
        self.turns += 1;
    }

    /// Drops the connection and switches to the next replica.
    pub(crate) fn turn(&mut self) {
        self.turn_to(self.node % MACHINES + 1);
    }

    /// Sends a line. If the line was provably not sent, it switches to the next replica and returns
    /// false.
    pub(crate) async fn send(&mut self, line: &Value) -> bool {
        if self.open.is_none() {
            let Ok(Ok(stream)) =
                timeout(CONNECT, net::connect(self.node as u16, CLIENT_PORT)).await
            else {
                self.turn();
                return false;
            };
            let (reader, writer) = tokio::io::split(stream);
            let reader = BufReader::new(reader).lines();
            self.open = Some(Open { reader, writer });
        }
        let Some(open) = &mut self.open else {
            return false;
        };
        if open
            .writer
            .write_all(format!("{line}\n").as_bytes())
            .await
            .is_err()
        {
            self.turn();
            return false;
        }
        true
    }

    /// Returns the next line, or `None` if the connection breaks. Without a connection, it never
    /// resolves.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        let Some(open) = &mut self.open else {
            return std::future::pending().await;
        };
        let line = open.reader.next_line().await.ok().flatten();
        let value = line.and_then(|line| serde_json::from_str(&line).ok());
        if value.is_none() {
            self.turn();
        }
        value
    }
}
