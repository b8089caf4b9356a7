//! The arguments that the commands which start a service have in common.

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use fencepost_nemesis::schedule::Span;
use fencepost_reports::row::Planned;
use fencepost_secrets::out::raw;
use fencepost_secrets::passwords;
use fencepost_systems::host::{HostKind, Running};
use fencepost_systems::quoting::shell;
use fencepost_systems::scenario::{absolute_time, longest};
use fencepost_systems::system::{self, Params, System, Usage, Which};
use fencepost_testbed::worker::launch;

use crate::batch::variables::{with_variables, words_with_variables};

const ZERO_TIME: &str = "it must be longer than zero, such as 30s";
const NO_WORKER: &str = "--env sets a variable of your worker; give the worker's command after --";

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum On {
    Local,
    Docker,
    Swarm,
}

#[derive(clap::Args)]
pub(crate) struct ServiceArgs {
    /// Where the servers run; `test` and `bench` cannot use a swarm [default: the scenario's host
    /// or local, but docker if a system file names an image or a Compose file]
    #[arg(long, value_name = "HOST")]
    on: Option<On>,
    /// The servers' image, instead of one built from Debian's packages (with --on docker)
    #[arg(long, value_name = "IMAGE")]
    pub image: Option<String>,
    /// A second service, for the worker's own store or an application's data: a name from
    /// `fencepost list systems`, or the path of a system file [default: the lock's service]
    #[arg(long, value_name = "SYSTEM")]
    pub store: Option<String>,
    /// A parameter of the system or its client; may be repeated
    #[arg(long = "param", value_name = "NAME=VALUE")]
    pub params: Vec<String>,
    /// Check the arguments and print what would run, without starting anything
    #[arg(long)]
    pub plan: bool,
}

impl ServiceArgs {
    pub(super) fn on(&self) -> Option<HostKind> {
        self.on.map(|on| match on {
            On::Local => HostKind::Local,
            On::Docker => HostKind::Docker,
            On::Swarm => HostKind::Swarm,
        })
    }

    /// The host to use. If the servers are already running, their location overrides `--on`.
    pub(super) fn host(&self, system: &dyn System) -> HostKind {
        match system.running() {
            Some(Running::Containers(_)) => HostKind::Docker,
            Some(Running::Endpoints(_)) => HostKind::Local,
            None if system.prefers_docker() || self.store_prefers_docker() => {
                self.on().unwrap_or(HostKind::Docker)
            }
            None => self.on().unwrap_or(HostKind::Local),
        }
    }

    /// The system that `--store` names.
    pub(super) fn store(&self) -> Result<Option<Which>, String> {
        let found = (self.store.as_ref()).map(|word| Which::find(word, Path::new("")));
        found.transpose().map_err(|e| format!("--store: {e}"))
    }

    pub(super) fn store_prefers_docker(&self) -> bool {
        let which = self.store().ok().flatten();
        let system = which.and_then(|which| which.open(Params::new()).ok());
        system.is_some_and(|system| system.prefers_docker())
    }

    pub(super) fn refuse_store(&self) -> Result<(), String> {
        if self.store.is_some() {
            return Err("this command does not use the worker's own store; remove --store".into());
        }
        Ok(())
    }

    /// The name of the host for the runs of a batch on `system`.
    pub(super) fn host_of(&self, system: &str) -> String {
        let found = Which::find(system, Path::new("")).ok();
        let opened = found.and_then(|which| which.open(Params::new()).ok());
        let usual = if opened.is_some_and(|system| system.prefers_docker())
            || self.store_prefers_docker()
        {
            "docker"
        } else {
            "local"
        };
        self.on().map_or(usual, |host| host.name()).into()
    }

    pub(super) fn refuse_swarm(&self) -> Result<(), String> {
        if self.on == Some(On::Swarm) {
            return Err("this command cannot use a swarm; use --on local or --on docker".into());
        }
        Ok(())
    }

    /// Refuses a setting that would have no effect. A lock without a server has no `system`.
    pub(super) fn check(
        &self,
        system: Option<(&Which, &dyn System)>,
        params: &Params,
        has_worker: bool,
    ) -> Result<(), String> {
        let has_image = self.image.is_some();
        match system {
            None if has_image => Err("--system none has no servers; remove --image".into()),
            None => Ok(()),
            Some((which, system)) => {
                let usage = Usage {
                    params,
                    host: self.host(system),
                    has_image,
                    has_worker,
                };
                usage.check(which, system).map_err(|e| e.to_string())?;
                refuse_misspellings(params, which, system)
            }
        }
    }

    /// Gives these settings to a run of a batch.
    pub(super) fn apply(&self, planned: Planned) -> Planned {
        Planned {
            host: self.on().map(|host| host.to_string()),
            image: self.image.clone(),
            store: self.store.clone(),
            params: self.params.clone(),
            ..planned
        }
    }

    /// The lines of a plan that name the servers, the parameters and the user's `worker`.
    pub(super) fn describe(&self, system: Option<&dyn System>, worker: &[String]) -> Vec<String> {
        let mut lines = vec![self.describe_servers(system)];
        lines.extend(
            self.store
                .iter()
                .map(|store| format!("Store's service: {store}")),
        );
        for (label, words) in [("Parameters", &self.params[..]), ("Worker", worker)] {
            if !words.is_empty() {
                lines.push(format!("{label}: {}", shell(&passwords::mask_words(words))));
            }
        }
        lines
    }

    fn describe_servers(&self, system: Option<&dyn System>) -> String {
        let started = system.and_then(|system| {
            system::provenance(system, self.host(system), self.image.as_deref())
        });
        match started {
            Some(servers) => format!("Servers: {servers}"),
            None if system.and_then(System::running).is_some() => {
                "Servers: your own, which are already running".into()
            }
            None => "Servers: none".into(),
        }
    }
}

/// Refuses a parameter that nearly matches one of the system's. A user's worker may take any
/// parameter, so the servers would otherwise run without it.
pub(super) fn refuse_misspellings(
    params: &Params,
    which: &Which,
    system: &dyn System,
) -> Result<(), String> {
    for name in params.keys() {
        if let Some(near) = system::misspelt_parameter(name, system) {
            return Err(format!(
                "system {which} has no parameter `{name}`; did you mean `{near}`? If it is your worker's, give it another name, or list it under `params` in a system file"
            ));
        }
    }
    Ok(())
}

#[derive(clap::Args)]
pub(crate) struct WorkerArgs {
    /// Your worker's command line, instead of the words after --
    #[arg(long, value_name = "CMD", conflicts_with = "command")]
    worker: Option<String>,
    /// A variable for the worker, such as REDIS_URL=redis://{addr}; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = launch::assignment)]
    pub env: Vec<String>,
    /// Your worker's command line (see `fencepost explain kits`)
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

impl WorkerArgs {
    pub(super) fn is_given(&self) -> bool {
        self.worker.is_some() || !self.command.is_empty()
    }

    /// The variables and the command as words. There are none for the built-in client.
    pub(super) fn words(&self) -> Result<Vec<String>, String> {
        let words = match self.worker.as_deref().map(shlex::split) {
            None if !self.is_given() && !self.env.is_empty() => return Err(NO_WORKER.into()),
            None => self.command.clone(),
            Some(None) => return Err("--worker has an unclosed quote".into()),
            Some(Some(words)) if words.is_empty() => {
                return Err("--worker is empty: give the command line of a worker".into());
            }
            Some(Some(words)) => words,
        };
        Ok(words_with_variables(&self.env, &words))
    }

    /// The variables and the command as one line, with the user's own quoting.
    pub(super) fn line(&self) -> Result<Option<String>, String> {
        let words = self.words()?;
        Ok(match &self.worker {
            Some(line) => Some(with_variables(&self.env, line)),
            None => self.is_given().then(|| shell(&words)),
        })
    }
}

pub(super) fn jobs(text: &str) -> Result<NonZeroUsize, &'static str> {
    text.parse()
        .map_err(|_| "it must be a whole number, and at least 1")
}

/// Parses a number from 1 to `MAX`.
pub(super) fn count<T: From<u16>, const MAX: u16>(text: &str) -> Result<T, String> {
    match text.parse::<u16>() {
        Ok(count) if (1..=MAX).contains(&count) => Ok(count.into()),
        _ => Err(format!("it must be a whole number from 1 to {MAX}")),
    }
}

pub(super) fn time(text: &str) -> Result<Duration, String> {
    let time = absolute_time(text)?;
    if time.is_zero() {
        return Err(ZERO_TIME.into());
    }
    Ok(time)
}

/// Like [`time`], but the time may be relative to the lease, as in `3 ttl`.
pub(super) fn span(text: &str) -> Result<Span, String> {
    let span = text.parse::<Span>().map_err(|e| e.to_string())?;
    if longest(&span, Duration::from_secs(1)).is_zero() {
        return Err(ZERO_TIME.into());
    }
    Ok(span)
}

pub(super) fn print_plan(lines: &[String], json: bool) -> ExitCode {
    if json {
        let lines = passwords::masked(lines.to_vec());
        raw(serde_json::json!({ "plan": lines }));
    } else {
        println!("{}", lines.join("\n"));
    }
    ExitCode::SUCCESS
}
