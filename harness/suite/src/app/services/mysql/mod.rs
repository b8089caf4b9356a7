//! The data of MySQL and MariaDB. The definitions and the text of the rows are saved in memory, and
//! the server keeps an exact copy of each table. Only what has changed is written back.

mod client;
mod restore;
mod state;
mod table;

use std::net::SocketAddr;

use async_trait::async_trait;

use self::client::{Client, SERVER, lines, quote};
use self::state::{Name, SAVED_DATABASE, State};
use super::data::{Access, Data, Kind, Login, Opened, Variables};
use super::error::DataError;
use super::rows::{Changes, Definition, Schema};

pub(super) const KIND: Kind = Kind {
    port: 3306,
    client: "mysql",
    uses_wall_clock: true,
    has_only_keys: false,
    variables,
    open: |access| Box::pin(open(access)),
};

/// The server need not survive a crash.
const SETTINGS: &str = "SET GLOBAL innodb_flush_log_at_trx_commit = 2, GLOBAL sync_binlog = 0";

/// The statement that ends each session of another client.
const SESSIONS: &str = "SELECT CONCAT('KILL ', id) FROM information_schema.processlist
    WHERE id <> CONNECTION_ID() AND user NOT IN ('system user', 'event_scheduler') AND command <> 'Daemon'";

fn user(login: &Login) -> &str {
    login.user.as_deref().unwrap_or("root")
}

/// The default is a new database, because that of the built-in clients already has a table.
fn database(login: &Login) -> &str {
    login.database.as_deref().unwrap_or("app")
}

fn variables(access: &Access, addresses: &[SocketAddr]) -> Variables {
    let (stated, address) = (&access.login, addresses[0]);
    let login = Login {
        user: Some(user(stated).to_owned()),
        password: stated.password.clone(),
        database: Some(database(stated).to_owned()),
    };
    let url = login.url("mysql", &address.to_string());
    let password = login.password.unwrap_or_default();

    vec![
        ("DATABASE_URL", url.clone()),
        ("MYSQL_URL", url),
        ("MYSQL_HOST", address.ip().to_string()),
        ("MYSQL_PORT", address.port().to_string()),
        ("MYSQL_TCP_PORT", address.port().to_string()),
        ("MYSQL_USER", user(stated).to_owned()),
        ("MYSQL_PASSWORD", password.clone()),
        ("MYSQL_PWD", password),
        ("MYSQL_DATABASE", database(stated).to_owned()),
    ]
}

async fn open(access: &Access) -> Opened {
    let Some(address) = access.only_server() else {
        return Ok(None);
    };
    let client = Client::find(access, address, user(&access.login)).await?;
    let main_database = database(&access.login).to_owned();

    let create = format!("CREATE DATABASE IF NOT EXISTS {}", quote(&main_database));
    match client.execute(&[SETTINGS.to_owned(), create]).await {
        Err(DataError::Request { reason, .. }) => {
            return Err(DataError::Login {
                server: SERVER,
                reason,
            });
        }
        other => other?,
    }

    Ok(Some(Box::new(MySql {
        client,
        main_database,
        saved: State::default(),
    })))
}

struct MySql {
    client: Client,
    /// The tables of this database are shown without its name.
    main_database: String,
    saved: State,
}

impl MySql {
    /// A session stays in the list until its transaction has been rolled back.
    async fn end_sessions(&self) -> Result<(), DataError> {
        loop {
            let listed = self
                .client
                .query(&[], &[SESSIONS.to_owned()])
                .await?
                .concat();
            let kills = Vec::from_iter(lines(&listed).map(str::to_owned));
            if kills.is_empty() {
                return Ok(());
            }

            // This fails if a session has just ended by itself. The next list shows what is left.
            if let Err(error) = self.client.execute(&kills).await {
                tracing::debug!("ending a session: {error}");
            }
        }
    }

    /// The name of an object in an outcome.
    fn label(&self, name: &Name) -> String {
        if name.own.is_empty() {
            name.database.clone()
        } else if name.database == self.main_database {
            name.own.clone()
        } else {
            format!("{}.{}", name.database, name.own)
        }
    }

    /// The definition of a table has a line for each column, index and constraint.
    fn schema(&self, state: &State) -> Schema {
        let accounts = state
            .accounts
            .iter()
            .map(|account| Definition::new(account.clone(), ""));
        let mut schema = Schema::from_iter(accounts);
        for (name, object) in &state.objects {
            let label = format!("{} {}", name.kind.keyword(), self.label(name));
            if name.kind == state::Kind::Table {
                let parts = object.definition.lines().skip(1);
                let parts =
                    parts.map(|line| line.trim_start_matches([' ', ')']).trim_end_matches(','));
                schema.extend(parts.map(|part| Definition::new(label.clone(), part)));
            } else {
                schema.insert(Definition::new(label, &object.definition));
            }
        }
        schema
    }
}

#[async_trait(?Send)]
impl Data for MySql {
    async fn save(&mut self) -> Result<(), DataError> {
        self.end_sessions().await?;
        let saved = State::read(&self.client).await?;

        let mut statements = vec![
            format!("DROP DATABASE IF EXISTS {SAVED_DATABASE}"),
            format!("CREATE DATABASE {SAVED_DATABASE}"),
        ];
        for (name, copy) in restore::copies(&saved) {
            statements.push(saved.objects[name].table.copy(&name.quoted(), &copy));
        }
        self.client.execute(&statements).await?;
        self.saved = saved;
        Ok(())
    }

    async fn restore(&mut self) -> Result<(), DataError> {
        self.end_sessions().await?;
        let present = State::read(&self.client).await?;

        let statements = restore::statements(&self.saved, &present);
        if statements.is_empty() {
            return Ok(());
        }
        self.client.execute(&statements).await
    }

    async fn changes(&mut self) -> Result<Changes, DataError> {
        let present = State::read(&self.client).await?;

        let mut changes = Changes::default();
        changes.compare_schemas(&self.schema(&self.saved), &self.schema(&present));
        for (name, object) in &self.saved.objects {
            let now = present.objects.get(name).map(|now| &now.table);
            for record in object.table.records_without(now) {
                changes.remove(&self.label(name), record);
            }
        }

        for (name, object) in &present.objects {
            let (label, before) = (self.label(name), self.saved.objects.get(name));
            for column in object
                .table
                .columns
                .iter()
                .filter(|column| column.is_counted)
            {
                changes.mark_generated(&label, &column.name);
            }
            for record in object
                .table
                .records_without(before.map(|before| &before.table))
            {
                changes.add(&label, record);
            }
        }
        Ok(changes)
    }
}
