//! Sends commands to MongoDB as `OP_MSG` messages.

use std::error::Error;
use std::net::SocketAddr;

use bson::{Document, RawDocument, RawDocumentBuf, doc};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::app::services::error::DataError;

const SERVER: &str = "MongoDB";

const OP_MSG: u32 = 2013;
/// A message begins with its length, two ids, its operation, its flags and the kind of its section.
const HEADER_LENGTH: usize = 21;
const LONGEST_MESSAGE: usize = 48_000_000;

/// A command may have 16 MB and 100,000 writes.
const BYTES_PER_BATCH: usize = 8 << 20;
const WRITES_PER_BATCH: usize = 10_000;

pub(super) fn failed(error: impl Error) -> DataError {
    DataError::request(SERVER, &error.to_string())
}

pub(super) fn parse(raw: &RawDocument) -> Result<Document, DataError> {
    Document::try_from(raw).map_err(failed)
}

pub(super) struct Connection(TcpStream);

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Result<Connection, DataError> {
        let stream = TcpStream::connect(address).await.map_err(failed)?;
        stream.set_nodelay(true)?;
        Ok(Connection(stream))
    }

    /// Returns the response, even if it reports an error.
    pub(super) async fn send(
        &mut self,
        database: &str,
        mut command: Document,
    ) -> Result<RawDocumentBuf, DataError> {
        command.insert("$db", database);
        let body = command.to_vec().map_err(failed)?;
        let header = [(HEADER_LENGTH + body.len()) as u32, 1, 0, OP_MSG, 0].map(u32::to_le_bytes);
        let mut message = header.concat();
        message.push(0);
        message.extend(body);
        self.0.write_all(&message).await.map_err(failed)?;

        let length = self.0.read_u32_le().await.map_err(failed)? as usize;
        if !(HEADER_LENGTH..=LONGEST_MESSAGE).contains(&length) {
            return Err(DataError::request(
                SERVER,
                "its response is not in MongoDB's protocol",
            ));
        }
        let mut response = vec![0; length - 4];
        self.0.read_exact(&mut response).await.map_err(failed)?;
        RawDocumentBuf::from_bytes(response.split_off(HEADER_LENGTH - 4)).map_err(failed)
    }

    pub(super) async fn run(
        &mut self,
        database: &str,
        command: Document,
    ) -> Result<RawDocumentBuf, DataError> {
        let response = self.send(database, command).await?;
        if let Some(message) = refusal(&response) {
            return Err(DataError::request(SERVER, message));
        }
        Ok(response)
    }

    /// Runs a command that opens a cursor, and returns all of its documents.
    pub(super) async fn all(
        &mut self,
        database: &str,
        command: Document,
    ) -> Result<Vec<RawDocumentBuf>, DataError> {
        let mut documents = Vec::new();
        let (mut command, mut field) = (command, "firstBatch");
        loop {
            let response = self.run(database, command).await?;
            let cursor = response.get_document("cursor").map_err(failed)?;
            for item in cursor.get_array(field).map_err(failed)? {
                documents.extend(item.map_err(failed)?.as_document().map(ToOwned::to_owned));
            }

            let id = cursor.get_i64("id").map_err(failed)?;
            if id == 0 {
                return Ok(documents);
            }
            let (_, collection) = cursor
                .get_str("ns")
                .map_err(failed)?
                .split_once('.')
                .unwrap_or_default();
            command = doc! { "getMore": id, "collection": collection };
            field = "nextBatch";
        }
    }

    /// Runs a write command as often as is needed to pass all `writes` in its `field`.
    pub(super) async fn write(
        &mut self,
        database: &str,
        command: Document,
        field: &str,
        writes: Vec<Document>,
    ) -> Result<(), DataError> {
        let (mut batches, mut bytes) = (Vec::<Vec<Document>>::new(), 0);
        for write in writes {
            let length = write.to_vec().map_err(failed)?.len();
            bytes += length;
            match batches.last_mut() {
                Some(batch) if bytes <= BYTES_PER_BATCH && batch.len() < WRITES_PER_BATCH => {
                    batch.push(write)
                }
                _ => {
                    batches.push(vec![write]);
                    bytes = length;
                }
            }
        }

        for batch in batches {
            let mut command = command.clone();
            command.insert(field, batch);
            self.run(database, command).await?;
        }
        Ok(())
    }
}

/// The message of a response's error, if it has one. A write can fail in a command that succeeds.
pub(super) fn refusal(response: &RawDocument) -> Option<&str> {
    let first_write = response
        .get_array("writeErrors")
        .and_then(|errors| errors.get_document(0));
    first_write.unwrap_or(response).get_str("errmsg").ok()
}

#[cfg(test)]
mod tests {
    use bson::rawdoc;

    use super::*;

    #[test]
    fn a_failed_write_is_a_refusal() {
        assert_eq!(refusal(&rawdoc! { "ok": 1.0 }), None);
        assert_eq!(refusal(&rawdoc! { "ok": 0.0, "errmsg": "no" }), Some("no"));
        assert_eq!(
            refusal(&rawdoc! { "ok": 1.0, "writeErrors": [{ "errmsg": "twice" }] }),
            Some("twice")
        );
    }
}
