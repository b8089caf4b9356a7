//! The subcommands of the `raftlock` program, and the code that they share: the options for
//! connecting to a cluster, and retries when a node is down or an election is in progress.

pub mod backup;
pub mod bench;
pub mod bucket;
mod family;
pub mod lock;
pub mod look;
pub mod member;
pub mod upgrade;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use raftlock_client::{Api, CallError, Outcome, Security};

/// The exit code if a node did not respond.
pub const NODE_DOWN: u8 = 69;

/// Whether the request reached no node that could serve it. Another node may then succeed.
fn nobody(error: &CallError) -> bool {
    const WORDS: [&str; 7] = [
        "connect",
        "tls",
        "timeout",
        "transport",
        "no_leader",
        "no_map",
        "moving",
    ];
    WORDS.contains(&error.code.as_str())
}

/// Prints a response or its error, and returns the exit code.
fn told<T>(said: Result<T, CallError>, show: impl FnOnce(&T)) -> anyhow::Result<ExitCode> {
    match said {
        Ok(value) => {
            show(&value);
            Ok(ExitCode::SUCCESS)
        }
        Err(error) if nobody(&error) => {
            eprintln!("raftlock: {error}");
            Ok(ExitCode::from(NODE_DOWN))
        }
        Err(error) => Err(anyhow!("{error}")),
    }
}

/// How often the progress of a change is polled.
const LOOK: Duration = Duration::from_millis(200);

/// How long a command waits for a new leader.
const ELECTION: Duration = Duration::from_secs(5);

/// Where the cluster is.
#[derive(Debug, Clone, clap::Args)]
pub struct Endpoints {
    /// The cluster's nodes, as HOST:PORT, separated by commas
    #[arg(
        long,
        env = "RAFTLOCK_ENDPOINTS",
        value_delimiter = ',',
        default_value = "127.0.0.1:7400"
    )]
    pub endpoints: Vec<String>,
    #[command(flatten)]
    pub secure: Secure,
}

/// The client's credentials, and the certificate authority that it trusts.
#[derive(Debug, Clone, clap::Args)]
pub struct Secure {
    /// The bearer token; prefer the environment variable, because other users can read a command's
    /// arguments
    #[arg(long, env = "RAFTLOCK_TOKEN", hide_env_values = true)]
    token: Option<String>,
    /// Connect with TLS, and trust the certificate authority in this PEM file
    #[arg(long, env = "RAFTLOCK_CA")]
    ca: Option<PathBuf>,
}

impl Secure {
    fn security(&self) -> Security {
        Security {
            token: self.token.clone(),
            ca: self.ca.clone(),
        }
    }
}

impl Endpoints {
    fn api(&self) -> Result<Api, CallError> {
        let security = self.secure.security();
        Api::secured(&self.endpoints, Duration::from_secs(5), security)
    }

    /// Tries every node, and keeps retrying during an election, in which the live nodes still name
    /// the dead leader. A request that may have taken effect is not repeated.
    async fn ask<T>(&self, call: impl AsyncFn(&Api) -> Outcome<T>) -> Result<T, CallError> {
        let (api, began) = (self.api()?, Instant::now());
        let mut untried = self.endpoints.len();
        loop {
            // A call that fails to reach its node has already switched to the next one.
            let error = match call(&api).await {
                Outcome::DefiniteFail(error) if nobody(&error) => error,
                done => return done.result(),
            };
            untried = untried.saturating_sub(1);
            if untried == 0 {
                if error.code == "tls" || began.elapsed() > ELECTION {
                    return Err(error);
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }

    /// Like `ask` for a read-only call, which can also be repeated if its outcome is unknown.
    async fn read<T>(&self, call: impl AsyncFn(&Api) -> Outcome<T>) -> Result<T, CallError> {
        self.ask(async |api| match call(api).await {
            Outcome::Unknown(error) => Outcome::DefiniteFail(error),
            known => known,
        })
        .await
    }
}
