//! PostgreSQL. A lock has no lease: it ends with the connection that took it.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use fencepost_nemesis::ProcId;
use fencepost_nemesis::env::ServerClock;
use serde::{Deserialize, Serialize};
use tokio_postgres::Config;

use super::api::{Rejection, ServerInfo, cause, password, until_admitted};
use super::ports::Ports;
use super::{
    Facts, Params, Service, System, SystemConf, SystemEntry, SystemError, addr, client_params,
    servers,
};
use crate::host::{Host, NodeSpec, Prepare, RunAs, Site};

const PORT: u16 = 5432;
const REJECTIONS: &[Rejection] = &[
    (
        "password authentication failed",
        "password` or `params.user",
    ),
    ("password missing", "password"),
    ("FATAL: role", "user"),
    ("FATAL: database", "dbname"),
];

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Postgres {
    /// The server closes a session that is idle for this long, which bounds how long a silent
    /// holder keeps its lock. PostgreSQL's default, 0, means never.
    idle_session_timeout_ms: u64,
    #[serde(skip)]
    client: Params,
    #[serde(skip)]
    ports: Ports,
    #[serde(skip)]
    password: Option<String>,
}

pub(super) const ENTRY: SystemEntry = SystemEntry {
    name: "postgres",
    about: "one PostgreSQL server, with advisory or row locks that end with the connection",
    make,
};

fn make(mut params: Params) -> Result<Box<dyn System>, SystemError> {
    let ports = Ports::take(&mut params);
    let mut client = client_params(&mut params, "postgres");
    let mut made: Postgres = super::params("postgres", params)?;
    made.password = password(&mut client);
    Ok(Box::new(Postgres {
        client,
        ports,
        ..made
    }))
}

impl Postgres {
    /// The parameter `user` or `dbname`.
    fn login(&self, name: &str) -> &str {
        let stated = self.client.get(name).and_then(|value| value.as_str());
        stated.unwrap_or("postgres")
    }
}

#[async_trait]
impl System for Postgres {
    fn facts(&self) -> Facts {
        let locks = self.client.get("variant").is_none_or(|v| v != "none");
        Facts {
            lease: false,
            // The variant `none` takes no lock, so it has no fencing token.
            fence: locks,
            shared: locks,
            ends_with_connection: true,
            idle_limit_ms: Some(self.idle_session_timeout_ms).filter(|ms| *ms > 0),
            min_ttl_ms: 0,
            ..Facts::leased("postgres")
        }
    }

    fn nodes(&self, site: &Site) -> Vec<NodeSpec> {
        let data = site.node_data_dir(0);
        let cluster = format!("{data}/pg");
        let settings = [
            ("listen_addresses", site.node_addr(0).to_string()),
            ("port", PORT.to_string()),
            ("unix_socket_directories", String::new()),
            ("hba_file", format!("{data}/pg_hba.conf")),
            // System V memory disappears with the run's namespace. A killed server would leave
            // files in /dev/shm.
            ("dynamic_shared_memory_type", "sysv".into()),
            ("max_connections", "300".into()),
            (
                "idle_session_timeout",
                self.idle_session_timeout_ms.to_string(),
            ),
            // Without keepalives, the server notices a partitioned holder only when it sends to
            // it.
            ("tcp_keepalives_idle", "1".into()),
            ("tcp_keepalives_interval", "1".into()),
            ("tcp_keepalives_count", "3".into()),
            ("client_connection_check_interval", "1000".into()),
        ];
        let method = self.password.as_ref().map_or("trust", |_| "scram-sha-256");
        let mut spec = NodeSpec::new("postgres-0", "postgres", "postgres")
            .args(["-D", &cluster])
            .args(
                settings
                    .iter()
                    .flat_map(|(k, v)| ["-c".into(), format!("{k}={v}")]),
            )
            .file("pg_hba.conf", format!("host all all 0.0.0.0/0 {method}\n"));
        spec.run_as = RunAs::Unprivileged;
        let initdb = [
            "-D",
            &cluster,
            "-U",
            self.login("user"),
            "-A",
            "trust",
            "-E",
            "UTF8",
        ];
        let mut args: Vec<String> = initdb.map(Into::into).into();
        args.extend(["--locale=C".into(), "--no-sync".into()]);
        if let Some(password) = &self.password {
            spec = spec.file("password", password);
            args.push(format!("--pwfile={data}/password"));
        }
        spec.prepare = Some(Prepare {
            program: "initdb".into(),
            args,
            unless: "pg/PG_VERSION".into(),
        });
        vec![spec]
    }

    fn client(&self, site: &Site) -> SystemConf {
        SystemConf {
            name: "postgres".into(),
            endpoints: servers("postgres", site, &self.ports.all(1, PORT)),
            params: self.client.clone(),
        }
    }

    fn server_info(&self, _node: usize) -> ServerInfo {
        ServerInfo {
            login: Some(self.login("user").into()),
            ..ServerInfo::default()
        }
    }

    fn parameters(&self) -> Vec<String> {
        super::api::field_names(self)
    }

    fn port(&self, node: usize) -> Option<u16> {
        Some(self.ports.of(node, PORT))
    }

    async fn join(&self, host: &Arc<dyn Host>, within: Duration) -> Result<Service, SystemError> {
        let (addr, mut config) = (addr(host.site(), 0, self.ports.of(0, PORT)), Config::new());
        config.host(addr.ip().to_string()).port(addr.port());
        config.user(self.login("user")).dbname(self.login("dbname"));
        if let Some(password) = &self.password {
            config.password(password);
        }
        let ask = || query(&config, "SHOW server_version");
        let version = until_admitted("postgres", within, REJECTIONS, ask).await?;
        // The full text looks like `17.5 (Debian 17.5-1)`.
        let version = version.split(' ').next().unwrap_or_default().to_string();
        Ok(Service {
            version,
            server_clock: Some(Arc::new(Clock(config))),
            ..Service::default()
        })
    }
}

/// Runs a query that returns one text value, on a new connection. The caller sets the timeout.
async fn query(config: &Config, sql: &str) -> Result<String, String> {
    let (client, connection) = config.connect(tokio_postgres::NoTls).await.map_err(cause)?;
    // The connection ends when its client is dropped.
    let asked = async move { client.query_one(sql, &[]).await?.try_get(0) };
    tokio::join!(asked, connection).0.map_err(cause)
}

struct Clock(Config);

#[async_trait]
impl ServerClock for Clock {
    async fn server_time(&self, _id: ProcId) -> Result<Duration, String> {
        let ask = query(
            &self.0,
            "SELECT extract(epoch FROM clock_timestamp())::text",
        );
        let answer = tokio::time::timeout(Duration::from_secs(2), ask).await;
        let text = answer.map_err(|_| "no response within 2 s".to_string())??;
        let seconds: f64 = text.parse().map_err(|e| format!("{text:?}: {e}"))?;
        Duration::try_from_secs_f64(seconds).map_err(|e| e.to_string())
    }
}
