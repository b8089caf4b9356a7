//! Tests how Fencepost finds the Docker engine and diagnoses its problems. Every socket is a mock.

use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::{Json, Router};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::net::UnixListener;
use tokio::runtime::Runtime;

use super::mock::{PASSWORD, USER, basic_auth, configured, serve, sha256};
use crate::common::*;

const RUN: &str = "run healthy --system redis --on docker";
const HUB: &str = "https://index.docker.io/v1/";

struct MockEngine {
    address: String,
    /// The login that came with the last pull.
    login: Arc<Mutex<Option<Value>>>,
    _runtime: Runtime,
}

impl MockEngine {
    /// `identity` is the response to both `/version` and `/info`.
    fn start(socket: &Path, mut identity: Value) -> Self {
        identity["ApiVersion"] = "1.41".into();
        let login = Arc::new(Mutex::new(None));
        let seen = login.clone();
        let respond = move |request: Request| {
            let status = match request.uri().path().rsplit('/').next().unwrap() {
                "version" | "info" | "_ping" => StatusCode::OK,
                "create" if request.uri().path().ends_with("/images/create") => {
                    let header = request.headers().get("x-registry-auth");
                    let decoded = header.map(|h| BASE64_URL_SAFE.decode(h).unwrap());
                    *seen.lock() = decoded.map(|json| fields_with_values(&json));
                    StatusCode::OK
                }
                _ => StatusCode::NOT_FOUND,
            };
            std::future::ready((status, Json(identity.clone())))
        };
        let router = Router::new().fallback(respond);
        Self {
            address: format!("unix://{}", socket.display()),
            login,
            _runtime: serve(|| UnixListener::bind(socket).unwrap(), router),
        }
    }
}

/// Parses a JSON object. Like the engine, it treats a null as a missing field.
fn fields_with_values(json: &[u8]) -> Value {
    let mut fields: serde_json::Map<String, Value> = serde_json::from_slice(json).unwrap();
    fields.retain(|_, value| !value.is_null());
    fields.into()
}

/// `fencepost LINE`, which finds its engine only through `env` and `config`.
fn isolated(dir: &Path, config: &Value, env: &[(&str, &str)], line: &str) -> Command {
    let mut command = configured(dir, config, HUB, line);
    command
        .env_remove("DOCKER_HOST")
        .env_remove("DOCKER_CONTEXT");
    command.envs(env.iter().copied());
    command
}

/// Checks that a run and `doctor` give the same diagnosis, and returns the run's message.
fn diagnosis(command: impl Fn(&str) -> Command) -> String {
    let run = command(RUN).output().unwrap();
    assert_eq!(code(&run), 3, "{}", told(&run));
    let doctor = command("doctor --json").output().unwrap();
    let findings: Vec<Value> = serde_json::from_slice(&doctor.stdout).unwrap();
    let finding = findings.iter().find(|f| f["name"] == "docker").unwrap();
    assert_eq!(finding["ok"], false, "{finding}");
    for field in ["detail", "fix"] {
        let text = finding[field].as_str().unwrap();
        assert!(stderr(&run).contains(text), "{finding}\n{}", told(&run));
    }
    stderr(&run)
}

#[test]
fn a_closed_socket_is_not_reported_as_a_stopped_engine() {
    const CAP_DAC_OVERRIDE: libc::c_ulong = 1;
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("engine.sock");
    let engine = MockEngine::start(&socket, json!({}));
    std::fs::set_permissions(&socket, PermissionsExt::from_mode(0o000)).unwrap();
    let message = diagnosis(|line| {
        let env = [("DOCKER_HOST", engine.address.as_str())];
        let mut command = isolated(dir.path(), &json!({}), &env, line);
        // SAFETY: one system call. It makes root obey file modes, and fails for other users.
        unsafe {
            command.pre_exec(|| {
                libc::prctl(libc::PR_CAPBSET_DROP, CAP_DAC_OVERRIDE);
                Ok(())
            })
        };
        command
    });
    assert!(
        message.contains("permission denied on unix://"),
        "{message}"
    );
    assert!(
        message.contains("sudo") && !message.contains("systemctl"),
        "{message}"
    );
}

#[test]
fn unsupported_engines_are_named() {
    let podman = json!({ "Components": [{ "Name": "Podman Engine", "Version": "5.4.2" }] });
    let desktop = json!({ "OperatingSystem": "Docker Desktop" });
    let rootless = json!({ "SecurityOptions": ["name=seccomp,profile=builtin", "name=rootless"] });
    for (identity, product) in [
        (podman, "Podman"),
        (desktop, "Docker Desktop"),
        (rootless, "rootless Docker"),
        (
            json!({ "DockerRootDir": "/var/snap/docker/common/var-lib-docker" }),
            "Docker's snap",
        ),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let engine = MockEngine::start(&dir.path().join("engine.sock"), identity);
        let env = [("DOCKER_HOST", engine.address.as_str())];
        let command = |line: &str| isolated(dir.path(), &json!({}), &env, line);
        let message = diagnosis(command);
        let expected = format!("is {product}, which is not supported");
        assert!(message.contains(&expected), "{message}");
        assert_eq!(code(&command("images list").output().unwrap()), 0);
        let mut forced = command("doctor --json");
        let forced = forced.env("FENCEPOST_ANY_ENGINE", "1").output().unwrap();
        assert!(stdout(&forced).contains("the engine is running"));
    }
}

#[test]
fn the_engine_is_chosen_as_the_docker_cli_does() {
    let dir = tempfile::tempdir().unwrap();
    let address = |name: &str| format!("unix://{}/{name}.sock", dir.path().display());
    for name in ["current", "named"] {
        let folder = dir
            .path()
            .join("contexts/meta")
            .join(sha256(name.as_bytes()));
        std::fs::create_dir_all(&folder).unwrap();
        let meta = json!({ "Name": name, "Endpoints": { "docker": { "Host": address(name) } } });
        std::fs::write(folder.join("meta.json"), meta.to_string()).unwrap();
    }
    let config = json!({ "currentContext": "current" });
    let list = |env: &[(&str, &str)]| {
        isolated(dir.path(), &config, env, "images list")
            .output()
            .unwrap()
    };
    let host = address("host");
    for (env, expected) in [
        (vec![], "current.sock (from context \"current\")"),
        (vec![("DOCKER_HOST", "")], "current.sock"),
        (vec![("DOCKER_CONTEXT", "named")], "named.sock"),
        (
            vec![("DOCKER_CONTEXT", "named"), ("DOCKER_HOST", host.as_str())],
            "host.sock (from DOCKER_HOST)",
        ),
        (
            vec![("DOCKER_CONTEXT", "typo")],
            "context \"typo\" is not defined",
        ),
        (
            vec![("DOCKER_HOST", "ssh://localhost")],
            "is not a unix:// or tcp:// address",
        ),
    ] {
        let out = list(&env);
        assert!(stderr(&out).contains(expected), "{env:?}: {}", told(&out));
    }
    let _engine = MockEngine::start(&dir.path().join("current.sock"), json!({}));
    assert_eq!(code(&list(&[])), 0);
}

#[test]
fn a_pull_sends_only_the_login_of_its_own_registry() {
    let dir = tempfile::tempdir().unwrap();
    let engine = MockEngine::start(&dir.path().join("engine.sock"), json!({}));
    let password = Some(json!({ "serveraddress": HUB, "username": USER, "password": PASSWORD }));
    let token = Some(json!({ "serveraddress": HUB, "identitytoken": "t" }));
    let saved = json!({ "auth": basic_auth() });
    for (config, expected) in [
        (json!({ "auths": { HUB: saved } }), &password),
        (json!({ "auths": { "localhost:5000": saved } }), &None),
        (
            json!({ "auths": { HUB: { "identitytoken": "t" } } }),
            &token,
        ),
        (
            json!({ "auths": { HUB: {} }, "credsStore": "mock" }),
            &password,
        ),
        (json!({ "credsStore": "absent" }), &None),
        (
            json!({ "credsStore": "absent", "credHelpers": { HUB: "mock" } }),
            &password,
        ),
    ] {
        *engine.login.lock() = Some("no pull".into());
        let env = [("DOCKER_HOST", engine.address.as_str())];
        let out = isolated(dir.path(), &config, &env, "images build redis")
            .output()
            .unwrap();
        assert_eq!(&*engine.login.lock(), expected, "{config}: {}", told(&out));
    }
}
