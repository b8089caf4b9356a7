//! Provides the minimal Debian image on which the images of lock services are built. It is pulled
//! if a registry is reachable, and otherwise built with debootstrap.

use std::path::Path;
use std::process::Stdio;

use bollard::Docker;
use bollard::query_parameters::CreateImageOptionsBuilder;
use futures_util::{StreamExt, stream};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::process::{ChildStdout, Command};
use tokio_util::bytes::Bytes;

use super::pull::pull;
use crate::host::HostError;
use crate::host::docker::inspect_image;
use crate::host::images::Say;

/// Returns the name of a base image for this Debian release, pulling or building it if necessary.
pub(super) async fn ensure(docker: &Docker, suite: &str, say: &Say) -> Result<String, HostError> {
    let ours = format!("fencepost/debian:{suite}");
    let theirs = format!("debian:{suite}-slim");
    for name in [&ours, &theirs] {
        if inspect_image(docker, name).await.is_ok() {
            return Ok(name.clone());
        }
    }
    say.line(&format!("pulling {theirs}"));
    match pull(docker, &theirs, say).await {
        Ok(()) => return Ok(theirs),
        Err(reason) => say.line(&format!(
            "cannot pull from the registry ({reason}); using debootstrap instead"
        )),
    }
    debootstrap(docker, suite, &ours, say).await?;
    Ok(ours)
}

async fn debootstrap(docker: &Docker, suite: &str, name: &str, say: &Say) -> Result<(), HostError> {
    let unavailable = |reason: String, hint: &str| HostError::Unavailable {
        what: format!("a base image of Debian {suite}"),
        reason,
        hint: hint.into(),
    };
    if !nix::unistd::geteuid().is_root() {
        let hint = "run `fencepost images build --sudo` once, or pull the image";
        return Err(unavailable("debootstrap needs root".into(), hint));
    }
    let Some(program) = crate::host::spawn::find_program("debootstrap") else {
        let hint = "apt-get install debootstrap";
        return Err(unavailable("debootstrap is missing".into(), hint));
    };
    let dir = tempfile::tempdir().map_err(HostError::io("a temporary directory"))?;
    let root = dir.path().join("root");
    say.line(&format!("debootstrap {suite}: about a minute"));
    let mut command = Command::new(program);
    command.arg("--variant=minbase").arg(suite).arg(&root);
    if let Ok(mirror) = std::env::var("FENCEPOST_DEBIAN_MIRROR") {
        command.arg(mirror);
    }
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(HostError::io("debootstrap"))?;
    let last = tell_lines(child.stdout.take(), say).await;
    let status = child.wait().await.map_err(HostError::io("debootstrap"))?;
    if !status.success() {
        let hint = "check that a Debian mirror is reachable, or set FENCEPOST_DEBIAN_MIRROR to another \
             one";
        return Err(unavailable(format!("debootstrap {status}: {last}"), hint));
    }
    import(docker, &root, name, say).await
}

/// Forwards each line of the output to `say`, and returns the last one.
async fn tell_lines(out: Option<ChildStdout>, say: &Say) -> String {
    let mut last = String::new();
    let Some(out) = out else { return last };
    let mut lines = BufReader::new(out).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        say.line(&line);
        last = line;
    }
    last
}

/// Imports a root file system as an image, like `tar | docker import`.
async fn import(docker: &Docker, root: &Path, name: &str, say: &Say) -> Result<(), HostError> {
    say.line(&format!("importing {name}"));
    // Keep services from starting when packages are later installed in the image.
    let policy = root.join("usr/sbin/policy-rc.d");
    std::fs::write(&policy, "#!/bin/sh\nexit 101\n").map_err(HostError::io(policy.display()))?;
    make_executable(&policy).map_err(HostError::io(policy.display()))?;
    let mut tar = Command::new("tar")
        .args([
            "--numeric-owner",
            "--exclude=./var/cache/apt/archives/*.deb",
            "-c",
            "-C",
        ])
        .arg(root)
        .arg(".")
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(HostError::io("tar"))?;
    let out = tar.stdout.take();
    let body = stream::unfold(out, |out| async move {
        let mut out = out?;
        let mut chunk = vec![0; 1 << 18];
        let n = out.read(&mut chunk).await.ok().filter(|n| *n > 0)?;
        chunk.truncate(n);
        Some((Bytes::from(chunk), Some(out)))
    });
    let (repo, tag) = name.split_once(':').unwrap_or((name, "latest"));
    let options = CreateImageOptionsBuilder::default()
        .from_src("-")
        .repo(repo)
        .tag(tag)
        .build();
    let body = bollard::body_stream(body);
    let mut done = Box::pin(docker.create_image(Some(options), Some(body), None));
    while let Some(step) = done.next().await {
        step.map_err(|e| crate::host::docker::docker_error("import", &e))?;
    }
    let status = tar.wait().await.map_err(HostError::io("tar"))?;
    if status.success() {
        return Ok(());
    }
    Err(HostError::Docker {
        what: format!("import of {name}"),
        reason: format!("tar ended with {status}"),
    })
}

fn make_executable(path: &Path) -> std::io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755))
}
