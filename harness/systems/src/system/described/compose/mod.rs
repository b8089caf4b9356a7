//! Reads a Compose file as a system. Compose itself parses the file and builds its images.

mod addresses;
mod config;
mod dropped;
mod evidence;
mod files;
mod propose;
mod recognize;
mod select;
mod survey;
#[cfg(test)]
mod tests;
mod translate;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use fencepost_secrets::passwords;

use self::config::Config;
pub use self::files::compose_files;
pub use self::propose::Proposal;
pub(super) use self::select::Selection;
pub(super) use self::survey::Settings;
use crate::host::HostError;
use crate::host::caller::Caller;
use crate::host::project::Project;

/// How many of the last lines of Compose's output an error quotes.
const QUOTED_LINES: usize = 10;
/// Compose is installed as a plugin of Docker's command, or as a program of its own.
const COMMANDS: [&[&str]; 2] = [&["docker", "compose"], &["docker-compose"]];

/// Finds the command of Compose v2 or later.
///
/// # Errors
/// If it is not installed.
pub fn find_compose() -> Result<&'static [&'static str], String> {
    static FOUND: OnceLock<Option<&[&str]>> = OnceLock::new();
    let is_recent = |words: &&[&str]| {
        let version = command(words).args(["version", "--short"]).output();
        version.is_ok_and(|version| version.status.success() && !version.stdout.starts_with(b"1."))
    };
    let missing = "neither `docker compose` nor `docker-compose` is Compose v2 or later";
    let found = FOUND.get_or_init(|| COMMANDS.into_iter().find(is_recent));
    found.ok_or(missing.into())
}

fn command(words: &[&str]) -> Command {
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).stdin(Stdio::null());
    // Compose writes to ~/.docker, where root must not leave files.
    if let Some(caller) = Caller::current().filter(|caller| caller.is_in_group("docker")) {
        caller.runs(&mut command);
    }
    command
}

fn compose(files: &[PathBuf]) -> Result<Command, String> {
    let words = find_compose().map_err(|why| format!("{why}; install Docker's Compose plugin"))?;
    let mut compose = command(words);
    compose.args(["--ansi", "never"]);
    for file in files {
        compose.arg("--file").arg(file);
    }
    Ok(compose)
}

/// The standard output of a command that succeeded, or else the end of all its output.
fn output_of(ended: std::io::Result<std::process::Output>) -> Result<String, String> {
    let ended = ended.map_err(|e| format!("cannot run Compose: {e}"))?;
    if ended.status.success() {
        return Ok(String::from_utf8_lossy(&ended.stdout).into());
    }
    let log = passwords::mask(&String::from_utf8_lossy(
        &[ended.stdout, ended.stderr].concat(),
    ));
    let lines: Vec<&str> = log.trim().lines().collect();
    let end = lines[lines.len().saturating_sub(QUOTED_LINES)..].join(" | ");
    Err(format!("Compose failed ({}): {end}", ended.status))
}

/// Has Compose merge the files. The services of inactive profiles are left out, unless
/// `has_all_profiles` is set.
fn configuration(files: &[PathBuf], has_all_profiles: bool) -> Result<Config, String> {
    let mut command = compose(files)?;
    if has_all_profiles {
        command.args(["--profile", "*"]);
    }
    let ended = command.args(["config", "--format", "json"]).output();
    let warnings = ended.as_ref().map(|ended| ended.stderr.clone());
    let warnings = warnings.unwrap_or_default();

    let first = files
        .first()
        .and_then(|file| std::path::absolute(file).ok());
    let folder = first.as_deref().and_then(Path::parent);
    let mut config = Config::parse(&output_of(ended)?, folder.unwrap_or(Path::new(".")))?;
    config.read_warnings(&String::from_utf8_lossy(&warnings));
    Ok(config)
}

/// Works out a system file for the lock service of a project, or for the one that is `like` a
/// built-in system. Returns `None` if no such service is recognised.
///
/// # Errors
/// If Compose is missing, or cannot read the files.
pub fn propose(files: &[PathBuf], like: Option<&str>) -> Result<Option<Proposal>, String> {
    match Proposal::of(&configuration(files, false)?, like) {
        None => Ok(Proposal::of(&configuration(files, true)?, like)),
        found => Ok(found),
    }
}

/// Reads a project, and what it says about its lock servers.
pub(super) fn read(
    files: &[PathBuf],
    selection: &Selection,
) -> Result<(Project, Settings), String> {
    let mut config = configuration(files, false)?;
    // As under Compose, naming a service starts it whatever its profile is.
    let named = Vec::from_iter(
        selection
            .servers
            .iter()
            .chain(selection.companions.into_iter().flatten())
            .cloned(),
    );
    if named.iter().any(|name| !config.services.contains_key(name)) {
        let mut all = configuration(files, true)?;
        if named.iter().all(|name| all.services.contains_key(name)) {
            let needed = all.with_dependencies(&named);
            all.services
                .retain(|name, _| needed.contains(name) || config.services.contains_key(name));
        }
        config = all;
    }

    if let Some(warning) = config.about_unset() {
        tracing::warn!("{warning}");
    }
    let (mut project, settings) = translate::project(&config, selection)?;
    project.files = files.to_vec();
    if let Some(warning) = files::override_left_out(files) {
        tracing::warn!("{warning}");
        project.remarks.push(warning);
    }
    passwords::learn("params", &settings.params.clone().into());
    for container in &project.containers {
        passwords::publish(&container.name);
        passwords::publish(&container.image);
        for (name, value) in &container.env {
            passwords::learn(name, &value.as_str().into());
            passwords::learn_withheld(&value.as_str().into());
            passwords::suspect(value);
        }
        for words in [
            &container.entrypoint,
            &container.command,
            &container.health_check,
        ] {
            passwords::learn("", &words.clone().into());
            passwords::learn_withheld(&words.clone().into());
        }
    }
    Ok((project, settings))
}

/// Builds the project's images, once for all clusters of this process.
pub(super) async fn build(project: &Project) -> Result<(), HostError> {
    static BUILT: tokio::sync::Mutex<BTreeSet<(Vec<PathBuf>, Vec<String>)>> =
        tokio::sync::Mutex::const_new(BTreeSet::new());
    let (mut built, key) = (
        BUILT.lock().await,
        (project.files.clone(), project.builds.clone()),
    );
    let is_due = !project.builds.is_empty() && !built.contains(&key);
    let Some(file) = project.files.first().filter(|_| is_due) else {
        return Ok(());
    };
    let what = format!("building the images of {}", file.display());
    let _ = crate::system::START_PROGRESS.try_with(|say| say.line(&what));
    let failed = |reason| HostError::Docker {
        what: what.clone(),
        reason,
    };
    let mut build = tokio::process::Command::from(compose(&project.files).map_err(failed)?);
    build.arg("build").args(&project.builds).kill_on_drop(true);
    output_of(build.output().await).map_err(failed)?;
    built.insert(key);
    Ok(())
}
