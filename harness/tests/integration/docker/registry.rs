//! Tests pulling images with a real Docker engine from a private registry on loopback.

use std::collections::HashMap;
use std::io::Write;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use flate2::write::GzEncoder;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::mock::{basic_auth, configured, docker, serve, sha256};
use crate::common::*;

const MANIFEST: &str = "application/vnd.docker.distribution.manifest.v2+json";

/// Serves one empty image as `team/empty:v1`. Returns its host and the image's digest.
fn start_registry() -> (String, String, Runtime) {
    let digest = |bytes: &[u8]| format!("sha256:{}", sha256(bytes));
    let empty_tar = [0; 1024];
    let mut layer = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    layer.write_all(&empty_tar).unwrap();
    let layer = layer.finish().unwrap();
    let rootfs = json!({ "type": "layers", "diff_ids": [digest(&empty_tar)] });
    let architecture = if cfg!(target_arch = "aarch64") {
        "arm64"
    } else {
        "amd64"
    };
    let config =
        json!({ "os": "linux", "architecture": architecture, "config": {}, "rootfs": rootfs });
    let config = config.to_string().into_bytes();
    let blob = |kind: &str, bytes: &[u8]| {
        let kind = format!("application/vnd.docker.{kind}");
        json!({ "mediaType": kind, "size": bytes.len(), "digest": digest(bytes) })
    };
    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST,
        "config": blob("container.image.v1+json", &config),
        "layers": [blob("image.rootfs.diff.tar.gzip", &layer)],
    });
    let manifest = manifest.to_string().into_bytes();
    let pinned = digest(&manifest);
    let mut files = HashMap::from([
        ("v1".to_string(), manifest.clone()),
        (String::new(), Vec::new()),
    ]);
    files.extend([layer, config, manifest].map(|bytes| (digest(&bytes), bytes)));
    let respond = move |request: Request| {
        let login = request.headers().get("authorization");
        let allowed = login.is_some_and(|login| *login == format!("Basic {}", basic_auth()));
        let name = request.uri().path().rsplit('/').next().unwrap();
        std::future::ready(match files.get(name) {
            _ if !allowed => {
                let challenge = [("www-authenticate", "Basic realm=\"test\"")];
                (StatusCode::UNAUTHORIZED, challenge).into_response()
            }
            Some(bytes) => ([("content-type", MANIFEST)], bytes.clone()).into_response(),
            None => StatusCode::NOT_FOUND.into_response(),
        })
    };
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let host = listener.local_addr().unwrap().to_string();
    let listen = || tokio::net::TcpListener::from_std(listener).unwrap();
    (host, pinned, serve(listen, Router::new().fallback(respond)))
}

#[test]
#[ignore = "needs root and Docker"]
fn private_images_are_pulled_by_tag_and_by_digest() {
    let (host, digest, _registry) = start_registry();
    let dir = tempfile::tempdir().unwrap();
    let run = |config: Value, image: &str| {
        let line = format!("run healthy --system redis --on docker --image {image}");
        told(
            &configured(dir.path(), &config, &host, &line)
                .output()
                .unwrap(),
        )
    };
    let repository = format!("{host}/team/empty");
    let refused = run(
        json!({ "credsStore": "absent" }),
        &format!("{repository}:v1"),
    );
    assert!(refused.contains("docker login"), "{refused}");
    assert!(refused.contains("docker-credential-absent"), "{refused}");
    let saved = json!({ "auth": basic_auth() });
    for (config, version) in [
        (json!({ "auths": { &host: saved } }), format!("@{digest}")),
        (json!({ "credsStore": "mock" }), format!(":moved@{digest}")),
        (
            json!({ "auths": { format!("https://{host}/v2/"): saved } }),
            ":v1".into(),
        ),
    ] {
        let image = format!("{repository}{version}");
        let output = run(config, &image);
        let pulled = docker(&["rmi", &image.replace(":moved", "")]);
        // The image is empty, so its container starts and its server does not.
        assert!(
            pulled && output.contains("executable file not found"),
            "{image}: {output}"
        );
    }
}
