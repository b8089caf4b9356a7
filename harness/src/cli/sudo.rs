//! `--sudo`: runs Fencepost as root with the caller's environment, and leaves the results to the
//! caller.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

use fencepost_systems::host::caller::{CALLER_VAR, Caller};
use walkdir::os::unix::MetadataExt as _;

/// The first argument of the process that `sudo` starts. The pid of `sudo` follows it.
const RESUME: &str = "--resume-after-sudo";
/// Tools such as `nft` are in these folders, which an ordinary user's `PATH` may lack.
const ADMIN_PATH: &str = ":/usr/local/sbin:/usr/sbin:/sbin";

pub(super) fn flag() -> clap::Arg {
    clap::Arg::new("sudo")
        .long("sudo")
        .action(clap::ArgAction::SetTrue)
        .help("Run as root through sudo; workers keep your user and environment, and the results belong to you")
}

/// Acts on `--sudo`, if the command line has it.
pub(super) fn apply(matches: &clap::ArgMatches) -> io::Result<Option<Handover>> {
    let Some((_, options)) = matches.subcommand() else {
        return Ok(None);
    };
    if !matches!(options.try_get_one::<bool>("sudo"), Ok(Some(true))) {
        return Ok(None);
    }
    if !nix::unistd::geteuid().is_root() {
        return Err(elevate());
    }
    let out = options.try_get_one::<PathBuf>("out").ok().flatten();
    Ok(Handover::of(
        out.map_or(Path::new("runs"), PathBuf::as_path),
    ))
}

/// Replaces this process with `sudo`. It returns only if that fails.
fn elevate() -> io::Error {
    match env::current_exe() {
        Ok(program) => Command::new("sudo")
            .arg("--")
            .arg(program)
            .args([RESUME, &std::process::id().to_string()])
            .args(env::args_os().skip(1))
            .exec(),
        Err(e) => e,
    }
}

/// If `sudo` started this process for [`elevate`], starts again with the caller's environment. That
/// is read from the `sudo` process, because a command line or a file would expose its secrets.
pub(super) fn resume() -> io::Result<()> {
    let words: Vec<OsString> = env::args_os().collect();
    let [_, first, pid, arguments @ ..] = &words[..] else {
        return Ok(());
    };
    if first != RESUME {
        return Ok(());
    }
    let id = |name: &str| env::var(name).map_err(|e| io::Error::other(format!("{name}: {e}")));
    let mut command = Command::new(env::current_exe()?);
    command.args(arguments).env_clear();
    for variable in fs::read(Path::new("/proc").join(pid).join("environ"))?.split(|byte| *byte == 0)
    {
        let mut parts = variable
            .splitn(2, |byte| *byte == b'=')
            .map(OsStr::from_bytes);
        if let (Some(name), Some(value)) = (parts.next(), parts.next()) {
            let mut value = value.to_owned();
            if name == "PATH" {
                value.push(ADMIN_PATH);
            }
            command.env(name, value);
        }
    }
    command.env(
        CALLER_VAR,
        format!("{}:{}", id("SUDO_UID")?, id("SUDO_GID")?),
    );
    // If `sudo` is killed, the command must clean up and end.
    nix::sys::prctl::set_pdeathsig(nix::sys::signal::Signal::SIGTERM)?;
    Err(command.exec())
}

/// Gives the results to the caller when it is dropped.
pub(super) struct Handover {
    caller: &'static Caller,
    folder: PathBuf,
    /// Root's files from before this time, in seconds since 1970, are not results of this command.
    since: i64,
}

impl Handover {
    /// Prepares to hand over `out`, with any parents that the command creates. A folder that exists
    /// must be the caller's, or be left from a run as root inside a folder of the caller's.
    fn of(out: &Path) -> Option<Handover> {
        let caller = Caller::current()?;
        let out = std::path::absolute(out).ok()?;
        let folder = out
            .ancestors()
            .take_while(|path| !path.exists())
            .last()
            .unwrap_or(&out);
        let is_callers =
            !folder.exists() || owner_apart_from_root(folder) == Some(caller.uid.as_raw());
        let since = std::time::UNIX_EPOCH
            .elapsed()
            .ok()?
            .as_secs()
            .cast_signed()
            - 1;
        is_callers.then(|| Handover {
            caller,
            folder: folder.into(),
            since,
        })
    }
}

/// The owner of the nearest folder, from `folder` upwards, that does not belong to root.
fn owner_apart_from_root(folder: &Path) -> Option<u32> {
    let folder = folder.canonicalize().ok()?;
    let owners = folder.ancestors().map_while(|path| fs::metadata(path).ok());
    owners.map(|folder| folder.uid()).find(|uid| *uid != 0)
}

impl Drop for Handover {
    fn drop(&mut self) {
        let entries = walkdir::WalkDir::new(&self.folder).same_file_system(true);
        for entry in entries.into_iter().flatten() {
            if entry
                .metadata()
                .is_ok_and(|file| file.uid() == 0 && file.ctime() >= self.since)
                && let Err(e) = self.caller.give(entry.path())
            {
                eprintln!(
                    "warning: {} still belongs to root: {e}",
                    entry.path().display()
                );
            }
        }
    }
}
