//! Executes one run of a batch as a `fencepost` child process, and stops it if it takes too long.
//! Each run needs its own process, because a run on the local host moves its whole process into new
//! Linux namespaces.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use fencepost_checker::exit;
use fencepost_checker::verdict::Outcome;
use fencepost_findings::file::write_whole;
use fencepost_reports::row::{Came, Not, Planned, Row};
use fencepost_reports::{Pass, render_after, row_of};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::process::Command;
use tokio::sync::watch;

use super::{folder, test};

/// How long a run may take to exit after an interrupt, before it is killed.
const ENDING: Duration = Duration::from_secs(120);

/// Runs `fencepost` with the arguments `command`, and returns the run's row. The run is interrupted
/// when `stop` becomes true, or when it is [`overdue`].
pub(crate) async fn run(
    planned: &Planned,
    command: &[String],
    dir: &Path,
    limit: Duration,
    mut stop: watch::Receiver<bool>,
) -> Row {
    let (mut is_overdue, is_new) = (false, !dir.exists());
    let stopped = async {
        tokio::select! {
            _ = stop.wait_for(|stop| *stop) => {}
            () = overdue(limit, || test::progress(dir)) => is_overdue = true,
        }
    };
    let mut row = match output(command, &planned.variables, dir, stopped).await {
        Ok(output) => row(planned, &output, dir),
        Err(e) => Row::new(planned, Came::Judged(Outcome::HarnessFailure), e),
    };
    if row.outcome == Came::Judged(Outcome::Interrupted) && is_overdue {
        let what = match planned.test {
            Some(_) => "the test started no new case",
            None => "the run did not finish",
        };
        row.outcome = Came::Judged(Outcome::HarnessFailure);
        row.reason = format!("{what} within {} s, and was stopped", limit.as_secs());
    }
    // A harness failure is retried, which must not hide what the run had already shown.
    if row.outcome == Came::Judged(Outcome::HarnessFailure) && is_new {
        return left_behind(planned, dir).unwrap_or(row);
    }
    row
}

/// Completes once `progress` has not changed for a whole period of `limit`. A test may take many
/// periods. A scenario reports no progress, so it gets one period.
async fn overdue<T: PartialEq>(limit: Duration, mut progress: impl FnMut() -> T) {
    let mut last = progress();
    loop {
        tokio::time::sleep(limit).await;
        let now = progress();
        if now == last {
            return;
        }
        last = now;
    }
}

async fn output(
    command: &[String],
    variables: &BTreeMap<String, String>,
    dir: &Path,
    stopped: impl Future<Output = ()>,
) -> Result<Output, String> {
    if dir.exists() {
        return Err(format!("{} already exists", dir.display()));
    }
    let mut args: Vec<OsString> = command.iter().map(Into::into).collect();
    // These go first, because a test's command line ends with the worker's command.
    args.splice(1..1, ["--json".into(), "--out".into(), dir.into()]);
    let mut child = own_command(&args)?;
    child.envs(variables).stderr(Stdio::piped());
    wait_for(child, stopped).await
}

/// Runs this program with `args`, and interrupts it when `stop` completes. The child is killed if
/// the calling thread exits.
///
/// # Errors
/// If it cannot be started, or does not exit after the interrupt.
pub(crate) async fn output_of(
    args: &[OsString],
    stderr: Stdio,
    stop: impl Future<Output = ()>,
) -> Result<Output, String> {
    let mut child = own_command(args)?;
    child.stderr(stderr);
    wait_for(child, stop).await
}

fn own_command(args: &[OsString]) -> Result<Command, String> {
    let program = std::env::current_exe()
        .map_err(|e| format!("cannot find the path of this executable: {e}"))?;
    let mut command = std::process::Command::new(program);
    command.args(args).stdin(Stdio::null());
    command.envs(fencepost_secrets::passwords::variables());
    // In its own process group, the child gets Ctrl-C only once, from this process.
    command.process_group(0);
    let parent = nix::unistd::getpid();
    // The child dies with the batch, so that it cannot keep writing into the batch's folder.
    // SAFETY: between fork and exec only system calls are made.
    unsafe {
        command.pre_exec(move || {
            nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)?;
            match nix::unistd::getppid() == parent {
                true => Ok(()),
                false => Err(std::io::ErrorKind::BrokenPipe.into()),
            }
        });
    }
    let mut command = Command::from(command);
    command.stdout(Stdio::piped()).kill_on_drop(true);
    Ok(command)
}

async fn wait_for(mut command: Command, stop: impl Future<Output = ()>) -> Result<Output, String> {
    let child = command
        .spawn()
        .map_err(|e| format!("starting a run: {e}"))?;
    let pid = Pid::from_raw(child.id().unwrap_or_default().cast_signed());
    let ended = child.wait_with_output();
    tokio::pin!(ended);
    tokio::select! {
        output = &mut ended => return output.map_err(|e| e.to_string()),
        () = stop => {}
    }
    // This fails only if the child has already exited.
    let _ = kill(pid, Signal::SIGINT);
    match tokio::time::timeout(ENDING, ended).await {
        Ok(output) => output.map_err(|e| e.to_string()),
        Err(_) => Err(format!(
            "it did not stop within {} s of the signal, and was killed",
            ENDING.as_secs()
        )),
    }
}

/// The part of a run's `--json` output that its folder does not contain.
#[derive(serde::Deserialize)]
#[serde(untagged)]
enum Told {
    Run { undemanded: Vec<String> },
    Unfit { not_applicable: String },
}

fn row(planned: &Planned, output: &Output, dir: &Path) -> Row {
    if let Some(row) = test::row(planned, dir) {
        return row;
    }
    match serde_json::from_slice(&output.stdout) {
        Ok(Told::Run { undemanded }) => {
            return match folder::row(planned, dir) {
                Ok(row) => Row {
                    undemanded: [undemanded, row.undemanded].concat(),
                    ..row
                },
                Err(e) => Row::new(planned, Came::Judged(Outcome::HarnessFailure), e),
            };
        }
        Ok(Told::Unfit { not_applicable }) => {
            return Row::new(planned, Came::Not(Not::Applicable), not_applicable);
        }
        Err(_) => {}
    }
    let text = String::from_utf8_lossy(&output.stderr);
    let last = text
        .lines()
        .rfind(|l| l.starts_with("error: "))
        .or(text.lines().last());
    let why = last
        .unwrap_or("the run exited without an error message")
        .trim_start_matches("error: ");
    let came = match output.status.code().and_then(|c| u8::try_from(c).ok()) {
        Some(exit::INTERRUPTED) => Came::Judged(Outcome::Interrupted),
        _ => Came::Judged(Outcome::HarnessFailure),
    };
    Row::new(planned, came, why)
}

/// The row of a run whose controller was killed, if its partial history shows a violation.
/// Repeating the run could hide that violation.
pub(crate) fn left_behind(planned: &Planned, dir: &Path) -> Option<Row> {
    if planned.test.is_some() {
        return test::left_behind(planned, dir);
    }
    let (verdict, mut pass) = Pass::judge(dir).ok()?;
    let mut row = row_of(planned, pass.findings()?, Some(&verdict));
    if row.outcome != Came::Judged(Outcome::Violated) {
        return None;
    }

    // The folder is kept as evidence, so it gets the same reports as a finished run.
    let written = write_whole(&dir.join("verdict.json"), verdict.to_json());
    let written = written.map_err(|e| e.to_string());
    row.reason += " (its run was killed before its end)";
    if let Err(e) = written.and_then(|()| render_after(dir, pass).map_err(|e| e.to_string())) {
        row.reason += &format!("; its report: {e}");
    }
    Some(row)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn a_test_is_not_overdue_while_it_starts_cases() {
        let dir = tempfile::tempdir().unwrap();
        let mut left = vec!["server/leader-kill", "cases/release", "cases/acquire"];
        let progress = || {
            let before = test::progress(dir.path());
            if let Some(case) = left.pop() {
                std::fs::create_dir_all(dir.path().join(case)).unwrap();
            }
            before
        };
        overdue(Duration::from_millis(1), progress).await;
        assert_eq!(test::progress(dir.path()), 3);
    }
}
