//! Plans the files that a machine sees in place of the host's.
//!
//! A network namespace does not stop a connection to a socket file, such as that of the user's own
//! database. Each such file is therefore covered.

use std::collections::BTreeSet;
use std::ffi::{CStr, CString};
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MsFlags, mount};
use procfs::process::Process;
use walkdir::WalkDir;
use walkdir::os::unix::FileTypeExt as _;

const TEMPORARY: &str = "/tmp";

/// One file or folder that is bound over another.
#[derive(Clone)]
pub(crate) struct Bind {
    source: CString,
    target: CString,
}

impl Bind {
    fn new(source: &Path, target: &Path) -> io::Result<Bind> {
        Ok(Bind {
            source: CString::new(source.as_os_str().as_bytes())?,
            target: CString::new(target.as_os_str().as_bytes())?,
        })
    }
}

/// The socket files of the host: those that its network knows, and those in the usual folders,
/// which a container may have bound.
pub(crate) fn socket_files() -> BTreeSet<PathBuf> {
    // This process may have left the host's network, but its parent has not.
    let observers = [1, nix::unistd::getppid().as_raw()].into_iter();
    let bound = observers.filter_map(|pid| Process::new(pid).ok()?.unix().ok());
    let bound = bound.flatten().filter_map(|socket| socket.path);

    let folders = [("/run", 4), (TEMPORARY, 1)].into_iter();
    let found = folders.flat_map(|(folder, depth)| WalkDir::new(folder).max_depth(depth));
    let found = found
        .flatten()
        .filter(|entry| entry.file_type().is_socket());

    let paths = bound.chain(found.map(walkdir::DirEntry::into_path));
    let is_socket = |path: &PathBuf| path.metadata().is_ok_and(|m| m.file_type().is_socket());
    let existing = paths.filter(|path| path.is_absolute()).filter(is_socket);
    existing
        .filter_map(|path| path.canonicalize().ok())
        .collect()
}

/// The names in `/tmp` that these texts mention. A program may well be installed there.
pub(crate) fn mentioned_in_temporary(texts: &[String]) -> BTreeSet<String> {
    let prefix = format!("{TEMPORARY}/");
    let rests = texts.iter().flat_map(|text| text.split(&prefix).skip(1));
    let names = rests.flat_map(|rest| {
        // A name may contain any of the characters that usually end a path in a text.
        let whole = rest.split('/').next().unwrap_or(rest);
        [
            whole,
            whole
                .split([':', ' ', '\'', '"', ';', ','])
                .next()
                .unwrap_or(whole),
        ]
    });
    let existing = names
        .filter(|name| !["", ".", ".."].contains(name) && Path::new(TEMPORARY).join(name).exists());
    existing.map(String::from).collect()
}

/// Prepares the files of the machine `name` in `folder`, and returns the binds that install them.
pub(crate) fn plan(
    name: &str,
    folder: &Path,
    sockets: &BTreeSet<PathBuf>,
    kept: &BTreeSet<String>,
) -> io::Result<Vec<Bind>> {
    let mut binds = Vec::new();
    for socket in sockets {
        binds.push(Bind::new(Path::new("/dev/null"), socket)?);
    }

    for (file, text) in [
        ("hosts", format!("127.0.0.1 localhost {name}\n")),
        ("hostname", format!("{name}\n")),
        ("resolv.conf", "nameserver 127.0.0.1\nsearch .\n".into()),
    ] {
        fs::write(folder.join(file), text)?;
        fs::set_permissions(folder.join(file), Permissions::from_mode(0o644))?;
        binds.push(Bind::new(
            &folder.join(file),
            &Path::new("/etc").join(file),
        )?);
    }

    // The new `/tmp` is bound last, because it hides the sources of the other binds.
    let temporary = folder.join("tmp");
    fs::create_dir(&temporary)?;
    fs::set_permissions(&temporary, Permissions::from_mode(0o1777))?;
    for name in kept {
        let (original, mount_point) = (Path::new(TEMPORARY).join(name), temporary.join(name));
        if original.is_dir() {
            fs::create_dir(&mount_point)?;
        } else {
            File::create(&mount_point)?;
        }
        binds.push(Bind::new(&original, &mount_point)?);
    }
    binds.push(Bind::new(&temporary, Path::new(TEMPORARY))?);
    Ok(binds)
}

/// Installs the binds in a new mount namespace. It is safe to call between fork and exec.
pub(crate) fn install(binds: &[Bind]) -> io::Result<()> {
    const NONE: Option<&CStr> = None;
    mount(NONE, c"/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;

    for Bind { source, target } in binds {
        let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
        match mount(Some(&**source), &**target, NONE, flags, NONE) {
            // A file that does not exist needs no cover.
            Ok(()) | Err(Errno::ENOENT) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
