//! Tests runs on images that have the paths, users, volumes and entrypoints of the official Docker
//! images. The tests build them by rearranging Debian's packages.

use std::path::Path;
use std::process::{Command, Stdio};

use fencepost_systems::images::{self, Recipe, Say};
use tempfile::TempDir;

use super::mock::docker;
use crate::common::*;

const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const ENTRYPOINT: &str = r#"ENTRYPOINT ["docker-entrypoint.sh"]"#;
/// The official entrypoints write their own configuration, so Fencepost must not run them.
const WRITE_ENTRYPOINT: &str =
    "printf '#!/bin/sh\\nexit 99\\n' > /usr/local/bin/docker-entrypoint.sh
    chmod +x /usr/local/bin/docker-entrypoint.sh";

/// An image that is removed when the test ends.
struct Layout {
    system: &'static str,
    image: String,
}

impl Layout {
    /// Returns the layout and the image that Fencepost builds for the system.
    fn begin(system: &'static str) -> (Self, String) {
        let package = format!("{system}-server");
        let from_file = Recipe {
            name: system,
            release: "",
            base: "trixie",
            packages: &[&package],
            programs: &[],
        };
        let recipe = images::recipe_of(system).copied().unwrap_or(from_file);
        let base = tokio::runtime::Runtime::new().unwrap().block_on(async {
            let engine = fencepost_systems::host::docker::engine().await.unwrap();
            images::ensure(&engine, &recipe, &Say::default())
                .await
                .unwrap()
        });
        let image = format!("fencepost-layout-{system}-{}", std::process::id());
        (Self { system, image }, base.name)
    }

    /// Debian's image after `script`, with these Dockerfile instructions.
    fn rearranged(system: &'static str, script: &str, instructions: &[&str]) -> Self {
        let (layout, base) = Self::begin(system);
        let (name, script) = (
            layout.image.as_str(),
            format!("{WRITE_ENTRYPOINT}\n{script}"),
        );
        let ran = docker(&[
            "run",
            "--network=none",
            "--name",
            name,
            &base,
            "sh",
            "-ec",
            &script,
        ]);
        let mut commit = vec!["commit", "-c", ENTRYPOINT];
        commit.extend(instructions.iter().flat_map(|i| ["-c", i]));
        commit.extend([name, name]);
        let committed = ran && docker(&commit);
        assert!(docker(&["rm", name]) && committed);
        layout
    }

    /// Only the program, in `dir`, and its libraries: no shell, no `/tmp` and no users.
    fn without_shell(
        system: &'static str,
        program: &str,
        dir: &str,
        instructions: &[&str],
    ) -> Self {
        let (layout, base) = Self::begin(system);
        let script = format!(
            "program=$(command -v {program}); mkdir -p /new{dir}; cp $program /new{dir}
             cp -L --parents $(ldd $program | grep -o '/[^ ]*') /new; tar -c -C /new ."
        );
        let mut tar = Command::new("docker")
            .args(["run", "--rm", "--network=none", &base, "sh", "-ec", &script])
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let imported = Command::new("docker")
            .arg("import")
            .args(instructions.iter().flat_map(|i| ["-c", i]))
            .args(["-", &layout.image])
            .stdin(tar.stdout.take().unwrap())
            .output()
            .unwrap();
        assert!(
            tar.wait().unwrap().success() && imported.status.success(),
            "{imported:?}"
        );
        layout
    }

    /// Runs the system on this image. The run is in `run` below the returned folder.
    fn serves(&self, flags: &str) -> TempDir {
        let Self { system, image } = self;
        healthy(&format!(
            "--system {system} --on docker --image {image} {flags}"
        ))
    }
}

impl Drop for Layout {
    fn drop(&mut self) {
        docker(&["rmi", &self.image]);
    }
}

fn healthy(flags: &str) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("run healthy --duration 1s --seed 1 --out run {flags}");
    let out = fencepost(dir.path(), &line);
    assert_eq!(code(&out), 0, "{line}: {}", told(&out));
    dir
}

#[test]
#[ignore = "needs root and Docker"]
fn redis_and_valkey() {
    for name in ["redis", "valkey"] {
        let script = format!(
            "cp -L /usr/bin/{name}-server /usr/bin/{name}-cli /usr/local/bin; rm /usr/bin/{name}-*
             mkdir /data; chown {name}: /data"
        );
        Layout::rearranged(name, &script, &["VOLUME /data", "WORKDIR /data"]).serves("");
    }
}

#[test]
#[ignore = "needs root and Docker"]
fn zookeeper() {
    let home = "/apache-zookeeper-3.9.4-bin";
    let script = format!(
        "mkdir -p {home}/lib /conf /data /datalog /logs /opt/java; cd /usr/share/java
         cp -L zookeeper.jar zookeeper-jute.jar slf4j-api.jar slf4j-simple.jar metrics-core.jar \
            snappy-java.jar commons-io.jar netty-*.jar {home}/lib
         ln -s /usr/lib/jvm/default-java /opt/java/openjdk; rm -r /usr/share/java /usr/bin/java
         echo org.slf4j.simpleLogger.levelInBrackets=true > /conf/simplelogger.properties
         chown -R zookeeper: {home} /conf /data /datalog /logs"
    );
    let path = format!("ENV PATH=/opt/java/openjdk/bin:{PATH}:{home}/bin");
    let instructions: &[&str] = &[
        &path,
        &format!("WORKDIR {home}"),
        "VOLUME /data /datalog /logs",
    ];
    let dir = Layout::rearranged("zookeeper", &script, instructions).serves("--param nodes=1");
    let log = std::fs::read_to_string(dir.path().join("run/logs/node-0.log")).unwrap();
    assert!(
        log.contains("[INFO]"),
        "the logger did not read /conf: {log}"
    );
}

#[test]
#[ignore = "needs root and Docker"]
fn postgres() {
    let env = format!("ENV PATH={PATH}:/usr/lib/postgresql/17/bin PGDATA=/var/lib/postgresql/data");
    let script = "find /usr/local/bin -type l -delete; rm -r /etc/postgresql /var/lib/postgresql/*";
    Layout::rearranged(
        "postgres",
        script,
        &[&env, "VOLUME /var/lib/postgresql/data"],
    )
    .serves("");
}

#[test]
#[ignore = "needs root and Docker"]
fn mariadb() {
    let instructions = &["ENV LANG=C.UTF-8", "VOLUME /var/lib/mysql"];
    Layout::rearranged("mariadb", "rm -rf /var/lib/mysql/*", instructions).serves("");
}

#[test]
#[ignore = "needs root and Docker"]
fn nats() {
    let instructions: &[&str] = &[
        &format!("ENV PATH={PATH}:/"),
        r#"ENTRYPOINT ["/nats-server"]"#,
    ];
    Layout::without_shell("nats", "nats-server", "/", instructions).serves("");
}

/// A Compose project that is removed when the test ends.
struct Project<'a> {
    dir: &'a Path,
    image: &'a str,
}

impl Project<'_> {
    fn compose(&self, args: &[&str]) -> std::process::Output {
        let mut command = Command::new("docker-compose");
        command.current_dir(self.dir).env("ETCD", self.image);
        command
            .args(["-f", "compose.yml"])
            .args(args)
            .output()
            .unwrap()
    }
}

impl Drop for Project<'_> {
    fn drop(&mut self) {
        self.compose(&["down", "--volumes", "--timeout", "0"]);
    }
}

#[test]
#[ignore = "needs root, Docker and docker-compose"]
fn etcd_started_by_fencepost_and_by_the_compose_file_of_the_guide() {
    let instructions: &[&str] = &[
        &format!("ENV PATH={PATH}"),
        "WORKDIR /var/lib/etcd",
        r#"CMD ["/usr/local/bin/etcd"]"#,
    ];
    let layout = Layout::without_shell("etcd", "etcd", "/usr/local/bin", instructions);
    layout.serves("--param nodes=1");
    require(&["docker-compose"]);
    let guide = std::fs::read_to_string(repo("docs/guides/docker.md")).unwrap();
    let (_, guide) = guide.split_once("\n## Your own cluster\n").unwrap();
    let block = |language: &str| {
        let rest = guide.split_once(&format!("```{language}\n")).unwrap().1;
        rest.split_once("```").unwrap().0
    };
    let (temp, name) = (
        tempfile::tempdir().unwrap(),
        format!("shop{}", std::process::id()),
    );
    let dir = temp.path().join(&name);
    std::fs::create_dir(&dir).unwrap();
    std::fs::write(dir.join("compose.yml"), block("yaml")).unwrap();
    std::fs::write(dir.join("shop.toml"), block("toml").replace("shop", &name)).unwrap();
    let project = Project {
        dir: &dir,
        image: &layout.image,
    };
    let up = project.compose(&["up", "-d"]);
    assert!(up.status.success(), "{}", told(&up));
    healthy(&format!("--system {}/shop.toml", dir.display()));
}
