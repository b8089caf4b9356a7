//! The data of one MongoDB server that demands no login. Its collections are saved in memory, and
//! only what has changed is written back. Reading them takes no lock.

mod collection;
mod connection;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::SystemTime;

use async_trait::async_trait;
use bson::doc;

use self::collection::{Collection, record};
use self::connection::{Connection, failed, refusal};
use super::data::{Access, Data, Kind, Login, Opened, Variables};
use super::error::DataError;
use super::rows::{Changes, Definition, Schema};

pub(super) const KIND: Kind = Kind {
    port: 27017,
    client: "mongodb",
    uses_wall_clock: true,
    has_only_keys: false,
    variables,
    open: |access| Box::pin(open(access)),
};

const ADMIN: &str = "admin";
const OWN_DATABASES: [&str; 3] = [ADMIN, "config", "local"];

fn database(login: &Login) -> &str {
    login.database.as_deref().unwrap_or("test")
}

fn variables(access: &Access, addresses: &[SocketAddr]) -> Variables {
    let login = Login {
        database: Some(database(&access.login).to_owned()),
        ..access.login.clone()
    };
    let hosts = Vec::from_iter(addresses.iter().map(SocketAddr::to_string)).join(",");

    // Without the last option, a driver would look for the members of a replica set by their names.
    let mut options = Vec::from_iter(login.user.as_ref().map(|_| "authSource=admin"));
    options.extend((addresses.len() == 1).then_some("directConnection=true"));
    let mut uri = login.url("mongodb", &hosts);
    if !options.is_empty() {
        uri += &format!("?{}", options.join("&"));
    }
    vec![("MONGODB_URI", uri)]
}

async fn open(access: &Access) -> Opened {
    let Some(address) = access.only_server() else {
        return Ok(None);
    };

    let mut connection = Connection::open(address).await?;
    let probe = connection
        .send(ADMIN, doc! { "listDatabases": 1, "nameOnly": true })
        .await?;
    if refusal(&probe).is_some() {
        return Ok(None);
    }
    Ok(Some(Box::new(MongoDb {
        address,
        main_database: database(&access.login).to_owned(),
        saved: State::default(),
    })))
}

/// A user or a role.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Account {
    /// The field that holds its name: `user` or `role`.
    kind: &'static str,
    drop_command: &'static str,
    database: String,
    name: String,
}

#[derive(Default)]
struct State {
    /// The key is the full name, as in `test.ledger`.
    collections: BTreeMap<String, Collection>,
    accounts: BTreeSet<Account>,
}

impl State {
    async fn read(connection: &mut Connection) -> Result<State, DataError> {
        let mut state = State::default();
        for mut collection in collections(connection).await? {
            collection.read_documents(connection).await?;
            let full_name = format!("{}.{}", collection.database, collection.name);
            state.collections.insert(full_name, collection);
        }

        for (kind, drop_command) in [("user", "dropUser"), ("role", "dropRole")] {
            let collection = format!("system.{kind}s");
            for account in connection.all(ADMIN, doc! { "find": collection }).await? {
                state.accounts.insert(Account {
                    kind,
                    drop_command,
                    database: account.get_str("db").map_err(failed)?.to_owned(),
                    name: account.get_str(kind).map_err(failed)?.to_owned(),
                });
            }
        }
        Ok(state)
    }
}

/// The user's collections, without their documents.
async fn collections(connection: &mut Connection) -> Result<Vec<Collection>, DataError> {
    let mut collections = Vec::new();
    for database in databases(connection).await? {
        let listing = doc! { "listCollections": 1 };
        for listed in connection.all(&database, listing).await? {
            if !listed
                .get_str("name")
                .map_err(failed)?
                .starts_with("system.")
            {
                collections.push(Collection::describe(connection, &database, &listed).await?);
            }
        }
    }
    Ok(collections)
}

/// The names of the user's databases.
async fn databases(connection: &mut Connection) -> Result<Vec<String>, DataError> {
    let response = connection
        .run(ADMIN, doc! { "listDatabases": 1, "nameOnly": true })
        .await?;

    let mut names = Vec::new();
    for listed in response.get_array("databases").map_err(failed)? {
        if let Some(listed) = listed.map_err(failed)?.as_document() {
            names.push(listed.get_str("name").map_err(failed)?.to_owned());
        }
    }
    names.retain(|name| !OWN_DATABASES.contains(&name.as_str()));
    Ok(names)
}

struct MongoDb {
    address: SocketAddr,
    /// The collections of this database are shown without its name.
    main_database: String,
    saved: State,
}

impl MongoDb {
    /// Connects, and aborts the transactions that clients have left open.
    async fn end_sessions(&self) -> Result<Connection, DataError> {
        let mut connection = Connection::open(self.address).await?;
        // The command may report that it has interrupted itself.
        connection
            .send(ADMIN, doc! { "killAllSessions": [] })
            .await?;
        Ok(connection)
    }

    fn table(&self, collection: &Collection) -> String {
        if collection.database == self.main_database {
            collection.name.clone()
        } else {
            format!("{}.{}", collection.database, collection.name)
        }
    }

    fn schema(&self, state: &State) -> Schema {
        let mut schema = Schema::new();
        for collection in state.collections.values() {
            schema.extend(collection.schema(&self.table(collection)));
        }
        for Account {
            kind,
            database,
            name,
            ..
        } in &state.accounts
        {
            schema.insert(Definition::new(format!("{kind} {database}.{name}"), ""));
        }
        schema
    }
}

#[async_trait(?Send)]
impl Data for MongoDb {
    async fn save(&mut self) -> Result<(), DataError> {
        let mut connection = self.end_sessions().await?;
        self.saved = State::read(&mut connection).await?;
        Ok(())
    }

    async fn restore(&mut self) -> Result<(), DataError> {
        let mut connection = self.end_sessions().await?;
        let present = State::read(&mut connection).await?;

        let mut kept = BTreeSet::new();
        for (key, collection) in &present.collections {
            if let Some(saved) = self.saved.collections.get(key)
                && saved.has_same_schema(collection)
                && saved.undo(&mut connection, collection).await?
            {
                kept.insert(key);
            } else {
                collection.delete(&mut connection).await?;
            }
        }
        for (key, saved) in &self.saved.collections {
            if !kept.contains(key) {
                saved.create(&mut connection).await?;
            }
        }

        for account in present.accounts.difference(&self.saved.accounts) {
            let mut command = doc! {};
            command.insert(account.drop_command, account.name.as_str());
            connection.run(&account.database, command).await?;
        }
        Ok(())
    }

    async fn changes(&mut self) -> Result<Changes, DataError> {
        let mut connection = Connection::open(self.address).await?;
        let present = State::read(&mut connection).await?;

        let mut changes = Changes::default();
        changes.compare_schemas(&self.schema(&self.saved), &self.schema(&present));
        for (key, saved) in &self.saved.collections {
            for document in saved.without(present.collections.get(key))? {
                changes.remove(&self.table(saved), record(&document));
            }
        }

        for (key, collection) in &present.collections {
            let table = self.table(collection);
            for document in collection.without(self.saved.collections.get(key))? {
                if document.get_object_id("_id").is_ok() {
                    changes.mark_generated(&table, "_id");
                }
                changes.add(&table, record(&document));
            }
        }
        Ok(changes)
    }

    /// The server sweeps its TTL indexes only once a minute, in real time.
    async fn expire(&mut self, now: SystemTime) -> Result<(), DataError> {
        let mut connection = Connection::open(self.address).await?;
        for collection in collections(&mut connection).await? {
            collection.expire(&mut connection, now).await?;
        }
        Ok(())
    }
}
