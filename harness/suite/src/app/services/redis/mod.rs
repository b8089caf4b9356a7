//! The data of Redis and Valkey, on one server or on several independent ones.
//!
//! The keys that differ only in their ids form one table. A key with a TTL is transient, and is
//! left out of the changes. Each call opens its own connections, because a server may close an idle
//! one when its clock is moved.

mod connection;
mod keys;
mod settings;

use std::collections::BTreeMap;
use std::net::SocketAddr;

use async_trait::async_trait;
use futures_util::future::try_join_all;
use redis::{InfoDict, Value};

use self::connection::{Connection, Key, url};
use self::keys::{Dumps, ENTRY_ID};
use self::settings::Settings;
use super::data::{Access, Data, Kind, Login, Opened, Variables};
use super::error::DataError;
use super::rows::{Changes, Record, text_of};
use crate::app::cases::request::without_ids;

pub(super) const KIND: Kind = Kind {
    port: 6379,
    client: "redis",
    uses_wall_clock: true,
    has_only_keys: true,
    variables,
    open: |access| Box::pin(open(access)),
};

fn variables(access: &Access, addresses: &[SocketAddr]) -> Variables {
    let (login, first) = (&access.login, addresses[0]);
    let urls = Vec::from_iter(addresses.iter().map(|address| url(login, *address)));

    let mut variables = vec![
        ("REDIS_URL", url(login, first)),
        ("REDIS_URLS", urls.join(",")),
        ("REDIS_HOST", first.ip().to_string()),
        ("REDIS_PORT", first.port().to_string()),
    ];
    variables.extend(
        login
            .password
            .clone()
            .map(|password| ("REDIS_PASSWORD", password)),
    );
    variables
}

async fn open(access: &Access) -> Opened {
    let mut servers = Vec::new();
    for (position, address) in access.servers.iter().enumerate() {
        let mut connection = Connection::open(*address, &access.login).await?;
        let info: InfoDict = connection.call(&["INFO"]).await?;
        if !is_independent(&info) {
            return Ok(None);
        }

        servers.push(Server {
            address: *address,
            login: access.login.clone(),
            number: (access.servers.len() > 1).then_some(position),
            dumps: Dumps::new(),
            records: BTreeMap::new(),
            settings: Settings::default(),
        });
    }
    Ok(Some(Box::new(Redis(servers))))
}

/// Whether a server is a primary that has no replica and belongs to no cluster.
fn is_independent(info: &InfoDict) -> bool {
    let is_zero = |field: &str| info.get::<u64>(field).unwrap_or_default() == 0;
    let is_primary = info
        .get::<String>("role")
        .is_some_and(|role| role == "master");
    is_primary && is_zero("connected_slaves") && is_zero("cluster_enabled")
}

/// Makes servers that are about to be killed write their keys to their folders.
pub(super) async fn write_to_disk(
    addresses: &[SocketAddr],
    login: &Login,
) -> Result<(), DataError> {
    for address in addresses {
        // A sentinel holds no keys. It refuses the command, and may have another password.
        if let Ok(mut connection) = Connection::open(*address, login).await {
            connection.try_call::<Value>(&["SAVE"]).await?;
        }
    }
    Ok(())
}

/// One server, with its saved state.
struct Server {
    address: SocketAddr,
    login: Login,
    /// Its position among the servers, if there are several.
    number: Option<usize>,
    dumps: Dumps,
    /// The rows of the keys that have no TTL.
    records: BTreeMap<Key, Vec<Record>>,
    settings: Settings,
}

impl Server {
    async fn save(&mut self) -> Result<(), DataError> {
        let mut connection = Connection::open(self.address, &self.login).await?;
        self.settings = Settings::read(&mut connection).await?;
        self.dumps = keys::dump_all(&mut connection).await?;

        let lasting = self.dumps.iter().filter(|(_, dump)| dump.ttl == 0);
        let lasting = Vec::from_iter(lasting.map(|(key, _)| key.clone()));
        let records = keys::read(&mut connection, &lasting).await?;
        self.records = lasting.into_iter().zip(records).collect();
        Ok(())
    }

    async fn restore(&self) -> Result<(), DataError> {
        let mut connection = Connection::open(self.address, &self.login).await?;
        connection
            .execute(&["CLIENT", "KILL", "TYPE", "normal"])
            .await?;
        connection
            .execute(&["CLIENT", "KILL", "TYPE", "pubsub"])
            .await?;
        self.settings.restore(&mut connection).await?;

        let present = keys::dump_all(&mut connection).await?;
        let new = present.keys().filter(|key| !self.dumps.contains_key(*key));
        let changed = self
            .dumps
            .iter()
            .filter(|(key, dump)| present.get(*key) != Some(*dump));
        let stale = Vec::from_iter(new.chain(changed.map(|(key, _)| key)).cloned());

        let _: Vec<Value> = connection
            .for_each(&stale, |pipeline, _, key| {
                match self.dumps.get(key) {
                    Some(dump) => pipeline
                        .cmd("RESTORE")
                        .arg(&key.name)
                        .arg(dump.ttl)
                        .arg(&dump.payload)
                        .arg("REPLACE"),
                    None => pipeline.cmd("DEL").arg(&key.name),
                };
            })
            .await?;
        Ok(())
    }

    async fn compare(&self, changes: &mut Changes) -> Result<(), DataError> {
        let mut connection = Connection::open(self.address, &self.login).await?;
        let present = keys::dump_all(&mut connection).await?;
        let differs = |key: &Key| present.get(key) != self.dumps.get(key);

        for (key, records) in self.records.iter().filter(|(key, _)| differs(key)) {
            for record in records {
                changes.remove(&table(key), self.with_key(key, record));
            }
        }

        let written = present
            .iter()
            .filter(|(key, dump)| dump.ttl == 0 && differs(key));
        let written = Vec::from_iter(written.map(|(key, _)| key.clone()));
        for (key, records) in written
            .iter()
            .zip(keys::read(&mut connection, &written).await?)
        {
            let table = table(key);
            for record in &records {
                if record.iter().any(|(column, _)| column == ENTRY_ID) {
                    changes.mark_generated(&table, ENTRY_ID);
                }
                changes.add(&table, self.with_key(key, record));
            }
        }
        Ok(())
    }

    /// Adds the columns that say where a row is stored.
    fn with_key(&self, key: &Key, record: &Record) -> Record {
        let mut record = record.clone();
        record.push(("key".to_owned(), text_of(&key.name)));
        if key.database != 0 {
            record.push(("database".to_owned(), key.database.to_string()));
        }
        if let Some(number) = self.number {
            record.push(("server".to_owned(), number.to_string()));
        }
        record
    }
}

fn table(key: &Key) -> String {
    without_ids(&text_of(&key.name))
}

struct Redis(Vec<Server>);

#[async_trait(?Send)]
impl Data for Redis {
    async fn save(&mut self) -> Result<(), DataError> {
        try_join_all(self.0.iter_mut().map(Server::save)).await?;
        Ok(())
    }

    async fn restore(&mut self) -> Result<(), DataError> {
        try_join_all(self.0.iter().map(Server::restore)).await?;
        Ok(())
    }

    async fn changes(&mut self) -> Result<Changes, DataError> {
        let mut changes = Changes::default();
        for server in &self.0 {
            server.compare(&mut changes).await?;
        }
        Ok(changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_and_shards_are_not_independent() {
        let check = |info: &str| is_independent(&InfoDict::new(info));

        assert!(check(
            "role:master\r\nconnected_slaves:0\r\ncluster_enabled:0\r\n"
        ));
        assert!(!check("role:master\r\nconnected_slaves:1\r\n"));
        assert!(!check("role:master\r\ncluster_enabled:1\r\n"));
        assert!(!check("role:slave\r\n"));
        assert!(!check("redis_mode:sentinel\r\n"));
    }
}
