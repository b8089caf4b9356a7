//! Helpers for the Docker tests in this folder. They serve mock HTTP APIs, run `fencepost` with a
//! given Docker `config.json`, and call the Docker CLI.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use axum::Router;
use axum::serve::Listener;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::common::command;

pub const USER: &str = "ci";
/// Three `?` in a row give a `/` in standard base64, which the engine cannot decode.
pub const PASSWORD: &str = "a:b???";

/// Serves until the returned runtime is dropped.
pub fn serve<L>(listen: impl FnOnce() -> L, router: Router) -> Runtime
where
    L: Listener,
    L::Addr: std::fmt::Debug,
{
    let runtime = Runtime::new().unwrap();
    let listener = runtime.block_on(async { listen() });
    runtime.spawn(async { axum::serve(listener, router).await });
    runtime
}

pub fn sha256(bytes: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, bytes);
    digest.as_ref().iter().map(|b| format!("{b:02x}")).collect()
}

pub fn basic_auth() -> String {
    BASE64_STANDARD.encode(format!("{USER}:{PASSWORD}"))
}

/// `fencepost LINE` with this `config.json`. The credential helper `mock` knows one registry.
pub fn configured(dir: &Path, config: &Value, registry: &str, line: &str) -> Command {
    std::fs::write(dir.join("config.json"), config.to_string()).unwrap();
    let login = json!({ "Username": USER, "Secret": PASSWORD });
    let script = format!(
        "#!/bin/sh\n[ \"$1 $(cat)\" = 'get {registry}' ] && echo '{login}' && exit\n\
         echo credentials not found in native keychain; exit 1\n"
    );
    let helper = dir.join("docker-credential-mock");
    std::fs::write(&helper, script).unwrap();
    std::fs::set_permissions(&helper, PermissionsExt::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", dir.display(), std::env::var("PATH").unwrap());
    let mut command = command(dir, line);
    command.env("DOCKER_CONFIG", dir).env("PATH", path);
    command
}

/// Runs the Docker CLI, and returns whether it succeeded.
pub fn docker(args: &[&str]) -> bool {
    let out = Command::new("docker").args(args).output().unwrap();
    eprint!("{}", String::from_utf8_lossy(&out.stderr));
    out.status.success()
}
