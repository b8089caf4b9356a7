//! The data of PostgreSQL. Each database is saved as a template, and is restored by dropping it and
//! copying the template. A connection to a database of Fencepost's own does that.

mod connection;
mod database;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use async_trait::async_trait;
use tokio_postgres::Config;

use self::connection::{Connection, quote};
use self::database::Snapshot;
use super::data::{Access, Data, Kind, Login, Opened, Variables};
use super::error::DataError;
use super::rows::{Changes, Definition, Schema};

pub(super) const KIND: Kind = Kind {
    port: 5432,
    client: "postgres",
    uses_wall_clock: true,
    has_only_keys: false,
    variables,
    open: |access| Box::pin(open(access)),
};

/// The default name of both the user and the database.
const DEFAULT_NAME: &str = "postgres";
const CONTROL_DATABASE: &str = "fencepost_control";

/// The server need not survive a crash, and it must do nothing while no client uses it. Commits
/// stay synchronous, because the others leave their work to a background process.
const SETTINGS: [&str; 5] = [
    "fsync = off",
    "full_page_writes = off",
    "autovacuum = off",
    "bgwriter_lru_maxpages = 0",
    "checkpoint_timeout = '1d'",
];

/// The control connection may wait for a lock, and it is idle during each case.
const NO_TIMEOUTS: &str = "SELECT set_config(name, '0', false) FROM pg_settings
    WHERE name IN ('lock_timeout', 'idle_session_timeout', 'transaction_timeout')";

const END_SESSIONS: &str = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
    WHERE datname IS NOT NULL AND pid <> pg_backend_pid()";

/// The user's databases. The saved templates allow no connections.
const DATABASES: &str = "SELECT datname FROM pg_database
    WHERE datallowconn AND datname NOT IN ('template1', current_database())";
const ROLES: &str = "SELECT rolname FROM pg_roles";

/// Builds the statements that restore what a copy of a database does not inherit: its owner, its
/// privileges and its settings. They also restore the settings of the roles.
const PROPERTIES: &str = "
    SELECT format('ALTER DATABASE %I OWNER TO %I; UPDATE pg_database
            SET datacl = %L, datconnlimit = %s, datistemplate = %L WHERE datname = %L',
        datname, pg_get_userbyid(datdba), datacl, datconnlimit, datistemplate, datname)
    FROM pg_database WHERE datallowconn AND datname NOT IN ('template1', current_database())
    UNION ALL
    SELECT format('INSERT INTO pg_db_role_setting
            VALUES (coalesce((SELECT oid FROM pg_database WHERE datname = %L), 0), %s, %L)',
        datname, setrole, setconfig)
    FROM pg_db_role_setting LEFT JOIN pg_database ON pg_database.oid = setdatabase";

/// A template cannot be dropped.
const UNMARK_TEMPLATES: &str = "UPDATE pg_database SET datistemplate = false
    WHERE datistemplate AND datname NOT IN ('template0', 'template1')";

fn user(login: &Login) -> &str {
    login.user.as_deref().unwrap_or(DEFAULT_NAME)
}

fn database(login: &Login) -> &str {
    login.database.as_deref().unwrap_or(DEFAULT_NAME)
}

fn variables(access: &Access, addresses: &[SocketAddr]) -> Variables {
    let (stated, address) = (&access.login, addresses[0]);
    let login = Login {
        user: Some(user(stated).to_owned()),
        password: stated.password.clone(),
        database: Some(database(stated).to_owned()),
    };

    vec![
        (
            "DATABASE_URL",
            login.url("postgresql", &address.to_string()),
        ),
        ("PGHOST", address.ip().to_string()),
        ("PGPORT", address.port().to_string()),
        ("PGUSER", user(stated).to_owned()),
        ("PGPASSWORD", login.password.unwrap_or_default()),
        ("PGDATABASE", database(stated).to_owned()),
        ("PGSSLMODE", "disable".to_owned()),
    ]
}

async fn open(access: &Access) -> Opened {
    let Some(address) = access.only_server() else {
        return Ok(None);
    };
    let mut config = Config::new();
    config
        .host(address.ip().to_string())
        .port(address.port())
        .user(user(&access.login));
    if let Some(password) = &access.login.password {
        config.password(password);
    }

    let first = Connection::open(&config, database(&access.login)).await?;
    if first.value("SHOW is_superuser").await? != "on" {
        return Ok(None);
    }
    for setting in SETTINGS {
        first
            .execute(&format!("ALTER SYSTEM SET {setting}"))
            .await?;
    }
    first.execute("SELECT pg_reload_conf()").await?;

    // Copying files is the faster strategy, and before release 15 it is the only one.
    let has_strategies = first
        .value("SELECT current_setting('server_version_num')::int >= 150000")
        .await?
        == "t";
    let strategy = if has_strategies {
        "STRATEGY file_copy"
    } else {
        ""
    };
    first
        .execute(&format!(
            "CREATE DATABASE {CONTROL_DATABASE} TEMPLATE template0 {strategy}"
        ))
        .await?;

    Ok(Some(Box::new(Postgres {
        control: open_control(&config).await?,
        config,
        main_database: database(&access.login).to_owned(),
        strategy,
        saved: Saved::default(),
    })))
}

async fn open_control(config: &Config) -> Result<Connection, DataError> {
    let control = Connection::open(config, CONTROL_DATABASE).await?;
    control.execute(NO_TIMEOUTS).await?;
    Ok(control)
}

#[derive(Default)]
struct Saved {
    /// The template of a database is named after its position here.
    databases: BTreeMap<String, Snapshot>,
    roles: Vec<String>,
    /// The statements that [`PROPERTIES`] has built.
    properties: Vec<String>,
    /// The id of a transaction after all that wrote the saved rows.
    boundary: String,
}

struct Postgres {
    config: Config,
    control: Connection,
    /// The tables of this database are shown without its name.
    main_database: String,
    /// The clause that says how a database is copied.
    strategy: &'static str,
    saved: Saved,
}

impl Postgres {
    /// A program may have ended all sessions but its own.
    async fn reconnect(&mut self) -> Result<(), DataError> {
        if self.control.is_closed() {
            self.control = open_control(&self.config).await?;
        }
        Ok(())
    }

    /// The server would also wait for them before it drops or copies a database, but in steps of
    /// 100 ms.
    async fn end_sessions(&self) -> Result<(), DataError> {
        while self.control.value(END_SESSIONS).await? != "0" {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }

    fn prefix(&self, database: &str) -> String {
        if database == self.main_database {
            String::new()
        } else {
            format!("{database}.")
        }
    }
}

fn template(position: usize) -> String {
    format!("fencepost_saved_{position}")
}

/// The databases and the roles, as parts of a schema.
fn server_schema<'a>(databases: impl Iterator<Item = &'a String>, roles: &[String]) -> Schema {
    let databases = databases.map(|name| format!("database {name}"));
    let roles = roles.iter().map(|name| format!("role {name}"));
    databases
        .chain(roles)
        .map(|object| Definition::new(object, ""))
        .collect()
}

#[async_trait(?Send)]
impl Data for Postgres {
    async fn save(&mut self) -> Result<(), DataError> {
        self.reconnect().await?;
        self.end_sessions().await?;
        let mut saved = Saved {
            databases: BTreeMap::new(),
            roles: self.control.column(ROLES).await?,
            properties: self.control.column(PROPERTIES).await?,
            boundary: self
                .control
                .value("SELECT txid_current() % 4294967296")
                .await?,
        };

        for name in self.control.column(DATABASES).await? {
            let connection = Connection::open(&self.config, &name).await?;
            // Otherwise each copy of the database would check the visibility of every row again.
            connection.execute("VACUUM").await?;
            let snapshot = Snapshot::take(&connection, &self.prefix(&name)).await?;
            saved.databases.insert(name, snapshot);
        }

        self.end_sessions().await?;
        for (position, name) in saved.databases.keys().enumerate() {
            let (template, name, strategy) = (template(position), quote(name), self.strategy);
            self.control
                .execute(&format!("DROP DATABASE IF EXISTS {template}"))
                .await?;
            let copy = format!(
                "CREATE DATABASE {template} TEMPLATE {name} ALLOW_CONNECTIONS false {strategy}"
            );
            self.control.execute(&copy).await?;
        }
        self.saved = saved;
        Ok(())
    }

    async fn restore(&mut self) -> Result<(), DataError> {
        self.reconnect().await?;
        self.end_sessions().await?;

        let control = &self.control;
        control.execute(UNMARK_TEMPLATES).await?;
        for name in control.column(DATABASES).await? {
            control
                .execute(&format!("DROP DATABASE {}", quote(&name)))
                .await?;
        }
        for (position, name) in self.saved.databases.keys().enumerate() {
            let (template, name, strategy) = (template(position), quote(name), self.strategy);
            control
                .execute(&format!(
                    "CREATE DATABASE {name} TEMPLATE {template} {strategy}"
                ))
                .await?;
        }

        let mut statements = vec!["DELETE FROM pg_db_role_setting".to_owned()];
        statements.extend_from_slice(&self.saved.properties);
        let mut new_roles = control.column(ROLES).await?;
        new_roles.retain(|role| !self.saved.roles.contains(role));
        if !new_roles.is_empty() {
            let roles = Vec::from_iter(new_roles.iter().map(|role| quote(role))).join(", ");
            statements.push(format!("DROP OWNED BY {roles}; DROP ROLE {roles}"));
        }
        control.execute(&statements.join(";")).await
    }

    async fn changes(&mut self) -> Result<Changes, DataError> {
        self.reconnect().await?;
        let (databases, roles) =
            tokio::try_join!(self.control.column(DATABASES), self.control.column(ROLES))?;

        let mut changes = Changes::default();
        let saved_schema = server_schema(self.saved.databases.keys(), &self.saved.roles);
        changes.compare_schemas(&saved_schema, &server_schema(databases.iter(), &roles));
        for (name, snapshot) in &self.saved.databases {
            if !databases.contains(name) {
                snapshot.remove_all(&mut changes);
            }
        }

        // These connections are not kept, because they would keep a program from dropping a
        // database.
        let nothing = Snapshot::default();
        for name in &databases {
            let connection = Connection::open(&self.config, name).await?;
            let snapshot = self.saved.databases.get(name).unwrap_or(&nothing);
            snapshot
                .compare(
                    &connection,
                    &self.prefix(name),
                    &self.saved.boundary,
                    &mut changes,
                )
                .await?;
        }
        Ok(changes)
    }
}
