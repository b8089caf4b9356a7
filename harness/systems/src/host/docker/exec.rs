//! Runs a node's program inside its container.

use std::fs::File;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use bollard::Docker;
use bollard::container::LogOutput;
use bollard::exec::{CreateExecOptions, StartExecResults};
use bollard::models::ExecInspectResponse;
use bollard::query_parameters::InspectContainerOptions;
use fencepost_nemesis::Stat;
use futures_util::{Stream, StreamExt};
use nix::sys::signal::Signal;

use super::engine::docker_error;
use crate::host::docker::inspect_image;
use crate::host::machine::KILL_WITHIN;
use crate::host::ran::{OUTPUT, late};
use crate::host::spawn::{self, RUN_VAR, open_log};
use crate::host::spec::IMAGE_WORKDIR;
use crate::host::unprivileged::NOBODY;
use crate::host::{HostError, NodeSpec, Ran, RunAs, UnitId, log};

/// How long the output of a program that has exited may take to arrive.
const DRAIN_WITHIN: Duration = Duration::from_secs(2);

pub(in crate::host) struct Exec<'a> {
    pub engine: &'a Docker,
    pub container: &'a str,
    pub run_id: &'a str,
    pub spec: &'a NodeSpec,
    /// `None` stands for the container's working directory.
    pub working_dir: Option<&'a str>,
    pub log: PathBuf,
}

impl Exec<'_> {
    /// Runs a program in the container, and fails unless it exits successfully.
    pub(crate) async fn to_end(
        &self,
        id: UnitId,
        program: &str,
        args: &[String],
    ) -> Result<(), HostError> {
        let exec = self.create(program, args).await?;
        let output = self.attach(&exec).await?;
        drain(output, open_log(&self.log)?).await;
        match self.inspect(&exec).await?.exit_code {
            Some(0) => Ok(()),
            code => Err(HostError::Start {
                id,
                reason: format!(
                    "{program} ended with {}; {}; see {}",
                    code.map_or("no status".into(), in_words),
                    log::excerpt(&self.log),
                    self.log.display()
                ),
            }),
        }
    }

    /// Starts a program that may exit at any time. Returns Docker's id for the exec, and the task
    /// that copies its output to the log.
    pub(crate) async fn spawn(&self) -> Result<(String, tokio::task::JoinHandle<()>), HostError> {
        let exec = self.create(&self.spec.program, &self.args().await?).await?;
        let output = self.attach(&exec).await?;
        Ok((exec, tokio::spawn(drain(output, open_log(&self.log)?))))
    }

    /// Starts the node's program. Returns its host pid and Docker's id for the exec.
    pub(crate) async fn start(&self, id: UnitId) -> Result<(i32, String), HostError> {
        let (exec, drained) = self.spawn().await?;
        let failed = |reason: String| HostError::Start {
            id,
            reason: format!(
                "{}: {reason}; see {}",
                self.spec.program,
                self.log.display()
            ),
        };
        for _ in 0..200 {
            let seen = self.inspect(&exec).await?;
            let pid = seen.pid.and_then(|p| i32::try_from(p).ok()).unwrap_or(0);
            if pid > 0 && Stat::of(pid).is_some() {
                return Ok((pid, exec));
            }
            if let Some(code) = seen.exit_code.filter(|_| seen.running != Some(true)) {
                let _ = tokio::time::timeout(DRAIN_WITHIN, drained).await;
                let (status, log) = (in_words(code), log::excerpt(&self.log));
                return Err(failed(format!("it exited at startup ({status}); {log}")));
            }
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
        Err(failed("Docker reports no pid for the program".into()))
    }

    /// The program's arguments, with [`IMAGE_WORKDIR`] filled in.
    async fn args(&self) -> Result<Vec<String>, HostError> {
        let args = &self.spec.args;
        if !args.iter().any(|arg| arg.contains(IMAGE_WORKDIR)) {
            return Ok(args.clone());
        }
        let failed = |e: bollard::errors::Error| docker_error(&self.spec.name, &e);
        let options = None::<InspectContainerOptions>;
        let container = self.engine.inspect_container(self.container, options).await;
        let image = container.map_err(failed)?.image.unwrap_or_default();
        let config = inspect_image(self.engine, &image)
            .await
            .map_err(failed)?
            .config;
        let dir = config.and_then(|c| c.working_dir).unwrap_or_default();
        Ok(args
            .iter()
            .map(|arg| arg.replace(IMAGE_WORKDIR, &dir))
            .collect())
    }

    /// Runs a command for at most `within`, and captures its output.
    pub(crate) async fn ran(&self, command: &[String], within: Duration) -> Result<Ran, HostError> {
        let name = command.first().map_or("", String::as_str);
        let exec = self
            .create(name, command.get(1..).unwrap_or_default())
            .await?;
        let mut stream = std::pin::pin!(self.attach(&exec).await?);
        let mut output = Vec::new();
        let all = async {
            while let Some(Ok(chunk)) = stream.next().await {
                let room = (OUTPUT as usize).saturating_sub(output.len());
                output.extend(chunk.as_ref().iter().take(room));
            }
        };
        let ended = tokio::time::timeout(within, all).await.is_ok();
        let seen = self.inspect(&exec).await?;
        if !ended && let Some(pid) = seen.pid.and_then(|p| i32::try_from(p).ok()) {
            spawn::kill_all(pid, KILL_WITHIN).await;
        }
        Ok(Ran {
            ok: ended && seen.exit_code == Some(0),
            how: if ended {
                in_words(seen.exit_code.unwrap_or(-1))
            } else {
                late(within)
            },
            output: String::from_utf8_lossy(&output).into_owned(),
        })
    }

    /// Describes the exit of the program that [`start`](Self::start) started, if it has exited.
    pub(crate) async fn ended(&self, exec: &str) -> Option<String> {
        self.exit_code(exec).await.map(in_words)
    }

    pub(crate) async fn exit_code(&self, exec: &str) -> Option<i64> {
        let seen = self.inspect(exec).await.ok()?;
        seen.exit_code.filter(|_| seen.running != Some(true))
    }

    async fn create(&self, program: &str, args: &[String]) -> Result<String, HostError> {
        let mut cmd = vec![program.to_string()];
        cmd.extend_from_slice(args);
        let mut env: Vec<String> = self
            .spec
            .env
            .iter()
            .map(|(k, v)| format!("{k}={v}"))
            .collect();
        env.push(format!("{RUN_VAR}={}", self.run_id));
        let options = CreateExecOptions {
            attach_stdout: Some(true),
            attach_stderr: Some(true),
            env: Some(env),
            cmd: Some(cmd),
            user: (self.spec.run_as == RunAs::Unprivileged).then(|| NOBODY.to_string()),
            working_dir: self.working_dir.map(Into::into),
            ..CreateExecOptions::default()
        };
        let made = self.engine.create_exec(self.container, options).await;
        made.map(|m| m.id).map_err(|e| docker_error(program, &e))
    }

    async fn attach(
        &self,
        exec: &str,
    ) -> Result<impl Stream<Item = Result<LogOutput, bollard::errors::Error>> + use<>, HostError>
    {
        let started = self.engine.start_exec(exec, None).await;
        match started.map_err(|e| docker_error(&self.spec.program, &e))? {
            StartExecResults::Attached { output, .. } => Ok(output),
            StartExecResults::Detached => Err(HostError::Docker {
                what: self.spec.program.clone(),
                reason: "Docker did not attach to the command's output".into(),
            }),
        }
    }

    async fn inspect(&self, exec: &str) -> Result<ExecInspectResponse, HostError> {
        let seen = self.engine.inspect_exec(exec).await;
        seen.map_err(|e| docker_error(&self.spec.program, &e))
    }
}

/// Describes an exit code. Like a shell, Docker reports a signal as 128 plus its number.
pub(in crate::host) fn in_words(code: i64) -> String {
    let signal = i32::try_from(code - 128).ok().map(Signal::try_from);
    match signal {
        Some(Ok(signal)) => format!("signal: {} ({signal})", code - 128),
        _ => format!("exit status: {code}"),
    }
}

/// Copies output to the log until the program ends.
async fn drain(
    output: impl Stream<Item = Result<LogOutput, bollard::errors::Error>>,
    mut log: File,
) {
    let mut output = std::pin::pin!(output);
    while let Some(Ok(chunk)) = output.next().await {
        if log.write_all(chunk.as_ref()).is_err() {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_above_128_is_a_signal() {
        assert_eq!(in_words(0), "exit status: 0");
        assert_eq!(in_words(128), "exit status: 128");
        assert_eq!(in_words(137), "signal: 9 (SIGKILL)");
        assert_eq!(in_words(255), "exit status: 255");
    }
}
