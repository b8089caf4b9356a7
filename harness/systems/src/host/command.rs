//! Runs auxiliary commands on this machine with a timeout, and captures their output.

use std::collections::BTreeMap;
use std::io::{Read, Seek};
use std::path::PathBuf;
use std::time::Duration;

use super::machine::{KILL_WITHIN, Machine};
use super::namespace::NetNs;
use super::ran::{OUTPUT, Ran, late};
use super::spawn::{self, Launch};
use super::{HostError, RunAs, UnitId};

/// The namespace, environment and user for a local command.
#[derive(Default)]
pub(super) struct Where<'a> {
    pub netns: Option<&'a NetNs>,
    pub env: BTreeMap<String, String>,
    pub unprivileged: bool,
}

impl Machine {
    /// Runs a local command until it exits or `within` has passed.
    pub(crate) async fn run(
        &self,
        command: &[String],
        place: Where<'_>,
        within: Duration,
    ) -> Result<Ran, HostError> {
        let name = command.first().map_or("", String::as_str);
        let program = program(name)?;
        // The caller needs the output unmasked, so the file loses its name and cannot be left
        // behind.
        let named = tempfile::Builder::new().append(true).tempfile();
        let mut output = named
            .map_err(HostError::io("a temporary file"))?
            .into_file();
        let launch = Launch {
            hosts: None,
            run_id: &self.options.run_id,
            program: &program,
            args: command.get(1..).unwrap_or_default(),
            env: &place.env,
            cwd: None,
            netns: place.netns,
            run_as: if place.unprivileged {
                RunAs::Unprivileged
            } else {
                RunAs::Same
            },
            piped: false,
            log: output
                .try_clone()
                .map_err(HostError::io("a temporary file"))?,
        };
        let mut child = spawn::launch(UnitId::Witness, launch).await?;
        let how = match tokio::time::timeout(within, child.wait()).await {
            Ok(ended) => Ok(ended.map_err(HostError::io(name))?),
            Err(_) => {
                if let Some(pid) = child.id().and_then(|p| i32::try_from(p).ok()) {
                    spawn::kill_all(pid, KILL_WITHIN).await;
                }
                Err(late(within))
            }
        };
        let mut bytes = Vec::new();
        let read = output
            .rewind()
            .and_then(|()| output.take(OUTPUT).read_to_end(&mut bytes));
        read.map_err(HostError::io("the output of a command"))?;
        Ok(Ran {
            ok: how.as_ref().is_ok_and(std::process::ExitStatus::success),
            how: how.map_or_else(|late| late, |status| status.to_string()),
            output: String::from_utf8_lossy(&bytes).into_owned(),
        })
    }
}

/// Resolves a program: a path is used as it is, and a name is looked up on PATH.
fn program(name: &str) -> Result<PathBuf, HostError> {
    spawn::find_program(name).ok_or_else(|| HostError::Unavailable {
        what: format!("command {name}"),
        reason: "it is not on PATH".into(),
        hint: "install it, or give its full path".into(),
    })
}
