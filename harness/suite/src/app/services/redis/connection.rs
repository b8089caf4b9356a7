//! A connection to one server of Redis or Valkey, which sends commands for many keys in pipelines.

use std::net::SocketAddr;

use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, Cmd, FromRedisValue, Pipeline, RedisError};

use crate::app::services::data::Login;
use crate::app::services::error::DataError;

const SERVER: &str = "Redis";
const KEYS_PER_PIPELINE: usize = 1000;

fn failed(error: RedisError) -> DataError {
    DataError::request(SERVER, &error.to_string())
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub database: u32,
    pub name: Vec<u8>,
}

/// A URL that names no database, because the clients select theirs by number.
pub(super) fn url(login: &Login, address: SocketAddr) -> String {
    let login = Login {
        database: None,
        ..login.clone()
    };
    login.url("redis", &address.to_string())
}

pub(super) struct Connection(MultiplexedConnection);

impl Connection {
    pub(super) async fn open(address: SocketAddr, login: &Login) -> Result<Connection, DataError> {
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(None)
            .set_response_timeout(None);
        let client = Client::open(url(login, address)).map_err(failed)?;
        let opened = client
            .get_multiplexed_async_connection_with_config(&config)
            .await;
        opened.map(Connection).map_err(failed)
    }

    pub(super) async fn send<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T, DataError> {
        command.query_async(&mut self.0).await.map_err(failed)
    }

    pub(super) async fn call<T: FromRedisValue>(&mut self, words: &[&str]) -> Result<T, DataError> {
        self.send(Cmd::new().arg(words)).await
    }

    pub(super) async fn execute(&mut self, words: &[&str]) -> Result<(), DataError> {
        self.call(words).await
    }

    /// Returns `None` if the server refuses the command, as an old or a restricted one does.
    pub(super) async fn try_call<T: FromRedisValue>(
        &mut self,
        words: &[&str],
    ) -> Result<Option<T>, DataError> {
        match Cmd::new().arg(words).query_async(&mut self.0).await {
            Ok(value) => Ok(Some(value)),
            Err(error) if error.code().is_some() => Ok(None),
            Err(error) => Err(failed(error)),
        }
    }

    /// Sends the commands that `add` puts into the pipeline for each key, and returns one result
    /// for each. `add` also gets the position of the key.
    pub(super) async fn for_each<T: FromRedisValue>(
        &mut self,
        keys: &[Key],
        add: impl Fn(&mut Pipeline, usize, &Key),
    ) -> Result<Vec<T>, DataError> {
        let mut results = Vec::new();
        let databases = keys.chunk_by(|one, other| one.database == other.database);
        for batch in databases.flat_map(|keys| keys.chunks(KEYS_PER_PIPELINE)) {
            let mut pipeline = Pipeline::new();
            pipeline.cmd("SELECT").arg(batch[0].database).ignore();
            for (offset, key) in batch.iter().enumerate() {
                add(&mut pipeline, results.len() + offset, key);
            }
            results.extend(
                pipeline
                    .query_async::<Vec<T>>(&mut self.0)
                    .await
                    .map_err(failed)?,
            );
        }
        Ok(results)
    }
}
