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

/// Exit code where a node did not answer.
pub const NODE_DOWN: u8 = 69;

/// Was nobody reached who could have done it? Then another node may.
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

/// Shows an answer, or why there is none.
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

/// How often it is looked how far the groups are.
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

    /// Asks every node, and goes on through an election: until it is over, the living name a leader
    /// that is dead. What may have been done is not repeated.
    async fn ask<T>(&self, call: impl AsyncFn(&Api) -> Outcome<T>) -> Result<T, CallError> {
        let (api, began) = (self.api()?, Instant::now());
        let mut untried = self.endpoints.len();
        loop {
            // The call that did not reach its node turned to the next one.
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

    /// The same for what changes nothing, and so may be asked again where no answer came.
    async fn read<T>(&self, call: impl AsyncFn(&Api) -> Outcome<T>) -> Result<T, CallError> {
        self.ask(async |api| match call(api).await {
            Outcome::Unknown(error) => Outcome::DefiniteFail(error),
            known => known,
        })
        .await
    }
}
