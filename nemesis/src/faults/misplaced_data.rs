//! Finds a server that keeps its data outside the disk that loses power. A power cut would be a
//! mere kill for it, so its passing would prove nothing.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use procfs::process::{FDPermissions, FDTarget, Process};

use super::layered::reached;
use crate::env::Env;
use crate::process::Proc;
use crate::receipt::Reason;

/// Checks that the targets write to their data directories. `has_writes` is whether any of those
/// is in use. Servers that write nowhere pass, because they lose as much as in a real power cut.
///
/// # Errors
/// The reason names the folder to which a server writes instead.
pub async fn check_place_of_data(
    env: &dyn Env,
    targets: &[Proc],
    has_writes: bool,
) -> Result<(), Reason> {
    for target in targets {
        let Ok(disk) = fs::metadata(reached(env, target)?).map(|dir| dir.dev()) else {
            continue;
        };
        let files = open_data_files(target);
        if files.iter().all(|(_, device)| *device != disk)
            && let Some((file, _)) = files.first()
        {
            return Err(misplaced(target, file));
        }
    }

    // A server may close each file after writing it. But some of the targets may have no data,
    // such as sentinels, so other files count only if all the disks are unused.
    let Some(host) = env.data_dir().filter(|_| !has_writes) else {
        return Ok(());
    };
    for target in targets {
        let files = host.files_in_container(target.id).await;
        if let Some(file) = files.iter().find(|file| may_be_data(file)) {
            return Err(misplaced(target, file));
        }
    }
    Ok(())
}

fn misplaced(target: &Proc, file: &Path) -> Reason {
    Reason(format!(
        "{} writes to {}, which a power cut does not reach; keep the data in `{{data}}`, or in a volume that only this server has",
        target.id,
        file.parent().unwrap_or(file).display()
    ))
}

/// The files with a server's data that it has open for writing, each with its device.
fn open_data_files(target: &Proc) -> Vec<(PathBuf, u64)> {
    let mut files = Vec::new();
    for pid in target.pids().unwrap_or_default() {
        let descriptors = Process::new(pid).and_then(|process| process.fd());
        for descriptor in descriptors.into_iter().flatten().flatten() {
            let is_output = descriptor.fd <= libc::STDERR_FILENO;
            let is_written = descriptor.mode().contains(FDPermissions::WRITE) && !is_output;
            let link = PathBuf::from(format!("/proc/{pid}/fd/{}", descriptor.fd));
            if let FDTarget::Path(path) = descriptor.target
                && is_written
                && may_be_data(&path)
                && let Ok(file) = fs::metadata(&link)
                && file.is_file()
                && file.nlink() > 0
                && !is_in_memory(&link)
            {
                files.push((path, file.dev()));
            }
        }
    }
    files
}

fn is_in_memory(file: &Path) -> bool {
    statfs(file).is_ok_and(|system| system.filesystem_type() == TMPFS_MAGIC)
}

/// Whether a file is anything but a log of messages, a marker, or the counters of a JVM. A
/// write-ahead log that is named `*.log` has a number or "wal" in its name.
fn may_be_data(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let (stem, extension) = name.rsplit_once('.').unwrap_or((&name, ""));
    match extension {
        "log" => stem.contains("wal") || stem.chars().all(|c| c.is_ascii_digit()),
        "out" | "err" | "pid" | "lock" | "pyc" => false,
        _ => !path.to_string_lossy().contains("/hsperfdata_"),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::process::ProcId;
    use crate::testing::Started;

    #[test]
    fn logs_and_files_that_are_only_read_are_no_data() {
        // The folder must be on a disk, which /tmp need not be.
        let program = std::env::current_exe().unwrap();
        let dir = tempfile::tempdir_in(program.parent().unwrap()).unwrap();
        let script = format!(
            "cd '{}'; exec 3>server.log 4>server.pid 5</etc/passwd 6>state; : >ready; sleep 600",
            dir.path().display()
        );
        let server = Started::shell(&script);
        while !dir.path().join("ready").exists() {
            std::thread::yield_now();
        }

        let mut files = open_data_files(&server.proc(ProcId::Node(0)));
        files.retain(|(path, _)| !path.ends_with("ready"));
        assert!(!files.is_empty());
        assert!(files.iter().all(|(path, _)| path.ends_with("state")));
    }
}
