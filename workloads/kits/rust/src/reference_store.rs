//! A client's TCP connection to Fencepost's reference store, which holds the data that the lock
//! protects and checks fencing tokens.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;

use crate::lock::{NoEffect, Result, no_effect};

pub(crate) struct ReferenceStore {
    /// It is empty for the store `none`, which keeps nothing.
    pub address: String,
    pub timeout: Duration,
    pub connection: Option<BufReader<TcpStream>>,
}

impl ReferenceStore {
    /// After this, only the write to the socket is left.
    pub(crate) fn open(&mut self) -> Result<()> {
        if self.connection.is_none() && !self.address.is_empty() {
            let stream = TcpStream::connect(&self.address);
            let stream = stream.map_err(|e| NoEffect(format!("connect to the store: {e}")))?;
            stream.set_nodelay(true)?;
            stream.set_read_timeout(Some(self.timeout))?;
            self.connection = Some(BufReader::new(stream));
        }
        Ok(())
    }

    /// The connection is kept only if the response arrives.
    pub(crate) fn send(&mut self, request: &Value) -> Result<Value> {
        let Some(mut connection) = self.connection.take() else {
            return Ok(Value::Null);
        };
        connection
            .get_mut()
            .write_all(format!("{request}\n").as_bytes())?;
        let mut line = String::new();
        connection.read_line(&mut line)?;
        let response: Value = serde_json::from_str(&line)?;
        self.connection = Some(connection);
        match response["error"].as_str() {
            Some(error) => no_effect(error),
            None => Ok(response),
        }
    }
}
