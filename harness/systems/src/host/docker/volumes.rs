//! Gives a container disposable volumes, and moves a server's volumes onto its data disk.
//!
//! Docker mounts and fills each volume as usual. A server's volumes are then copied into its one
//! data directory, and each copy is mounted over its original. Power cuts and crash points
//! therefore cover all of them at once, and a wipe can start again from the originals.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use bollard::models::{Mount, MountType};
use nix::fcntl::{OFlag, OpenHow, ResolveFlag, openat2};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::statfs::{TMPFS_MAGIC, fstatfs};
use walkdir::WalkDir;
use walkdir::os::unix::MetadataExt as _;

use crate::host::machine::blocking;
use crate::host::project::{Project, Source, Volume};
use crate::host::{HostError, data};

/// Every cluster copies each writable bind mount, so its size is limited.
const MAX_BIND_MB: u64 = 512;

fn below(folder: &Path, absolute: &Path) -> PathBuf {
    folder.join(absolute.strip_prefix("/").unwrap_or(absolute))
}

/// The bind mounts that a container could change or Docker would create, with parents first.
fn binds_to_copy(project: &Project) -> BTreeSet<&Path> {
    let volumes = project
        .containers
        .iter()
        .flat_map(|container| &container.volumes);
    let paths = volumes.filter_map(|volume| match &volume.source {
        Source::Bind(path) if !volume.read_only || !path.exists() => Some(path.as_path()),
        _ => None,
    });
    paths.collect()
}

/// Copies the project's writable bind mounts into `copies`.
pub(super) fn copy_binds(project: &Project, copies: &Path) -> Result<(), HostError> {
    for path in binds_to_copy(project) {
        let copy = below(copies, path);
        // A link that was copied with its parent may lead back to the user's files.
        if let Some(link) = copy
            .ancestors()
            .find(|part| part.starts_with(copies) && part.is_symlink())
        {
            fs::remove_file(link).map_err(HostError::io(link.display()))?;
        }
        let sizes = WalkDir::new(path)
            .into_iter()
            .flatten()
            .flat_map(|entry| entry.metadata());
        let mut totals = sizes.scan(0, |total, file| {
            *total += file.len();
            Some(*total)
        });
        if totals.any(|total| total > MAX_BIND_MB << 20) {
            return Err(HostError::Unavailable {
                what: format!("the bind mount {}", path.display()),
                reason: format!(
                    "it is writable and larger than {MAX_BIND_MB} MB, so it cannot be copied"
                ),
                hint: "mount it with `:ro`, or use a named volume".into(),
            });
        }
        let copied = if path.exists() && !copy.exists() {
            data::duplicate(path, &copy)
        } else if !copy.exists() {
            fs::create_dir_all(&copy)
        } else {
            Ok(())
        };
        copied.map_err(HostError::io(path.display()))?;
    }
    Ok(())
}

/// The mount that stands in for a volume of the user's project.
pub(super) fn disposable(volume: &Volume, project: &Project, run_id: &str, copies: &Path) -> Mount {
    let (kind, source) = match &volume.source {
        Source::Tmpfs => (MountType::TMPFS, None),
        Source::Anonymous => (MountType::VOLUME, None),
        Source::Named(name) => {
            let of_run = super::volume(run_id, format!("volume-{name}"), &volume.target);
            (MountType::VOLUME, of_run.source)
        }
        Source::Bind(path) => {
            let is_copied = binds_to_copy(project)
                .iter()
                .any(|copied| path.starts_with(copied));
            let path = if is_copied {
                below(copies, path)
            } else {
                path.clone()
            };
            (MountType::BIND, Some(path.display().to_string()))
        }
    };
    Mount {
        typ: Some(kind),
        source,
        target: Some(volume.target.clone()),
        read_only: Some(volume.read_only),
        ..Mount::default()
    }
}

/// Empties a folder of a container if it is a tmpfs, as Docker does when the container stops. What
/// is mounted inside it stays.
pub(super) fn empty_tmpfs(folder: &File) -> io::Result<()> {
    if fstatfs(folder)?.filesystem_type() != TMPFS_MAGIC {
        return Ok(());
    }
    let device = folder.metadata()?.dev();
    let root = format!("/proc/self/fd/{}/", folder.as_raw_fd());
    let walk = WalkDir::new(root).min_depth(1).same_file_system(true);
    let entries: Vec<_> = walk.into_iter().collect::<Result<_, _>>()?;
    for entry in entries.iter().rev() {
        let file = entry.metadata()?;
        let removed = match file {
            _ if file.dev() != device => Ok(()),
            _ if file.is_dir() => fs::remove_dir(entry.path()),
            _ => fs::remove_file(entry.path()),
        };
        match removed {
            Err(e) if e.kind() == io::ErrorKind::DirectoryNotEmpty => {}
            other => other?,
        }
    }
    Ok(())
}

/// The volumes that hold a server's data.
#[derive(Clone, Default)]
pub(super) struct DataVolumes {
    /// The host pid of the container's first process.
    pub init: i32,
    /// The node's data directory in the container.
    pub data_dir: &'static str,
    /// The paths in the container at which the volumes are mounted.
    pub targets: BTreeSet<PathBuf>,
}

impl DataVolumes {
    /// Copies each original into the data directory.
    pub(super) async fn fill(&self) -> Result<(), HostError> {
        self.for_each(data::duplicate).await
    }

    /// Opens those of `paths` that are folders in the container.
    pub(super) fn open(&self, paths: &[&str]) -> Vec<File> {
        let Ok(root) = File::open(format!("/proc/{}/root", self.init)) else {
            return Vec::new();
        };
        // A symbolic link in the image must not lead to a folder of the host.
        let how = OpenHow::new()
            .flags(OFlag::O_DIRECTORY | OFlag::O_CLOEXEC)
            .resolve(ResolveFlag::RESOLVE_IN_ROOT);
        let opened = paths
            .iter()
            .filter_map(|path| openat2(&root, *path, how).ok());
        opened.map(File::from).collect()
    }

    /// Mounts each copy over its original.
    pub(super) async fn mount(&self) -> Result<(), HostError> {
        const NONE: Option<&str> = None;
        self.for_each(|target, copy| Ok(mount(Some(copy), target, NONE, MsFlags::MS_BIND, NONE)?))
            .await
    }

    pub(super) async fn unmount(&self) -> Result<(), HostError> {
        self.for_each(|target, _| Ok(umount2(target, MntFlags::MNT_DETACH)?))
            .await
    }

    /// Calls `action` with each volume and its copy. This runs on a new thread in the container's
    /// mount namespace, so that a symbolic link in the image cannot lead to a file of the host.
    async fn for_each(&self, action: fn(&Path, &Path) -> io::Result<()>) -> Result<(), HostError> {
        if self.targets.is_empty() {
            return Ok(());
        }
        let Self {
            init,
            data_dir,
            targets,
        } = self.clone();
        let inside = move || {
            let namespace = File::open(format!("/proc/{init}/ns/mnt"))?;
            unshare(CloneFlags::CLONE_FS)?;
            setns(namespace, CloneFlags::CLONE_NEWNS)?;
            for target in &targets {
                let is_nested = target
                    .ancestors()
                    .skip(1)
                    .any(|parent| targets.contains(parent));
                if target.is_dir() && !is_nested {
                    action(target, &below(Path::new(data_dir), target))?;
                }
            }
            Ok(())
        };
        blocking(move || {
            let done = std::thread::spawn(inside).join();
            done.unwrap_or_else(|_| Err(io::Error::other("a thread panicked")))
                .map_err(HostError::io("moving a server's volumes to its data disk"))
        })
        .await
    }
}
