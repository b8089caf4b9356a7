//! Finds the credentials that `docker login` saved for a registry, so that Fencepost can pull
//! private images.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bollard::auth::DockerCredentials;
use nix::unistd::{User, geteuid};
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::host::HostError;
use crate::host::docker::config::{Config, variable};

/// The name under which the Docker CLI saves a login to Docker Hub.
const HUB: &str = "https://index.docker.io/v1/";
/// The timeout of a credential helper, which may wait for a keyring to be unlocked.
const HELPER_TIMEOUT: Duration = Duration::from_secs(30);

/// The login for an image's registry. Under `sudo`, the invoking user's login is the fallback.
pub(super) async fn find(image: &str) -> Result<Option<DockerCredentials>, HostError> {
    let registry = registry_of(image);
    if let Some(dir) = Config::dir()
        && let Some(login) = saved_in(&dir, registry, None).await?
    {
        return Ok(Some(login));
    }
    match sudo_user() {
        Some(user) => saved_in(&user.dir.join(".docker"), registry, Some(&user)).await,
        None => Ok(None),
    }
}

fn with_password(registry: &str, user: &str, password: &str) -> DockerCredentials {
    DockerCredentials {
        serveraddress: Some(registry.into()),
        username: Some(user.into()),
        password: Some(password.into()),
        ..DockerCredentials::default()
    }
}

fn with_token(registry: &str, token: &str) -> DockerCredentials {
    DockerCredentials {
        serveraddress: Some(registry.into()),
        identitytoken: Some(token.into()),
        ..DockerCredentials::default()
    }
}

/// The registry of an image: the first component of its name, if that looks like a host name.
fn registry_of(image: &str) -> &str {
    match image.split_once('/') {
        Some(("docker.io" | "index.docker.io", _)) => HUB,
        Some((first, _)) if first.contains(['.', ':']) || first == "localhost" => first,
        _ => HUB,
    }
}

/// Extracts the host from a key of `auths`, which may be a host or a URL.
fn host_of(key: &str) -> &str {
    let rest = key.split_once("://").map_or(key, |(_, rest)| rest);
    rest.split('/').next().unwrap_or(rest)
}

fn sudo_user() -> Option<User> {
    let applies = geteuid().is_root() && variable("DOCKER_CONFIG").is_none();
    let name = variable("SUDO_USER").filter(|_| applies)?;
    User::from_name(&name).ok()?
}

async fn saved_in(
    dir: &Path,
    registry: &str,
    owner: Option<&User>,
) -> Result<Option<DockerCredentials>, HostError> {
    let config = Config::read(dir)?;
    let unusable = |reason: String| HostError::Unavailable {
        what: format!("the login for {registry} in {}", dir.display()),
        reason,
        hint: "run `docker login` again".into(),
    };
    let helper = config.cred_helpers.get(registry);
    let helper = helper.unwrap_or(&config.creds_store);
    if !helper.is_empty() {
        let program = format!("docker-credential-{helper}");
        let login = from_helper(&program, registry, owner).await;
        return login.map_err(|e| unusable(format!("{program}: {e}")));
    }
    let mut all = config.auths.iter();
    let by_host = all.find(|(key, _)| host_of(key) == host_of(registry));
    let Some(saved) = config.auths.get(registry).or(by_host.map(|(_, s)| s)) else {
        return Ok(None);
    };
    if !saved.identitytoken.is_empty() {
        return Ok(Some(with_token(registry, &saved.identitytoken)));
    }
    if saved.auth.is_empty() {
        return Ok(None);
    }
    let decoded = BASE64_STANDARD.decode(&saved.auth).unwrap_or_default();
    match String::from_utf8_lossy(&decoded).split_once(':') {
        Some((user, password)) => Ok(Some(with_password(registry, user, password))),
        None => Err(unusable("`auth` is not user:password in base64".into())),
    }
}

/// Runs `PROGRAM get`. A helper that another user configured runs as that user, not as root.
async fn from_helper(
    program: &str,
    registry: &str,
    owner: Option<&User>,
) -> std::io::Result<Option<DockerCredentials>> {
    #[derive(Deserialize)]
    #[serde(rename_all = "PascalCase")]
    struct Response {
        username: String,
        secret: String,
    }
    let mut command = Command::new(program);
    command.arg("get").kill_on_drop(true);
    command.stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    if let Some(user) = owner {
        command.uid(user.uid.as_raw()).gid(user.gid.as_raw());
        command.env("HOME", &user.dir);
        command.env("XDG_RUNTIME_DIR", format!("/run/user/{}", user.uid));
    }
    let mut child = command.spawn()?;
    if let Some(mut input) = child.stdin.take() {
        // If the helper exits without reading, its output has the reason.
        let _ = input.write_all(registry.as_bytes()).await;
    }
    let output = tokio::time::timeout(HELPER_TIMEOUT, child.wait_with_output()).await??;
    if !output.status.success() {
        let printed = [output.stdout, output.stderr].join(&b'\n');
        let printed = String::from_utf8_lossy(&printed);
        if printed.contains("credentials not found") {
            return Ok(None);
        }
        let first = printed.trim().lines().next().unwrap_or("no output");
        return Err(std::io::Error::other(format!("{}: {first}", output.status)));
    }
    let response: Response = serde_json::from_slice(&output.stdout)
        .map_err(|_| std::io::Error::other("its output has no Username and Secret"))?;
    Ok(match response.username.as_str() {
        _ if response.secret.is_empty() => None,
        "<token>" => Some(with_token(registry, &response.secret)),
        user => Some(with_password(registry, user, &response.secret)),
    })
}
